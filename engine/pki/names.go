package pki

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"net"
	"net/mail"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/net/idna"
	"golang.org/x/text/unicode/norm"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/certdiff"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// names are everything in a certificate that identifies its subject and that a caller can choose. Host names are in their ASCII
// form and in lower case, so what is checked is what is signed.
type names struct {
	common, serialNumber string
	dns, emails, userIDs []string
	ips                  []net.IP
	uris                 []*url.URL
	others               []otherName
	// literal means that the common name need not be a host name, so it is signed as it was sent.
	literal bool
}

// Limits of RFC 5280, and of this engine, which indexes each name.
const (
	maxCommonName = 64
	maxNameBytes  = 253
	maxNames      = 100
)

// nameFields are the names in a request.
type nameFields struct {
	CommonName   engine.Text    `json:"common_name" doc:"the subject's common name"`
	AltNames     engine.Strings `json:"alt_names" doc:"host names and e-mail addresses"`
	IPs          engine.Strings `json:"ip_sans" doc:"IP addresses, as subject alternative names"`
	URIs         engine.Strings `json:"uri_sans" doc:"URIs, such as SPIFFE ids"`
	OtherSANs    engine.Strings `json:"other_sans" doc:"other names, as OID;UTF8:VALUE"`
	SerialNumber engine.Text    `json:"serial_number" doc:"serial number in the subject, such as a device's; not that of the certificate"`
	UserIDs      engine.Strings `json:"user_ids" doc:"user ids in the subject"`
	ExcludeCN    engine.Bool    `json:"exclude_cn_from_sans" doc:"do not add the common name to the alternative names"`
}

// parse returns the names as they were sent. normalize must follow.
func (f *nameFields) parse() (n names, err error) {
	n = names{common: strings.TrimSpace(string(f.CommonName)), serialNumber: string(f.SerialNumber), userIDs: f.UserIDs}
	for _, name := range f.AltNames {
		n.add(name)
	}
	for _, text := range f.IPs {
		ip := net.ParseIP(text)
		if ip == nil {
			return n, engine.Invalid("ip_sans has a value that is not an IP address")
		}
		n.ips = append(n.ips, ip)
	}
	for _, text := range f.URIs {
		u, err := url.Parse(text)
		if err != nil {
			return n, errURI
		}
		n.uris = append(n.uris, u)
	}
	n.others, err = parseOtherNames(f.OtherSANs)
	return n, err
}

var errURI = engine.Invalid("a URI name must be absolute and in ASCII, such as spiffe://example.com/web")

func (n *names) add(name string) {
	if strings.Contains(name, "@") {
		n.emails = append(n.emails, name)
	} else {
		n.dns = append(n.dns, name)
	}
}

// useSANsOf replaces the alternative names with those of a CSR. As in Vault, its other names are added to those of the request.
func (n *names) useSANsOf(csr *x509.CertificateRequest) {
	n.dns, n.emails, n.ips, n.uris = csr.DNSNames, csr.EmailAddresses, csr.IPAddresses, csr.URIs
	for _, o := range otherNamesIn(csr.Extensions) {
		if len(n.others) <= maxNames && !slices.ContainsFunc(n.others, o.equal) {
			n.others = append(n.others, o)
		}
	}
}

