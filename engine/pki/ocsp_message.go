package pki

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"io"
	"math/big"
	"slices"
	"time"
)

// These are the messages of RFC 6960, section 4. Package ocsp encodes only those for a single certificate, without a nonce.

type ocspRequest struct {
	TBS struct {
		Version    int           `asn1:"explicit,tag:0,default:0,optional"`
		Requestor  asn1.RawValue `asn1:"explicit,tag:1,optional"`
		List       []struct{ ID ocspCertID }
		Extensions []pkix.Extension `asn1:"explicit,tag:2,optional"`
	}
}

type ocspCertID struct {
	Raw               asn1.RawContent // a response repeats it exactly
	Hash              pkix.AlgorithmIdentifier
	NameHash, KeyHash []byte
	Serial            *big.Int
}

// An ocspStatus has one of Good, Revoked and Unknown.
type ocspStatus struct {
	ID         ocspCertID
	Good       asn1.Flag      `asn1:"tag:0,optional"`
	Revoked    ocspRevocation `asn1:"tag:1,optional"`
	Unknown    asn1.Flag      `asn1:"tag:2,optional"`
	ThisUpdate time.Time      `asn1:"generalized"`
	NextUpdate time.Time      `asn1:"generalized,explicit,tag:0,optional"`
}

type ocspRevocation struct {
	Time   time.Time       `asn1:"generalized"`
	Reason asn1.Enumerated `asn1:"explicit,tag:0,optional"`
}

type ocspResponseData struct {
	Responder  asn1.RawValue
	ProducedAt time.Time `asn1:"generalized"`
	Statuses   []ocspStatus
	Extensions []pkix.Extension `asn1:"explicit,tag:1,optional"`
}

var (
	oidOCSPBasic = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 48, 1, 1}
	oidOCSPNonce = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 48, 1, 2}

	ocspHashes = map[string]crypto.Hash{"1.3.14.3.2.26": crypto.SHA1, "2.16.840.1.101.3.4.2.1": crypto.SHA256,
		"2.16.840.1.101.3.4.2.2": crypto.SHA384, "2.16.840.1.101.3.4.2.3": crypto.SHA512}
)

const (
	maxOCSPCertificates = 100
	// maxNonceBytes is the 32 bytes of RFC 8954 with their header. It limits how much of the signed data a client can choose.
	maxNonceBytes = 34
)

// parseOCSPRequest returns nil for a malformed request, and for one that exceeds a limit.
func parseOCSPRequest(der []byte) *ocspRequest {
	var q ocspRequest
	if rest, err := asn1.Unmarshal(der, &q); err != nil || len(rest) > 0 || len(q.TBS.List) == 0 || len(q.TBS.List) > maxOCSPCertificates {
		return nil
	}
	for _, one := range q.TBS.List {
		if ocspHashes[one.ID.Hash.Algorithm.String()] == 0 || len(one.ID.Serial.Bytes()) > maxSerialBytes {
			return nil
		}
	}
	return &q
}

// nonce returns the extension that a response repeats, if there is one.
func (q *ocspRequest) nonce() []pkix.Extension {
	at := slices.IndexFunc(q.TBS.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(oidOCSPNonce) && len(e.Value) <= maxNonceBytes })
	if at < 0 {
		return nil
	}
	return []pkix.Extension{{Id: oidOCSPNonce, Value: q.TBS.Extensions[at].Value}}
}

// issuedBy reports whether the id has the hashes of a CA's name and key.
func (id ocspCertID) issuedBy(ca *x509.Certificate) bool {
	sum := func(p []byte) []byte {
		h := ocspHashes[id.Hash.Algorithm.String()].New()
		h.Write(p)
		return h.Sum(nil)
	}
	var info struct {
		Algorithm pkix.AlgorithmIdentifier
		Key       asn1.BitString
	}
	_, err := asn1.Unmarshal(ca.RawSubjectPublicKeyInfo, &info)
	return err == nil && bytes.Equal(id.NameHash, sum(ca.RawSubject)) && bytes.Equal(id.KeyHash, sum(info.Key.RightAlign()))
}

// ocspAlgorithm returns the signature algorithm that package x509 uses for a key by default.
func ocspAlgorithm(key keySpec) (pkix.AlgorithmIdentifier, crypto.Hash) {
	ecdsaWith := func(hash int) pkix.AlgorithmIdentifier {
		return pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 2, 840, 10045, 4, 3, hash}}
	}
	switch {
	case key.Type == "rsa":
		return pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 11}, Parameters: asn1.NullRawValue}, crypto.SHA256
	case key.Type == "ed25519":
		return pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 3, 101, 112}}, 0
	case key.Bits == 521:
		return ecdsaWith(4), crypto.SHA512
	case key.Bits == 384:
		return ecdsaWith(3), crypto.SHA384
	}
	return ecdsaWith(2), crypto.SHA256
}

// sign returns a successful response from a CA.
func (d ocspResponseData) sign(random io.Reader, ca *x509.Certificate, key crypto.Signer) ([]byte, error) {
	spec, err := specOf(key.Public())
	if err != nil {
		return nil, err
	}
	d.Responder = asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: 1, IsCompound: true, Bytes: ca.RawSubject} // by name
	data, err := asn1.Marshal(d)
	if err != nil {
		return nil, fmt.Errorf("encoding an OCSP response: %w", err)
	}
	algorithm, hash := ocspAlgorithm(spec)
	signature, err := crypto.SignMessage(key, random, data, hash)
	if err != nil {
		return nil, fmt.Errorf("signing an OCSP response: %w", err)
	}
	basic, err := asn1.Marshal(struct {
		Data      asn1.RawValue
		Algorithm pkix.AlgorithmIdentifier
		Signature asn1.BitString
	}{asn1.RawValue{FullBytes: data}, algorithm, asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}})
	if err != nil {
		return nil, fmt.Errorf("encoding an OCSP signature: %w", err)
	}
	type typed struct {
		Type     asn1.ObjectIdentifier
		Response []byte
	}
	return asn1.Marshal(struct {
		Status asn1.Enumerated // 0: successful
		Bytes  typed           `asn1:"explicit,tag:0"`
	}{0, typed{oidOCSPBasic, basic}})
}
