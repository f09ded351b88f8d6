// Package devicelogin is what the CLI, the web UI and the system routes share for 'conclave login URL': how a terminal finds the
// cluster from the web UI's address (site.go), and how it gets a token that a browser approves (login.go).
package devicelogin

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"strings"
)

// SitePath is where the web UI serves the Site. It is below /ui/, because proxies for browsers may forward nothing else.
const SitePath = "/ui/cli.json"

// A Site tells a terminal how to reach the gRPC API. It is public.
type Site struct {
	ClusterID  string   `json:"cluster_id"`
	Addresses  []string `json:"addresses"` // of the live nodes; the first is the node that responded
	CA         string   `json:"ca_pem"`    // one certificate, or two during a CA rotation
	UIDisabled bool     `json:"ui_disabled,omitempty"`
	NotReady   bool     `json:"not_ready,omitempty"` // the node that responded cannot serve requests
}

// A CA is the cluster's CA certificates, in DER.
type CA [][]byte

// ParseCA returns the certificates in PEM text. Use only the result, because the hash covers nothing else in the text.
func ParseCA(text []byte) (ca CA) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			ca = append(ca, block.Bytes)
		}
	}
	return ca
}

// PEM encodes the certificates.
func (ca CA) PEM() (text []byte) {
	for _, der := range ca {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return text
}

// A Hash identifies a CA.
type Hash [sha256.Size]byte

// Hash covers all certificates. For one certificate it is the usual SHA-256 fingerprint, which invitations have too.
func (ca CA) Hash() Hash {
	sum := sha256.New()
	for _, der := range ca {
		sum.Write(der)
	}
	return Hash(sum.Sum(nil))
}

const hashPrefix = "sha256:"

func (h Hash) String() string { return hashPrefix + hex.EncodeToString(h[:]) }

// ParseHash reverses String. It also accepts a fingerprint as OpenSSL and browsers show it.
func ParseHash(text string) (Hash, error) {
	digits := strings.NewReplacer(":", "", " ", "").Replace(strings.TrimPrefix(strings.ToLower(strings.TrimSpace(text)), hashPrefix))
	raw, err := hex.DecodeString(digits)
	if err != nil || len(raw) != sha256.Size {
		return Hash{}, errors.New("it is not sha256: followed by 64 hexadecimal digits")
	}
	return Hash(raw), nil
}
