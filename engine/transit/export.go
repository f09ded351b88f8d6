package transit

import (
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
)

type exportRequest struct {
	named
	Type    string `path:"type" doc:"encryption-key, signing-key, hmac-key or public-key"`
	Version string `path:"version" doc:"a number, or latest; default: all that may decrypt"`
}

type exported struct {
	Name string                  `json:"name" doc:"name of the key"`
	Type string                  `json:"type" doc:"its algorithm"`
	Keys map[int64]engine.Secret `json:"keys" secret:"true" doc:"by version: PEM for ECDSA and RSA keys, otherwise base64"`
}

var errNotExportable = engine.Invalid("private key material is not exportable: first set exportable in keys/NAME/config, which cannot be undone")

func export(c *engine.Call, r *exportRequest) (*exported, error) {
	k, err := r.readable(c)
	if err != nil {
		return nil, err
	}
	t, text := k.kind(), k.privateText
	switch {
	case r.Type == "public-key" && t.signs() && !k.Derived:
		text = func(n int64) (string, error) { return t.publicText(k.at(n).Public), nil }
	case !k.Exportable && r.Type != "public-key":
		return nil, errNotExportable
	case r.Type == "hmac-key":
		text = func(n int64) (string, error) {
			raw, err := k.hmacKey(n)
			return base64.StdEncoding.EncodeToString(raw), err
		}
	case r.Type == "encryption-key" && t.encrypts(), r.Type == "signing-key" && t.signs():
	default:
		return nil, engine.Invalid("the key has no such part: all keys have an hmac-key and, depending on their type, an encryption-key, a signing-key and, " +
			"unless they are derived, a public-key")
	}
	from, to := k.MinDecryption, k.latest()
	if r.Version == "latest" {
		from = to
	} else if r.Version != "" {
		n, err := strconv.ParseInt(strings.TrimPrefix(r.Version, "v"), 10, 64)
		if err != nil || n < from || n > to {
			return nil, engine.Invalid("the version must be latest, or one that may decrypt: from %d to %d", from, to)
		}
		from, to = n, n
	}
	out := &exported{Name: r.Name, Keys: map[int64]engine.Secret{}}
	out.Type, _ = k.vaultType()
	for n := from; n <= to; n++ {
		one, err := text(n)
		if err != nil {
			return nil, err
		}
		if t.curve != nil { // as Vault does
			one = strings.TrimSpace(one)
		}
		out.Keys[n] = engine.Secret(one)
	}
	return out, nil
}

// privateText returns the key of version n in Vault's format; "": it has only a public key.
func (k *key) privateText(n int64) (string, error) {
	if material := k.at(n).Material; material == nil || !k.kind().usesDER() {
		return base64.StdEncoding.EncodeToString(material), nil
	}
	private, err := k.private(n, nil)
	var block pem.Block
	switch private := private.(type) {
	case *rsa.PrivateKey:
		block.Type, block.Bytes = "RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(private)
	case *ecdsa.PrivateKey:
		block.Type = "EC PRIVATE KEY"
		block.Bytes, err = x509.MarshalECPrivateKey(private)
	}
	return string(pem.EncodeToMemory(&block)), err
}
