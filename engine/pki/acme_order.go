package pki

import (
	"cmp"
	"crypto/x509"
	"encoding/base64"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// An order is one record with its authorizations. They are not reused, so each certificate's names are validated afresh.
type order struct {
	ID             string          `json:"id"`
	Account        string          `json:"account"`
	Expires        time.Time       `json:"expires"`
	Authorizations []authorization `json:"authorizations"`
	Replaces       string          `json:"replaces,omitempty"` // a certificate, as in renewal information
	Certificate    serial          `json:"certificate,omitempty"`
}

type identifier struct {
	Type  string `json:"type"` // dns or ip
	Value string `json:"value"`
}

const orderLifetime = 24 * time.Hour

func orderPath(account string) func(id string) engine.Path {
	return func(id string) engine.Path { return engine.Path{"acme", "order", account, id} }
}

func (o *order) put(tx engine.Tx) error {
	value, err := engine.EncodeRecord(tx, o)
	if err != nil {
		return err
	}
	return tx.PutExpiring(orderPath(o.Account)(o.ID), value, 2*orderLifetime)
}

func (o *order) status(now time.Time) string {
	some := func(statuses ...string) bool {
		return slices.ContainsFunc(o.Authorizations, func(a authorization) bool { return slices.Contains(statuses, a.Status) })
	}
	switch {
	case o.Certificate != "":
		return statusValid
	case now.After(o.Expires) || some(statusInvalid, statusDeactivated):
		return statusInvalid
	case some(statusPending):
		return statusPending
	}
	return statusReady
}

func (o *order) identifiers() (all []identifier) {
	for _, a := range o.Authorizations {
		all = append(all, a.Identifier)
	}
	return all
}

func (d *directory) orderURL(id string) string { return d.url + "order/" + id }

func (d *directory) orderResponse(status int, o *order) (*engine.Raw, error) {
	out := struct {
		Status         string       `json:"status"`
		Expires        time.Time    `json:"expires"`
		Identifiers    []identifier `json:"identifiers"`
		Authorizations []string     `json:"authorizations"`
		Finalize       string       `json:"finalize"`
		Certificate    string       `json:"certificate,omitempty"`
		Replaces       string       `json:"replaces,omitempty"`
		Error          *problem     `json:"error,omitempty"`
	}{Status: o.status(wall(d.c)), Expires: o.Expires, Identifiers: o.identifiers(), Finalize: d.orderURL(o.ID) + "/finalize", Replaces: o.Replaces}
	for n, a := range o.Authorizations {
		out.Authorizations = append(out.Authorizations, d.authorizationURL(o, n))
		if a.Status == statusInvalid {
			out.Error = a.Error.document()
		}
	}
	if o.Certificate != "" {
		out.Certificate = d.url + "cert/" + string(o.Certificate)
	}
	return jsonResponse(status, d.orderURL(o.ID), out)
}

// normalized returns the identifier in the one form in which it is validated and signed.
func (id identifier) normalized() (identifier, error) {
	switch id.Type {
	case "dns":
		name, ok := asciiName(id.Value)
		if base := strings.TrimPrefix(name, "*."); ok && isASCII(id.Value) && validName(base) && !strings.ContainsAny(base, "*@") {
			return identifier{id.Type, name}, nil
		}
	case "ip":
		if address, err := netip.ParseAddr(id.Value); err == nil && address.Zone() == "" {
			return identifier{id.Type, address.Unmap().String()}, nil
		}
	default:
		return id, newProblem("unsupportedIdentifier", "an identifier's type must be dns or ip")
	}
	return id, newProblem("rejectedIdentifier", "an identifier is not a valid host name in ASCII, or not an IP address")
}

// normalizeAll also sorts the identifiers, and removes duplicates.
func normalizeAll(sent []identifier) (all []identifier, _ error) {
	for _, id := range sent {
		id, err := id.normalized()
		if err != nil {
			return nil, err
		}
		all = append(all, id)
	}
	slices.SortFunc(all, func(a, b identifier) int { return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Value, b.Value)) })
	return slices.Compact(all), nil
}

