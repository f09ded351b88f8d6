// Package certdiff names what a certificate lacks, compared with its request or with its predecessor.
package certdiff

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
)

// The extensions of RFC 5280 that are not compared by their presence alone.
const (
	subjectKeyID     = "2.5.29.14"
	keyUsage         = "2.5.29.15"
	subjectAltName   = "2.5.29.17"
	basicConstraints = "2.5.29.19"
	authorityKeyID   = "2.5.29.35"
	extKeyUsage      = "2.5.29.37"
)

// maxParts limits a description, because a request can have any number of extensions.
const maxParts = 8

// Missing describes the subject attributes, alternative names, usages and other extensions that c lacks, or returns "". It names
// their types, and quotes no value.
func Missing(c *x509.Certificate, subject []pkix.AttributeTypeAndValue, extensions []pkix.Extension) string {
	var parts []string
	add := func(format string, a ...any) {
		if part := fmt.Sprintf(format, a...); len(parts) <= maxParts && !slices.Contains(parts, part) {
			parts = append(parts, part)
		}
	}
	for _, wanted := range subject {
		if !slices.ContainsFunc(c.Subject.Names, func(own pkix.AttributeTypeAndValue) bool {
			return own.Type.Equal(wanted.Type) && fmt.Sprint(own.Value) == fmt.Sprint(wanted.Value)
		}) {
			name, _, _ := strings.Cut(pkix.RDNSequence{{{Type: wanted.Type, Value: ""}}}.String(), "=")
			add("the subject's %s", name)
		}
	}
	for _, wanted := range extensions {
		switch id := wanted.Id.String(); id {
		case subjectKeyID, authorityKeyID, basicConstraints: // the issuer decides on them
		case keyUsage:
			if usages(wanted.Value)&^c.KeyUsage != 0 {
				add("a key usage")
			}
		case extKeyUsage:
			if len(missingElements(wanted.Value, valueOf(c.Extensions, id))) > 0 {
				add("an extended key usage")
			}
		case subjectAltName:
			for _, name := range missingElements(wanted.Value, valueOf(c.Extensions, id)) {
				add("an alternative name of the type %s", nameTypes[min(name.Tag, len(nameTypes)-1)])
			}
		default:
			if valueOf(c.Extensions, id) == nil {
				add("the extension %s", id)
			}
		}
	}
	if len(parts) > maxParts {
		parts[maxParts] = "and more"
	}
	return strings.Join(parts, ", ")
}

// nameTypes is indexed by the tags of RFC 5280, 4.2.1.6.
var nameTypes = []string{"otherName", "rfc822Name", "dNSName", "x400Address", "directoryName", "ediPartyName", "URI", "iPAddress", "registeredID", "unknown"}

const emailTag, dnsTag = 1, 2

func valueOf(extensions []pkix.Extension, id string) []byte {
	if at := slices.IndexFunc(extensions, func(e pkix.Extension) bool { return e.Id.String() == id }); at >= 0 {
		return extensions[at].Value
	}
	return nil
}

// AlternativeNames returns the encoded names of all types, of which package x509 decodes only four.
func AlternativeNames(extensions []pkix.Extension) []asn1.RawValue {
	return elements(valueOf(extensions, subjectAltName))
}

// elements returns nil for anything but a sequence.
func elements(der []byte) (all []asn1.RawValue) {
	if _, err := asn1.Unmarshal(der, &all); err != nil {
		return nil
	}
	return all
}

// missingElements compares two sequences. Host names and e-mail addresses may differ in case, and in a final dot.
func missingElements(wanted, own []byte) []asn1.RawValue {
	key := func(v asn1.RawValue) string {
		if v.Class == asn1.ClassContextSpecific && (v.Tag == emailTag || v.Tag == dnsTag) {
			return string(bytes.ToLower(bytes.TrimSuffix(v.Bytes, []byte("."))))
		}
		return string(v.FullBytes)
	}
	has := map[string]bool{}
	for _, v := range elements(own) {
		has[key(v)] = true
	}
	return slices.DeleteFunc(elements(wanted), func(v asn1.RawValue) bool { return has[key(v)] })
}

// usages decodes key usages. It leaves out those that depend on the key's algorithm, which many clients request for any key.
func usages(der []byte) (all x509.KeyUsage) {
	var bits asn1.BitString
	if _, err := asn1.Unmarshal(der, &bits); err != nil {
		return 0
	}
	for i := range 9 {
		all |= x509.KeyUsage(bits.At(i) << i)
	}
	return all &^ (x509.KeyUsageKeyEncipherment | x509.KeyUsageDataEncipherment | x509.KeyUsageKeyAgreement)
}
