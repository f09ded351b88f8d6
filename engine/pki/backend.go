// Package pki is the certificate authority: it issues X.509 certificates on Vault's paths and over ACME, and publishes their
// revocation as CRLs and over OCSP.
//
// Invariant: a certificate has only names that its role allows, no serial number is used twice, and neither a revocation nor a CA's
// key is lost, even by a restore.
//
// DESIGN.md describes the storage layout. Start reading at Backend, then issue.go.
package pki

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// Backend is the engine.
type Backend struct{ crls crlCache }

var (
	_ engine.Backend   = (*Backend)(nil)
	_ engine.Commander = (*Backend)(nil)
	_ engine.Issuer    = (*Backend)(nil)
	_ engine.Waker     = (*Backend)(nil)
)

// New returns the engine.
func New() *Backend { return &Backend{} }

// Type implements engine.Backend.
func (*Backend) Type() string { return "pki" }

// Summary implements engine.Backend.
func (*Backend) Summary() string { return "a certificate authority for TLS, with CRLs, OCSP and ACME" }

// Routes implements engine.Backend. There are no options.
func (b *Backend) Routes(map[string]string) ([]engine.Route, error) {
	return slices.Concat(roleRoutes(), issueRoutes(), caRoutes(), importRoutes(), issuerRoutes(), keyRoutes(), configRoutes(), b.fetchRoutes(),
		searchRoutes(), revokeRoutes(), b.crlRoutes(), ocspRoutes(), tidyRoutes(), renewalRoutes(), reservationRoutes(), acmeRoutes(), acmeAdminRoutes()), nil
}

// Wake implements engine.Waker.
func (*Backend) Wake(c *engine.Call, reason string) error {
	switch kind, rest, _ := strings.Cut(reason, "/"); kind {
	case engine.WentBack: // deleted issuers may have returned, or a disabled mount with the CRL numbers of the snapshot
		all, err := loadIssuers(c)
		if err == nil {
			err = storeChains(c, all)
		}
		if err != nil {
			return err
		}
		return updateCRLs(c)
	case wakeTidy:
		return continueTidy(c, rest)
	case wakeAutoTidy:
		return startAutoTidy(c, rest)
	case wakeCRLs:
		return updateCRLs(c)
	case wakeLease:
		return endLease(c, rest)
	case wakeChallenge:
		return validateChallenge(c, rest)
	}
	return nil
}

// WakeFailed implements engine.Waker. There is nothing to record: a failed validation is a result, which Wake stores.
func (*Backend) WakeFailed(*engine.Call, string, string) error { return nil }

// wall returns the time for certificates and CRLs, which have whole seconds.
func wall(c *engine.Call) time.Time { return c.Wall(c.Now).UTC().Truncate(time.Second) }

func readRoute(path, summary string) engine.Route {
	return engine.Route{Verb: engine.VerbRead, Path: path, Summary: summary}
}

func listRoute(path, summary string) engine.Route {
	return engine.Route{Verb: engine.VerbList, Path: path, Summary: summary}
}

func writeRoute(path, summary string) engine.Route {
	return engine.Route{Verb: engine.VerbWrite, Path: path, Summary: summary, Writes: true}
}

func deleteRoute(path, summary string) engine.Route {
	return engine.Route{Verb: engine.VerbDelete, Path: path, Summary: summary, Writes: true}
}

// publicRoute is a read that needs no token.
func publicRoute(path, summary string, contentTypes ...string) engine.Route {
	return engine.Route{Verb: engine.VerbRead, Path: path, Summary: summary, Open: true, Public: true, ContentTypes: contentTypes}
}

// none is a request without fields, or no response.
type none = struct{}

// load reads the record at path; nil: there is none.
func load[R any](tx engine.Tx, path ...string) (*R, error) {
	r := new(R)
	if found, err := engine.GetJSON(tx, path, r); err != nil || !found {
		return nil, err
	}
	return r, nil
}

// loadAll reads the records of a small directory.
func loadAll[R any](tx engine.Tx, dir ...string) (all []*R, _ error) {
	for name, err := range engine.RecordsIn(tx, dir) {
		if err != nil {
			return nil, err
		}
		r, err := load[R](tx, append(slices.Clone(dir), name)...)
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

// A listing is Vault's list of names with details.
type listing[Info any] struct {
	Keys []string        `json:"keys" doc:"ids, sorted"`
	Info map[string]Info `json:"key_info" doc:"details, by id"`
}

func listingOf[R, Info any](what string, all []*R, describe func(*R) (string, Info)) (*listing[Info], error) {
	if len(all) == 0 {
		return nil, &engine.NotFoundError{What: what}
	}
	out := &listing[Info]{Info: map[string]Info{}}
	for _, r := range all {
		id, info := describe(r)
		out.Keys, out.Info[id] = append(out.Keys, id), info
	}
	return out, nil
}

// checkStorable fails if the cluster's feature level does not allow a field of the record yet.
func checkStorable(tx engine.Tx, record any) error {
	_, err := engine.EncodeRecord(tx, record)
	return err
}