// normalize converts the names to the form in which they are signed, and rejects malformed ones. It adds a common name that is a host
// name or an e-mail address to the alternative names, unless excludeCN is set.
func (n *names) normalize(excludeCN bool) (err error) {
	dns, emails := n.dns, n.emails
	n.dns, n.emails = nil, nil
	if ascii, ok := asciiName(n.common); ok && !strings.ContainsRune(n.common, ' ') {
		if !isASCII(n.common) && !n.literal {
			n.common = ascii
		}
		if !excludeCN && validName(ascii) {
			n.add(ascii)
		}
	}
	for _, name := range slices.Concat(dns, emails) {
		ascii, ok := asciiName(name)
		if !ok || strings.ContainsRune(name, ' ') || strings.Contains(name, "@") != slices.Contains(emails, name) || isIP(name) {
			return engine.Invalid("the alternative name%s is neither a host name nor an e-mail address; IP addresses go in ip_sans", quoted(name))
		}
		if !slices.Contains(n.dns, ascii) && !slices.Contains(n.emails, ascii) {
			n.add(ascii)
		}
		if len(n.dns)+len(n.emails) > maxNames {
			break
		}
	}
	subject := append([]string{n.common, n.serialNumber}, n.userIDs...)
	switch {
	case n.alternatives()+len(n.userIDs) > maxNames:
		return engine.Invalid("a certificate can have at most %d names", maxNames)
	case slices.ContainsFunc(subject, func(s string) bool { return len(s) > maxNameBytes || !printable(s) }):
		return engine.Invalid("a name in the subject is longer than %d bytes, or has a control character", maxNameBytes)
	case slices.ContainsFunc(n.uris, func(u *url.URL) bool { return !absoluteURL(u.String()) }):
		return errURI
	}
	return nil
}

func (n *names) alternatives() int {
	return len(n.dns) + len(n.emails) + len(n.ips) + len(n.uris) + len(n.others)
}

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r > unicode.MaxASCII })
}

func isIP(s string) bool { return net.ParseIP(s) != nil }

func printable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

// quoted returns a space and the name, for an error. It returns "" unless the text looks like a name, because it could be a secret that
// was put in the wrong field.
func quoted(name string) string {
	if isIP(name) || strings.Contains(name, ".") && len(name) <= maxNameBytes && validName(name) {
		return " " + name
	}
	return ""
}

var hostname = lazyregexp.New(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// asciiName converts a host name, or the domain of an e-mail address, to lower-case ASCII without a final dot.
func asciiName(name string) (_ string, ok bool) {
	local, host := splitEmail(name)
	labels := strings.Split(strings.TrimSuffix(host, "."), ".")
	for i, label := range labels {
		labels[i] = strings.ToLower(label)
		if !isASCII(label) {
			var err error
			if labels[i], err = idna.Lookup.ToASCII(label); err != nil {
				return "", false
			}
		}
	}
	name = local + strings.Join(labels, ".")
	return name, len(name) <= maxNameBytes && isASCII(name) && printable(name) && !slices.Contains(labels, "")
}

// splitEmail splits after the last @. The first part of a host name is "".
func splitEmail(name string) (local, host string) {
	at := strings.LastIndexByte(name, '@') + 1
	return name[:at], name[at:]
}

// validName reports whether an ASCII name is a host name, a wildcard name or an e-mail address.
func validName(name string) bool {
	local, host := splitEmail(name)
	if local != "" {
		address, err := mail.ParseAddress(name)
		return err == nil && address.Address == name && hostname.MatchString(host)
	}
	first, _, several := strings.Cut(host, ".")
	if several && strings.Contains(first, "*") {
		host = strings.Replace(host, "*", "x", 1)
	}
	return hostname.MatchString(host) && !isIP(host)
}

// checkNames rejects names that the role does not allow. The texts start as Vault's do.
func (r *role) checkNames(c *engine.Call, n *names) error {
	domains, err := expandAll(c, r.AllowedDomains, r.DomainTemplates)
	if err != nil {
		return err
	}
	for i, domain := range domains {
		if ascii, ok := asciiName(domain); ok {
			domains[i] = ascii
		}
	}
	if n.common != "" && !r.allowsCommonName(domains, n.common) {
		return engine.Invalid("common name%s not allowed by this role", quoted(n.common))
	}
	for _, name := range slices.Concat(n.dns, n.emails) {
		if !r.allowsName(domains, name) {
			return engine.Invalid("subject alternate name%s not allowed by this role", quoted(name))
		}
	}
	for _, ip := range n.ips {
		if !r.allowsIP(ip) {
			return engine.Invalid("the IP address %s is not allowed by this role: see allow_ip_sans and allowed_ip_sans_cidr", ip)
		}
	}
	uris, err := expandAll(c, r.AllowedURIs, r.URITemplates)
	if err != nil {
		return err
	}
	for _, u := range n.uris {
		if !matchesAny(uris, u.String()) {
			return engine.Invalid("a URI is not allowed by this role: see allowed_uri_sans")
		}
	}
	switch {
	case slices.ContainsFunc(n.others, func(o otherName) bool { return !r.allowsOther(o) }):
		return engine.Invalid("an other name, such as a UPN, is not allowed by this role: see allowed_other_sans")
	case n.serialNumber != "" && !matchesAny(r.AllowedSerials, n.serialNumber):
		return engine.Invalid("serial_number not allowed by this role: see allowed_serial_numbers")
	case slices.ContainsFunc(n.userIDs, func(id string) bool { return !matchesAny(r.AllowedUserIDs, id) }):
		return engine.Invalid("user_id not allowed by this role: see allowed_user_ids")
	}
	return nil
}

// expandAll expands identity templates. One that does not apply to the caller, or whose value is unsafe, allows nothing.
func expandAll(c *engine.Call, patterns []string, templates engine.Bool) (out []string, _ error) {
	for _, pattern := range patterns {
		if bool(templates) && isTemplate(pattern) {
			expanded, err := c.ExpandIdentity(pattern)
			if _, rejected := errors.AsType[*engine.InvalidError](err); rejected {
				continue
			} else if err != nil {
				return nil, err
			} else if resemblesOther(expanded) || strings.HasSuffix(expanded, ".") && !strings.HasSuffix(pattern, ".") {
				continue
			}
			pattern = expanded
		}
		out = append(out, pattern)
	}
	return out, nil
}

// resemblesOther reports whether IDNA or case folding would take a name for a different one, as they take a full-width letter for the
// ASCII letter. Auth methods tell such names apart, so they belong to different users.
func resemblesOther(name string) bool {
	_, host := splitEmail(name)
	return !norm.NFKC.IsNormalString(name) || slices.ContainsFunc(strings.Split(host, "."), func(label string) bool {
		mapped, err := idna.Lookup.ToUnicode(label)
		return !isASCII(label) && err == nil && mapped != strings.ToLower(label)
	})
}

func matchesAny(patterns []string, s string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return engine.Glob(pattern, s) })
}

