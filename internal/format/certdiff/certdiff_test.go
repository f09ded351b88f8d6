package certdiff

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"strings"
	"testing"
)

func extension(t *testing.T, last int, value any) pkix.Extension {
	der, err := asn1.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	return pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, last}, Value: der}
}

func name(tag int, text string) asn1.RawValue {
	return asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tag, Bytes: []byte(text)}
}

func TestMissingExtensions(t *testing.T) {
	const uriTag = 6
	names := func(all ...asn1.RawValue) pkix.Extension { return extension(t, 17, all) }
	usage := func(bits byte) pkix.Extension {
		return extension(t, 15, asn1.BitString{Bytes: []byte{bits}, BitLength: 8})
	}
	purpose := func(n int) pkix.Extension {
		return extension(t, 37, []asn1.ObjectIdentifier{{1, 3, 6, 1, 5, 5, 7, 3, n}})
	}
	c := &x509.Certificate{KeyUsage: x509.KeyUsageDigitalSignature, Extensions: []pkix.Extension{
		names(name(dnsTag, "a.example"), name(emailTag, "a@example"), name(uriTag, "x:a")), purpose(1), extension(t, 32, 1)}}
	for about, test := range map[string]struct {
		wanted pkix.Extension
		want   string
	}{
		"case and a final dot":   {names(name(dnsTag, "A.example."), name(emailTag, "a@EXAMPLE")), ""},
		"the case of a URI":      {names(name(uriTag, "x:A")), "an alternative name of the type URI"},
		"two of one type":        {names(name(dnsTag, "b"), name(dnsTag, "c")), "an alternative name of the type dNSName"},
		"an unknown type":        {names(name(30, "b")), "an alternative name of the type unknown"},
		"names of no sequence":   {extension(t, 17, 1), ""},
		"usages of an algorithm": {usage(0b1011_1000), ""},
		"another usage":          {usage(0b0100_0000), "a key usage"},
		"usages of no bits":      {extension(t, 15, 1), ""},
		"the same purpose":       {purpose(1), ""},
		"another purpose":        {purpose(2), "an extended key usage"},
		"subject key identifier": {extension(t, 14, 1), ""},
		"basic constraints":      {extension(t, 19, 1), ""},
		"issuer key identifier":  {extension(t, 35, 1), ""},
		"another value":          {extension(t, 32, 2), ""},
		"another extension":      {extension(t, 30, 1), "the extension 2.5.29.30"},
	} {
		if got := Missing(c, nil, []pkix.Extension{test.wanted}); got != test.want {
			t.Errorf("%s: got %q, want %q", about, got, test.want)
		}
	}
	if got := AlternativeNames(c.Extensions); len(got) != 3 || string(got[2].Bytes) != "x:a" {
		t.Errorf("got the names %v", got)
	}
}

func TestASubjectAttributeNeedsItsTypeAndValue(t *testing.T) {
	attribute := func(last int, value string) pkix.AttributeTypeAndValue {
		return pkix.AttributeTypeAndValue{Type: asn1.ObjectIdentifier{2, 5, 4, last}, Value: value}
	}
	c := &x509.Certificate{Subject: pkix.Name{Names: []pkix.AttributeTypeAndValue{attribute(3, "a"), attribute(10, "b")}}}
	got := Missing(c, []pkix.AttributeTypeAndValue{attribute(3, "a"), attribute(10, "c"), attribute(11, "b")}, nil)
	if want := "the subject's O, the subject's OU"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestADescriptionIsLimited(t *testing.T) {
	var wanted []pkix.Extension
	for n := 1; n <= 2*maxParts; n++ {
		wanted = append(wanted, extension(t, 100+n, 1))
		got := Missing(&x509.Certificate{}, nil, wanted)
		if strings.Count(got, "the extension") != min(n, maxParts) || strings.HasSuffix(got, ", and more") != (n > maxParts) {
			t.Errorf("with %d extensions: got %q", n, got)
		}
	}
}
