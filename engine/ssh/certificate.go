package ssh

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
)

// A description is what the list of certificates shows of one.
type description struct {
	Type        string    `json:"cert_type" doc:"user or host"`
	Principals  []string  `json:"valid_principals"`
	KeyID       string    `json:"key_id"`
	Fingerprint string    `json:"fingerprint" doc:"of the signed key, as ssh-keygen -l prints it"`
	Role        string    `json:"role"`
	Issuer      string    `json:"issuer_id" doc:"the CA key that signed it"`
	Requester   string    `json:"requester" doc:"display name of the token that requested it"`
	Issued      time.Time `json:"issued"`
	Expires     time.Time `json:"expires"`
}

// A certificate is the record of a signed key.
type certificate struct {
	description
	Chain issued.Chain `json:"chain,omitempty"` // identifies the requester, so that a suspension covers it
}

const (
	// retention is how long records stay after their certificate has expired.
	retention = 7 * 24 * time.Hour
	// longLived is the lifetime from which the expiry inventory lists a user certificate. It lists all host certificates.
	longLived = 7 * 24 * time.Hour
)

// record stages the record of a certificate, and returns its serial number. The guard on the absent record makes that unique.
func record(c *engine.Call, role, issuer string, signed *ssh.Certificate) (s serial, err error) {
	cert := &certificate{Type: "user", Principals: signed.ValidPrincipals, KeyID: signed.KeyId,
		Fingerprint: ssh.FingerprintSHA256(signed.Key), Role: role, Issuer: issuer, Requester: c.Caller.DisplayName,
		Issued: c.Wall(c.Now).UTC().Truncate(time.Second), Expires: time.Unix(int64(signed.ValidBefore), 0).UTC()}
	purpose := issued.Personal
	if signed.CertType == ssh.HostCert { // a host must stay reachable when its administrator leaves
		cert.Type, purpose = "host", issued.Service
	}
	if cert.Chain, err = issued.By(c, purpose); err != nil {
		return 0, err
	}
	inventoried := cert.Type == "host" || cert.Expires.Sub(cert.Issued) >= longLived
	for taken := true; taken; {
		if s, err = randomSerial(c.Rand, cert.Expires, inventoried); err != nil {
			return 0, err
		}
		if taken, err = exists(c, s.path()); err != nil {
			return 0, err
		}
	}
	if inventoried {
		if err := putUntil(c, append(cert.subjectDir(), s.name()), struct{}{}, cert.Expires); err != nil {
			return 0, err
		}
	}
	return s, putUntil(c, s.path(), cert, cert.Expires)
}

func exists(c *engine.Call, path engine.Path) (bool, error) {
	value, err := c.Record(path)
	return value != nil, err
}

// putUntil guards and stages a record that is retained after a certificate's expiry.
func putUntil(c *engine.Call, path engine.Path, value any, expires time.Time) error {
	if _, err := c.Record(path); err != nil {
		return err
	}
	encoded, err := engine.EncodeRecord(c, value)
	if err != nil {
		return err
	}
	return c.PutExpiring(path, encoded, min(max(0, expires.Sub(c.Wall(c.Now)))+retention, engine.MaxDuration))
}

// loadCertificate returns nil if there is no such record.
func loadCertificate(c *engine.Call, s serial) (*certificate, error) {
	cert := new(certificate)
	if found, err := engine.GetJSON(c, s.path(), cert); err != nil || !found {
		return nil, err
	}
	return cert, nil
}

func certificateRoutes() []engine.Route {
	return []engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbList, Path: "certs", Summary: "list the signed certificates, by the hour of their expiry"},
			listCertificates),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "certs/{serial}", Summary: "describe a signed certificate"}, readCertificate),
	}
}

type certificateResponse struct {
	Serial string `json:"serial_number"`
	description
	Login  string `json:"requester_login" doc:"the login behind the requester's token, such as approle/web"`
	Status string `json:"status" doc:"valid, expired or revoked"`
}