func (r *role) allowsCommonName(domains []string, name string) bool {
	kind := "hostname"
	if strings.Contains(name, "@") {
		kind = "email"
	}
	switch ascii, ok := asciiName(name); {
	case slices.Contains(r.CNValidations, "disabled"):
		return true
	case len(r.CNValidations) > 0 && !slices.Contains(r.CNValidations, kind):
		return false
	case isIP(name): // some clients match an address against the common name
		return r.allowsIP(net.ParseIP(name)) && (bool(r.AllowAnyName) || r.inDomains(domains, name))
	case ok && !strings.ContainsRune(name, ' ') && !resemblesOther(name):
		return r.allowsName(domains, ascii)
	}
	return r.allowsName(domains, strings.ToLower(name))
}

func (r *role) allowsName(domains []string, name string) bool {
	local, host := splitEmail(name)
	first, rest, _ := strings.Cut(host, ".")
	switch wildcard := strings.Contains(name, "*"); {
	case wildcard && (!bool(r.AllowWildcards) || local != "" || strings.Count(first, "*") != 1 || strings.Contains(rest, "*")):
		return false
	case bool(r.EnforceHostnames) && !validName(name), strings.Count(name, "@") > 1:
		return false
	case bool(r.AllowAnyName):
		return true
	}
	for _, local := range []string{"localhost", "localdomain"} {
		if bool(r.AllowLocalhost) && (host == local || bool(r.AllowSubdomains) && strings.HasSuffix(host, "."+local)) {
			return true
		}
	}
	return r.inDomains(domains, name)
}

func (r *role) inDomains(domains []string, name string) bool {
	_, host := splitEmail(name)
	return slices.ContainsFunc(domains, func(domain string) bool {
		return domain != "" && (bool(r.AllowBareDomains) && (strings.EqualFold(name, domain) || host == domain) ||
			bool(r.AllowSubdomains) && strings.HasSuffix(host, "."+domain) ||
			bool(r.AllowGlobs) && strings.Contains(domain, "*") && engine.Glob(domain, name))
	})
}

