package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"fmt"
	"strings"
	"unicode"

	"github.com/conclave-secrets/conclave/engine"
)

// A policyList has a role's certificate policies. As in Vault, each is an OID, or a qualifiedPolicy in JSON.
type policyList []string

// A qualifiedPolicy has the qualifiers of RFC 5280, section 4.2.1.4.
type qualifiedPolicy struct {
	OID    string `json:"oid"`
	CPS    string `json:"cps,omitempty"`
	Notice string `json:"notice,omitempty"`
}

// UnmarshalJSON accepts what engine.Strings does, and a list of objects. Terraform sends that as the text of its JSON.
func (l *policyList) UnmarshalJSON(p []byte) error {
	list, text := p, ""
	if json.Unmarshal(p, &text) == nil {
		list = []byte(text)
	}
	var objects []map[string]string
	if json.Unmarshal(list, &objects) != nil || len(objects) == 0 {
		return (*engine.Strings)(l).UnmarshalJSON(p)
	}
	*l = nil
	for _, object := range objects {
		encoded, err := json.Marshal(object)
		if err != nil {
			return err
		}
		*l = append(*l, string(encoded))
	}
	return nil
}

// MarshalJSON implements json.Marshaler.
func (l policyList) MarshalJSON() ([]byte, error) { return l.AsStrings().MarshalJSON() }

// AsStrings tells the OpenAPI document which form the list has.
func (l policyList) AsStrings() engine.Strings { return engine.Strings(l) }

func isQualified(policy string) bool { return strings.HasPrefix(policy, "{") }

func parsePolicy(text string) (p qualifiedPolicy, _ error) {
	if !isQualified(text) {
		return qualifiedPolicy{OID: text}, nil
	}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	if decoder.Decode(&p) != nil || strings.ContainsFunc(p.CPS, func(r rune) bool { return r > unicode.MaxASCII }) {
		return p, engine.Invalid("an object in policy_identifiers has only oid, notice, and a cps in ASCII")
	}
	return p, nil
}

// normalize validates the policies, and gives equal ones the text that Vault returns.
func (l policyList) normalize() error {
	for i, text := range l {
		p, err := parsePolicy(text)
		if err != nil {
			return err
		}
		if _, err := parseOIDs("policy_identifiers", []string{p.OID}); err != nil {
			return err
		}
		if isQualified(text) {
			encoded, err := json.Marshal(p)
			if err != nil {
				return err
			}
			l[i] = string(encoded)
		}
	}
	return nil
}

var (
	oidCertificatePolicies = asn1.ObjectIdentifier{2, 5, 29, 32}
	oidCPS                 = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 2, 1}
	oidUserNotice          = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 2, 2}
)

type policyInformation struct {
	ID         asn1.ObjectIdentifier
	Qualifiers []policyQualifier `asn1:"omitempty"`
}

type policyQualifier struct {
	ID    asn1.ObjectIdentifier
	Value any
}

// addTo puts the policies into a template. Package x509 cannot encode qualifiers, so it encodes their extension itself.
func (l policyList) addTo(t *x509.Certificate) error {
	var all []policyInformation
	qualified := false
	for _, text := range l {
		p, errPolicy := parsePolicy(text)
		ids, errID := parseOIDs("policy_identifiers", []string{p.OID})
		id, err := x509.ParseOID(p.OID)
		if errPolicy != nil || errID != nil || err != nil {
			return fmt.Errorf("reading a stored policy identifier: %q is malformed", text)
		}
		info := policyInformation{ID: ids[0]}
		if p.CPS != "" {
			info.Qualifiers = append(info.Qualifiers, policyQualifier{oidCPS, asn1.RawValue{Tag: asn1.TagIA5String, Bytes: []byte(p.CPS)}})
		}
		if p.Notice != "" {
			info.Qualifiers = append(info.Qualifiers, policyQualifier{oidUserNotice, []asn1.RawValue{{Tag: asn1.TagUTF8String, Bytes: []byte(p.Notice)}}})
		}
		t.Policies, all, qualified = append(t.Policies, id), append(all, info), qualified || info.Qualifiers != nil
	}
	if !qualified {
		return nil
	}
	value, err := asn1.Marshal(all)
	t.ExtraExtensions = append(t.ExtraExtensions, pkix.Extension{Id: oidCertificatePolicies, Value: value})
	return err
}