// allowedNames returns the names for identifiers, if the directory's role allows them.
func (d *directory) allowedNames(all []identifier) (*names, error) {
	n := &names{}
	for _, id := range all {
		if id.Type == "ip" {
			n.ips = append(n.ips, net.ParseIP(id.Value))
		} else {
			n.dns = append(n.dns, id.Value)
		}
	}
	return n, asProblem("rejectedIdentifier", d.role.checkNames(d.c, n))
}

func (s *signedRequest) newOrder() (*engine.Raw, error) {
	var q struct {
		Identifiers []identifier `json:"identifiers"`
		NotBefore   string       `json:"notBefore"`
		NotAfter    string       `json:"notAfter"`
		Replaces    string       `json:"replaces"`
	}
	switch err := s.decode(&q); {
	case err != nil:
		return nil, err
	case len(q.Identifiers) == 0 || len(q.Identifiers) > maxNames:
		return nil, malformed("an order must have between 1 and %d identifiers", maxNames)
	case q.NotBefore != "" || q.NotAfter != "":
		return nil, malformed("notBefore and notAfter are not supported: the role sets the lifetime")
	}
	identifiers, err := normalizeAll(q.Identifiers)
	if err != nil {
		return nil, err
	}
	if _, err := s.allowedNames(identifiers); err != nil {
		return nil, err
	}
	if _, err := s.signingIssuer(); err != nil {
		return nil, err
	}
	o := &order{Account: s.account.ID, Expires: wall(s.c).Add(orderLifetime), Replaces: q.Replaces}
	if o.ID, err = newID(s.c); err != nil {
		return nil, err
	}
	for _, id := range identifiers {
		token, err := random(s.c, 24)
		if err != nil {
			return nil, err
		}
		o.Authorizations = append(o.Authorizations, authorization{Identifier: id, Status: statusPending, Token: base64.RawURLEncoding.EncodeToString(token)})
	}
	if old, err := s.replacedBy(o); err != nil {
		return nil, err
	} else if old != nil && old.ReplacedBy != "" {
		return nil, newProblem("alreadyReplaced", "the certificate in replaces has been replaced already")
	} else if old == nil {
		o.Replaces = ""
	}
	if err := countAgainst(s.c, "orders of this account", s.account.ID, s.config.MaxOrders); err != nil {
		return nil, err
	}
	if err := o.put(s.c); err != nil {
		return nil, err
	}
	return s.orderResponse(http.StatusCreated, o)
}

// orderIDs returns up to maxExamined of the account's orders.
func (s *signedRequest) orderIDs() ([]string, error) {
	ids, _, err := s.c.Records(orderPath(s.account.ID)("")[:3], "", maxExamined)
	return ids, err
}

func (s *signedRequest) listOrders() (*engine.Raw, error) {
	ids, err := s.orderIDs()
	if err != nil {
		return nil, err
	}
	urls := []string{}
	for _, id := range ids {
		urls = append(urls, s.orderURL(id))
	}
	return jsonResponse(http.StatusOK, "", map[string][]string{"orders": urls})
}

// serveOrder handles ID, ID/finalize, ID/authorization/N, and ID/authorization/N/CHALLENGE.
func (s *signedRequest) serveOrder(resource string) (*engine.Raw, error) {
	parts := strings.Split(resource, "/")
	o, err := loadByID[order](s.c, orderPath(s.account.ID), parts[0])
	switch {
	case err != nil || o == nil:
		return nil, cmp.Or[error](err, errNoResource)
	case len(parts) == 1:
		return s.orderResponse(http.StatusOK, o)
	case len(parts) == 2 && parts[1] == "finalize":
		return s.finalize(o)
	case len(parts) < 3 || len(parts) > 4 || parts[1] != "authorization":
		return nil, errNoResource
	}
	switch n, err := strconv.Atoi(parts[2]); {
	case err != nil || n < 0 || n >= len(o.Authorizations):
		return nil, errNoResource
	case len(parts) == 3:
		return s.serveAuthorization(o, n)
	default:
		return s.serveChallenge(o, n, parts[3])
	}
}