func (r *role) allowsIP(ip net.IP) bool {
	networks, err := parseNetworks("allowed_ip_sans_cidr", r.AllowedIPs)
	address, ok := netip.AddrFromSlice(ip)
	return bool(r.AllowIPs) && err == nil && ok &&
		(len(networks) == 0 || slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Contains(address.Unmap()) }))
}

func (r *role) allowsOther(o otherName) bool {
	return slices.ContainsFunc(r.AllowedOtherSANs, func(text string) bool {
		allowed, err := parseOtherNames([]string{text})
		return text == "*" || err == nil && allowed[0].id.Equal(o.id) && engine.Glob(allowed[0].value, o.value)
	})
}

// parseNetworks reads CIDR blocks and single addresses.
func parseNetworks(field string, texts []string) (out []netip.Prefix, _ error) {
	for _, text := range texts {
		network, err := netip.ParsePrefix(text)
		if address, errAddress := netip.ParseAddr(text); errAddress == nil {
			network, err = address.Prefix(address.BitLen())
		}
		if err != nil {
			return nil, engine.Invalid("%s must have networks such as 10.0.0.0/8", field)
		}
		out = append(out, network.Masked())
	}
	return out, nil
}

// An otherName is an alternative name of a custom type, such as a Windows user principal name.
type otherName struct {
	id    asn1.ObjectIdentifier
	value string
}

func (o otherName) equal(p otherName) bool { return o.id.Equal(p.id) && o.value == p.value }

// encodedOtherName is an otherName in a certificate, with the parameter "tag:0".
type encodedOtherName struct {
	ID    asn1.ObjectIdentifier
	Value string `asn1:"utf8,explicit,tag:0"`
}

// otherNamesIn returns the other names that other_sans could express too: short texts in UTF-8.
func otherNamesIn(extensions []pkix.Extension) (all []otherName) {
	for _, name := range certdiff.AlternativeNames(extensions) {
		var o encodedOtherName
		if _, err := asn1.UnmarshalWithParams(name.FullBytes, &o, "tag:0"); err != nil || len(o.Value) > maxNameBytes || !printable(o.Value) {
			continue
		}
		if der, err := asn1.MarshalWithParams(o, "tag:0"); err == nil && bytes.Equal(der, name.FullBytes) { // otherwise it has another string type
			all = append(all, otherName{o.ID, o.Value})
		}
	}
	return all
}

func parseOtherNames(texts []string) (out []otherName, _ error) {
	for _, text := range texts {
		oid, rest, _ := strings.Cut(text, ";")
		kind, value, ok := strings.Cut(rest, ":")
		ids, err := parseOIDs("", []string{oid})
		if kind = strings.ToUpper(kind); !ok || err != nil || kind != "UTF8" && kind != "UTF-8" || len(value) > maxNameBytes || !printable(value) {
			return nil, engine.Invalid("an other name must have the form OID;UTF8:VALUE")
		}
		out = append(out, otherName{ids[0], value})
	}
	return out, nil
}

var (
	oidSubjectAltName = asn1.ObjectIdentifier{2, 5, 29, 17}
	oidUserID         = asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 1}
)

func tooLong(commonName string) bool { return utf8.RuneCountInString(commonName) > maxCommonName }