func describe(c *engine.Call, s serial, cert *certificate) (*certificateResponse, error) {
	login, err := issued.LoginOf(c, cert.Chain)
	if err != nil {
		return nil, err
	}
	out := &certificateResponse{s.String(), cert.description, login, "valid"}
	revoked, err := isRevoked(c, s, cert)
	if revoked {
		out.Status = "revoked"
	} else if !cert.Expires.After(c.Wall(c.Now)) {
		out.Status = "expired"
	}
	return out, err
}

type certificateName struct {
	Serial string `path:"serial" doc:"the serial number, in hexadecimal or as sshd logs it"`
}

func readCertificate(c *engine.Call, q *certificateName) (*certificateResponse, error) {
	s, err := parseSerial(q.Serial)
	if err != nil {
		return nil, err
	}
	cert, err := loadCertificate(c, s)
	if err != nil || cert == nil {
		return nil, cmp.Or[error](err, &engine.NotFoundError{What: "certificate"})
	}
	return describe(c, s, cert)
}

const maxListed = 1000

type listRequest struct {
	After   engine.Text `json:"after" doc:"list only what follows this serial number"`
	Limit   engine.Int  `json:"limit" doc:"maximum number of certificates; default and at most 1000"`
	Search  engine.Text `json:"search" doc:"list only those with this text in a principal, the requester, the key id or the fingerprint"`
	Expired engine.Bool `json:"expired" doc:"also list those that expired in the last seven days"`
}

type certificateList struct {
	Keys []string                        `json:"keys" doc:"serial numbers, sorted"`
	Info map[string]*certificateResponse `json:"key_info"`
}

// errEnough ends a walk over certificates.
var errEnough = errors.New("enough certificates were found")

func listCertificates(c *engine.Call, q *listRequest) (*certificateList, error) {
	now, first, limit := c.Wall(c.Now), serial(0), maxListed
	if 0 < q.Limit && q.Limit < maxListed {
		limit = int(q.Limit)
	}
	if q.After != "" {
		after, err := parseSerial(string(q.After))
		if err != nil {
			return nil, err
		}
		first = max(after, after+1)
	}
	if !q.Expired {
		first = max(first, firstSerial(now))
	}
	out := &certificateList{Info: map[string]*certificateResponse{}}
	err := eachCertificate(c, first, func(s serial, cert *certificate) error {
		login, err := issued.LoginOf(c, cert.Chain)
		switch {
		case err != nil:
			return err
		case !bool(q.Expired) && !cert.Expires.After(now), !cert.mentions(string(q.Search)) && !strings.Contains(login, string(q.Search)):
			return nil
		case len(out.Keys) == limit:
			return errEnough
		}
		out.Keys = append(out.Keys, s.String())
		out.Info[s.String()], err = describe(c, s, cert)
		return err
	})
	switch {
	case errors.Is(err, errEnough):
		c.Warn("There are more than %d certificates; ask for those after the last one.", limit)
	case err != nil:
		return nil, err
	case len(out.Keys) == 0:
		return nil, &engine.NotFoundError{What: "certificates"}
	}
	return out, nil
}

func (d *description) mentions(text string) bool {
	has := func(field string) bool { return strings.Contains(field, text) }
	return has(d.Requester) || has(d.KeyID) || has(d.Fingerprint) || slices.ContainsFunc(d.Principals, has)
}

// EachSigned implements issued.Signer.
func (*Backend) EachSigned(c *engine.Call, visit func(issued.Credential) error) error {
	if err := unstoredRoles.Each(c, visit); err != nil {
		return err
	}
	if err := eachImportedKey(c, visit); err != nil {
		return err
	}
	now := c.Wall(c.Now)
	return eachCertificate(c, firstSerial(now), func(s serial, cert *certificate) error {
		if revoked, err := revokedByRequest(c, s, cert); err != nil || revoked || !cert.Expires.After(now) {
			return err
		}
		return visit(issued.Credential{Kind: issued.SSHCertificate, Path: "certs/" + s.String(), Until: cert.Expires, Issuers: cert.Chain})
	})
}