// orderedCSR reads the CSR of a finalize request, and checks that it has exactly the order's identifiers.
func (s *signedRequest) orderedCSR(o *order) (*x509.CertificateRequest, error) {
	var q struct {
		CSR string `json:"csr"`
	}
	if err := s.decode(&q); err != nil {
		return nil, err
	}
	der, errEncoding := base64.RawURLEncoding.DecodeString(q.CSR)
	csr, err := x509.ParseCertificateRequest(der)
	if err != nil || errEncoding != nil {
		return nil, engine.Invalid("csr is not a certificate signing request in DER, in base64url")
	}
	var sent []identifier
	for _, name := range csr.DNSNames {
		sent = append(sent, identifier{"dns", name})
	}
	for _, ip := range csr.IPAddresses {
		sent = append(sent, identifier{"ip", ip.String()})
	}
	if name := csr.Subject.CommonName; isIP(name) {
		sent = append(sent, identifier{"ip", name})
	} else if name != "" {
		sent = append(sent, identifier{"dns", name})
	}
	if sent, err = normalizeAll(sent); err != nil || !slices.Equal(sent, o.identifiers()) || len(csr.EmailAddresses)+len(csr.URIs) > 0 {
		return nil, engine.Invalid("the names in the CSR are not exactly the identifiers of the order")
	}
	if sameKey(s.key, csr.PublicKey) {
		return nil, engine.Invalid("the CSR has the account's key: generate another")
	}
	if err := checkCSR(csr); err != nil {
		return csr, err
	}
	return csr, s.role.checkLeafCSR(csr)
}

// finalize issues the certificate. Its names come from the order, and only its key from the CSR.
func (s *signedRequest) finalize(o *order) (*engine.Raw, error) {
	csr, err := s.orderedCSR(o)
	if err != nil {
		return nil, asProblem("badCSR", err)
	}
	status := o.status(wall(s.c))
	if status == statusValid { // a client retries if it lost the response, for example because a node died
		r, err := findCertificate(s.c, o.Certificate)
		if err != nil {
			return nil, err
		}
		if r != nil && sameKey(r.parsed.PublicKey, csr.PublicKey) {
			return s.orderResponse(http.StatusOK, o)
		}
	}
	if status != statusReady {
		return nil, newProblem("orderNotReady", "the order is %s", status)
	}
	n, err := s.allowedNames(o.identifiers()) // the role may have changed
	if err != nil {
		return nil, err
	}
	if name, _ := asciiName(csr.Subject.CommonName); slices.Contains(n.dns, name) {
		n.common = name
	}
	i, err := s.signingIssuer()
	if err != nil {
		return nil, err
	}
	r := *s.role
	r.NotAfter, r.MaxTTL = "", min(cmp.Or(r.MaxTTL, engine.Duration(s.c.Mount.MaxTTL)), s.config.MaxTTL)
	t, err := r.templateFor(csr.PublicKey, n)
	if err != nil {
		return nil, err
	}
	if !s.config.RoleExtKeyUsage { // a challenge proves only control of a server
		t.ExtKeyUsage, t.UnknownExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, nil
	}
	if err := r.setValidity(s.c, lifetimeFields{}, t); err != nil {
		return nil, serverFault(err)
	}
	if err := i.limitValidity(s.c, t, i.unlessErr()); err != nil {
		return nil, serverFault(err)
	}
	signed, err := i.sign(s.c, t, r.signatureOptions)
	if err != nil {
		return nil, asProblem("rejectedIdentifier", err)
	}
	record := newCertificate(s.c, i, signed) // also with no_store: the client has yet to download it
	record.Role, record.Owner, record.Account, record.Renewer = s.roleName, s.account.Owner, s.account.ID, "acme"
	record.Issuers = s.account.Issuers
	o.Certificate = record.serial()
	if o.Replaces != "" {
		if err := s.markReplaced(o); err != nil {
			return nil, err
		}
	}
	auditIssued(s.c, signed, map[string]string{"account": s.account.ID, "owner": s.account.Owner, "role": s.roleName})
	if err := record.addIssued(s.c); err != nil {
		return nil, err
	}
	if err := o.put(s.c); err != nil {
		return nil, err
	}
	return s.orderResponse(http.StatusOK, o)
}