// missingIn returns the fields with a name that a certificate lacks.
func (f *nameFields) missingIn(c *x509.Certificate) (fields []string) {
	n, err := f.parse()
	if err != nil { // sign-verbatim does not validate them
		return []string{"ip_sans, uri_sans or other_sans"}
	}
	for field, has := range map[string]bool{
		"common_name":   n.common == "" || n.common == c.Subject.CommonName,
		"serial_number": n.serialNumber == "" || n.serialNumber == c.Subject.SerialNumber,
		"alt_names": subset(slices.Concat(n.dns, n.emails), slices.Concat(c.DNSNames, c.EmailAddresses), func(sent, own string) bool {
			ascii, _ := asciiName(sent)
			return strings.EqualFold(ascii, own)
		}),
		"ip_sans":    subset(n.ips, c.IPAddresses, net.IP.Equal),
		"uri_sans":   subset(n.uris, c.URIs, func(sent, own *url.URL) bool { return sent.String() == own.String() }),
		"other_sans": len(n.others) == 0 || subset(n.others, otherNamesIn(c.Extensions), otherName.equal),
		"user_ids": subset(n.userIDs, c.Subject.Names, func(sent string, own pkix.AttributeTypeAndValue) bool {
			return own.Type.Equal(oidUserID) && own.Value == sent
		}),
	} {
		if !has {
			fields = append(fields, field)
		}
	}
	slices.Sort(fields)
	return fields
}

func subset[A, B any](some []A, all []B, equal func(A, B) bool) bool {
	return !slices.ContainsFunc(some, func(a A) bool { return !slices.ContainsFunc(all, func(b B) bool { return equal(a, b) }) })
}

// setIn puts the names into a template, whose subject has its other attributes already.
func (n *names) setIn(t *x509.Certificate) error {
	t.Subject.CommonName, t.Subject.SerialNumber = n.common, n.serialNumber
	if tooLong(n.common) && !n.literal {
		if ascii, _ := asciiName(n.common); !slices.Contains(n.dns, ascii) && !slices.Contains(n.emails, ascii) {
			return engine.Invalid("common_name is longer than %d characters, which RFC 5280 forbids: use alt_names", maxCommonName)
		}
		t.Subject.CommonName = ""
	}
	for _, id := range n.userIDs {
		t.Subject.ExtraNames = append(t.Subject.ExtraNames, pkix.AttributeTypeAndValue{Type: oidUserID, Value: id})
	}
	t.DNSNames, t.EmailAddresses, t.IPAddresses, t.URIs = n.dns, n.emails, n.ips, n.uris
	if len(n.others) == 0 {
		return nil
	}
	value, err := n.marshalAlternatives()
	t.ExtraExtensions = append(t.ExtraExtensions, pkix.Extension{Id: oidSubjectAltName, Critical: len(t.Subject.ToRDNSequence()) == 0, Value: value})
	return err
}

// marshalAlternatives encodes the extension of RFC 5280, 4.2.1.6. Package x509 does that too, but has no other names.
func (n *names) marshalAlternatives() ([]byte, error) {
	var all []asn1.RawValue
	add := func(tag int, value []byte) {
		all = append(all, asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tag, Bytes: value})
	}
	for _, o := range n.others {
		der, err := asn1.MarshalWithParams(encodedOtherName{o.id, o.value}, "tag:0")
		if err != nil {
			return nil, fmt.Errorf("encoding an other name: %w", err)
		}
		all = append(all, asn1.RawValue{FullBytes: der})
	}
	for _, email := range n.emails {
		add(1, []byte(email))
	}
	for _, name := range n.dns {
		add(2, []byte(name))
	}
	for _, u := range n.uris {
		add(6, []byte(u.String()))
	}
	for _, ip := range n.ips {
		if short := ip.To4(); short != nil {
			ip = short
		}
		add(7, ip)
	}
	return asn1.Marshal(all)
}

// searchNames returns the names under which a certificate is indexed, the main one first.
func searchNames(c *x509.Certificate) (out []string) {
	all := slices.Concat([]string{c.Subject.CommonName}, c.DNSNames, c.EmailAddresses)
	for _, ip := range c.IPAddresses {
		all = append(all, ip.String())
	}
	for _, u := range c.URIs {
		all = append(all, u.String())
	}
	for _, name := range all {
		if name = strings.ToLower(name); name != "" && !slices.Contains(out, name) && len(out) <= maxNames {
			out = append(out, name)
		}
	}
	return out
}

// mainName is what people call a certificate.
func mainName(c *x509.Certificate) string {
	return cmp.Or(append([]string{c.Subject.CommonName}, searchNames(c)...)...)
}
