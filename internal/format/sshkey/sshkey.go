// Package sshkey reads and describes SSH public keys, so that the SSH engine and the scanner agree on which are weak.
package sshkey

import (
	"crypto/ecdsa"
	"crypto/rsa"
	"fmt"

	"golang.org/x/crypto/ssh"
)

// MinRSABits is the size below which an RSA key is weak.
const MinRSABits = 2048

// Describe returns a key's algorithm (rsa, ecdsa, ed25519, dsa, or else its SSH type) and its size in bits, which is 0 unless it is
// rsa or ecdsa.
func Describe(key ssh.PublicKey) (algorithm string, bits int) {
	switch key.Type() {
	case ssh.KeyAlgoED25519, ssh.KeyAlgoSKED25519:
		return "ed25519", 0
	case "ssh-dss":
		return "dsa", 0
	}
	if plain, ok := key.(ssh.CryptoPublicKey); ok {
		switch k := plain.CryptoPublicKey().(type) {
		case *rsa.PublicKey:
			return "rsa", k.N.BitLen()
		case *ecdsa.PublicKey:
			return "ecdsa", k.Params().BitSize
		}
	}
	return key.Type(), 0
}

// Weakness returns what makes a key weak, such as "an RSA key of 1024 bits", or "".
func Weakness(key ssh.PublicKey) string {
	switch algorithm, bits := Describe(key); {
	case algorithm == "dsa":
		return "a DSA key"
	case algorithm == "rsa" && bits < MinRSABits:
		return fmt.Sprintf("an RSA key of %d bits", bits)
	}
	return ""
}
