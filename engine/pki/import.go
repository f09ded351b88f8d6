package pki

import (
	"context"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

type bundleImport struct {
	Bundle   engine.Text `json:"pem_bundle" secret:"true" limit:"1MiB" doc:"CA certificates and keys in any order: PEM, or DER, PKCS #7 or #12 in base64"`
	Password engine.Text `json:"password" secret:"true" doc:"password of a PKCS #12 file"`
}

// parse opens PKCS #12 outside the transaction, because that can take seconds.
func (q bundleImport) parse(c *engine.Call, field string) (bundle, error) {
	if len(q.Bundle) > maxPEMBytes || !certfile.IsPKCS12([]byte(q.Bundle)) {
		return parseBundle(field, q.Bundle)
	}
	type opened struct {
		certfile.Contents
		err error
	}
	result, err := engine.Work(c, q, func(_ context.Context, q bundleImport) (o opened, _ error) {
		o.Contents, o.err = certfile.Open([]byte(q.Bundle), textfile.Line(string(q.Password)))
		return o, nil
	})
	if err != nil {
		return bundle{}, err
	}
	return bundleOf(field, result.Contents, result.err)
}

type certificateImport struct {
	bundleImport
	IssuerID engine.Text `json:"issuer_id" doc:"id for a single new issuer, so that URLs with its id at another store stay valid; default: random"`
}

type signedImport struct {
	Certificate engine.Text `json:"certificate" secret:"true" limit:"1MiB" doc:"the signed certificate with its chain in any order: PEM, or DER or PKCS #7 in base64"`
}

type imported struct {
	Issuers         []string          `json:"imported_issuers" doc:"ids of the new issuers"`
	Keys            []string          `json:"imported_keys" doc:"ids of the new keys"`
	ExistingIssuers []string          `json:"existing_issuers" doc:"ids of the issuers that the mount had already"`
	ExistingKeys    []string          `json:"existing_keys" doc:"ids of the keys that the mount had already"`
	Mapping         map[string]string `json:"mapping" doc:"the key of each issuer; empty if the mount lacks it"`
}

func importRoutes() []engine.Route {
	withKeys := func(c *engine.Call, q *bundleImport) (*imported, error) {
		return importBundle(c, "pem_bundle", *q, true, "")
	}
	return []engine.Route{
		engine.NewRoute(writeRoute("config/ca", "Import CA certificates and keys"), withKeys),
		engine.NewRoute(writeRoute("issuers/import/bundle", "Import CA certificates and keys"), withKeys),
		engine.NewRoute(writeRoute("issuers/import/cert", "Import CA certificates"), func(c *engine.Call, q *certificateImport) (*imported, error) {
			return importBundle(c, "pem_bundle", q.bundleImport, false, string(q.IssuerID))
		}),
		engine.NewRoute(writeRoute("intermediate/set-signed", "Import the signed certificate of an intermediate CA"),
			func(c *engine.Call, q *signedImport) (*imported, error) {
				return importBundle(c, "certificate", bundleImport{Bundle: q.Certificate}, false, "")
			}),
	}
}

func importBundle(c *engine.Call, field string, q bundleImport, keysAllowed bool, id string) (*imported, error) {
	b, err := q.parse(c, field)
	switch {
	case err != nil:
		return nil, err
	case len(b.csrs) > 0:
		return nil, engine.Invalid("%s has a CSR: have it signed, and import the certificate", field)
	case len(b.keys) > 0 && !keysAllowed:
		return nil, engine.Invalid("%s has a private key, which this path does not import: use issuers/import/bundle", field)
	}
	a, err := loadAuthorities(c)
	if err != nil {
		return nil, err
	}
	out := &imported{Mapping: map[string]string{}}
	note := func(id string, existed bool, added, existing *[]string) {
		if existed {
			added = existing
		}
		*added = append(*added, id)
	}
	for _, key := range b.keys {
		k, existed, err := a.addKey(key, "", true)
		if err != nil {
			return nil, err
		}
		note(k.ID, existed, &out.Keys, &out.ExistingKeys)
	}
	var issuers []*issuer
	for _, certificate := range b.certificates {
		i, existed, err := a.addIssuer(certificate, id, "")
		if err != nil {
			return nil, err
		}
		issuers = append(issuers, i)
		note(i.ID, existed, &out.Issuers, &out.ExistingIssuers)
	}
	if err := a.store(); err != nil {
		return nil, err
	}
	signs := len(b.keys) > 0
	for _, i := range issuers {
		out.Mapping[i.ID], signs = i.KeyID, signs || i.KeyID != ""
	}
	if !signs {
		c.Warn("The mount has no private key for any of these certificates, so they only complete chains.")
	}
	return out, nil
}
