package externalca

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// A provider publishes the TXT records of dns-01 challenges.
type provider interface {
	settings() *providerSettings
	// credential returns the field with the provider's secret, and its name.
	credential() (*engine.Secret, string)
	// destination changes whenever the credential would be used at another server.
	destination() string
	// check validates the provider and fills in defaults.
	check() error
	// change adds or removes one value, and keeps the record's others. It is idempotent.
	change(ctx context.Context, r txtRecord, add bool) error
}

// providerSettings are the fields that all providers have.
type providerSettings struct {
	Identifiers engine.Strings  `json:"identifiers" doc:"the names that it serves: example.com, or *.example.com for all below it"`
	Delay       engine.Duration `json:"propagation_delay" doc:"how long until all of the zone's name servers have a new record; default 60s"`
}

func (s *providerSettings) settings() *providerSettings { return s }

// A txtRecord is the response to one challenge.
type txtRecord struct {
	Identifier string `json:"identifier"` // as ordered, with the * of a wildcard
	Value      string `json:"value"`
}

func (r txtRecord) fqdn() string {
	return "_acme-challenge." + strings.TrimPrefix(r.Identifier, "*.") + "."
}

const txtTTL = 60

var (
	rfc2136Providers = engine.Records[rfc2136]{What: "DNS provider", Path: "config/dns/rfc2136", Dir: "dns/rfc2136"}
	route53Providers = engine.Records[route53Zone]{What: "DNS provider", Path: "config/dns/aws-route53", Dir: "dns/route53"}
	webhookProviders = engine.Records[webhook]{What: "DNS provider", Path: "config/dns/webhook", Dir: "dns/webhook"}
)

func providerRoutes() []engine.Route {
	return slices.Concat(routesOf(rfc2136Providers), routesOf(route53Providers), routesOf(webhookProviders))
}

type providerOf[R any] interface {
	*R
	provider
}

// credentialPath is where a provider's secret is stored. It is apart from the provider, so that a write shows whether it was sent.
func credentialPath[R any](set engine.Records[R], name string) engine.Path {
	return append(engine.Path{"credential"}, set.At(name)...)
}

func routesOf[R any, P providerOf[R]](set engine.Records[R]) []engine.Route {
	set.Check = func(c *engine.Call, name string, r *R) (err error) {
		s := P(r).settings()
		if s.Identifiers, err = dnsNames("identifiers", s.Identifiers, maxDomains); err != nil {
			return err
		}
		if s.Delay = cmp.Or(s.Delay, engine.Duration(time.Minute)); s.Delay < 0 || s.Delay > engine.Duration(time.Hour) {
			return engine.Invalid("propagation_delay must be from 1s to 1h")
		}
		secret, field := P(r).credential()
		*secret = engine.Secret(textfile.Line(string(*secret)))
		sent := *secret
		old, err := set.Get(c, name)
		switch {
		case err != nil:
			return err
		case sent == "" && old == nil || len(sent) > 4096:
			return engine.Invalid("%s must have 1 to 4096 bytes", field)
		}
		if err := P(r).check(); err != nil {
			return err
		}
		*secret = ""
		if sent != "" {
			return engine.PutJSON(c, credentialPath(set, name), sent)
		} else if P(old).destination() != P(r).destination() {
			return c.KeepsSecret(field)
		}
		return nil
	}
	return set.Routes(engine.OnDelete(set, "Remove a DNS provider", func(c *engine.Call, _ *named, name string, r *R) error {
		if r == nil {
			return nil
		}
		return c.DeleteRecord(credentialPath(set, name))
	}))
}

func loadProviders[R any, P providerOf[R]](c *engine.Call, set engine.Records[R], all *providers) error {
	return each(c, set, func(name string, r *R) error {
		secret, _ := P(r).credential()
		_, err := engine.GetJSON(c, credentialPath(set, name), secret)
		*all = append(*all, P(r))
		return err
	})
}

// providers are all DNS providers of a mount, with their credentials.
type providers []provider

func providersIn(c *engine.Call) (all providers, err error) {
	if err = loadProviders(c, rfc2136Providers, &all); err == nil {
		err = loadProviders(c, route53Providers, &all)
	}
	if err == nil {
		err = loadProviders(c, webhookProviders, &all)
	}
	return all, err
}

// of returns the provider with the most specific match for a name, or nil.
func (all providers) of(name string) (found provider) {
	longest := 0
	for _, p := range all {
		for _, pattern := range p.settings().Identifiers {
			length := len(pattern)
			if pattern == name {
				return p
			} else if pattern[0] == '*' && strings.HasSuffix(name, pattern[1:]) && length > longest {
				found, longest = p, length
			}
		}
	}
	return found
}

func (all providers) check(names []string) error {
	if i := slices.IndexFunc(names, func(name string) bool { return all.of(name) == nil }); i >= 0 {
		return engine.Invalid("no DNS provider serves name %d of identifiers: add it to the identifiers of one below config/dns", i+1)
	}
	return nil
}

// A tracker is a provider that reports when all of its name servers have a change.
type tracker interface {
	// add is like change, and returns the ID of the change.
	add(ctx context.Context, r txtRecord) (id string, err error)
	complete(ctx context.Context, id string) (bool, error)
}

// A pendingChange is a change at a tracker.
type pendingChange struct {
	Identifier string `json:"identifier"` // selects the provider
	ID         string `json:"id"`
}

// A dnsChange has records to add or to remove.
type dnsChange struct {
	providers providers
	records   []txtRecord
}

// A dnsOutcome is what a step has achieved, even if it has failed.
type dnsOutcome struct {
	done    []txtRecord
	delay   time.Duration // until they have propagated
	pending []pendingChange
	failure error
}

// addRecords stops at the first failure. Each record must have a provider.
func addRecords(ctx context.Context, q dnsChange) (out dnsOutcome, _ error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for _, r := range q.records {
		p, id := q.providers.of(r.Identifier), ""
		if tracked, ok := p.(tracker); ok {
			id, out.failure = tracked.add(ctx, r)
		} else {
			out.failure = p.change(ctx, r, true)
		}
		if out.failure != nil {
			break
		}
		out.done, out.delay = append(out.done, r), max(out.delay, time.Duration(p.settings().Delay))
		if id != "" {
			out.pending = append(out.pending, pendingChange{r.Identifier, id})
		}
	}
	return out, nil
}

// removeRecords goes on after a failure. It skips records that no provider serves any more.
func removeRecords(ctx context.Context, q dnsChange) (out dnsOutcome, _ error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for _, r := range q.records {
		var err error
		if p := q.providers.of(r.Identifier); p != nil {
			err = p.change(ctx, r, false)
		}
		out.failure = cmp.Or(out.failure, err)
		if err == nil {
			out.done = append(out.done, r)
		}
	}
	return out, nil
}

type changeInquiry struct {
	providers providers
	change    pendingChange
}

// isComplete is true if the name has another kind of provider by now.
func isComplete(ctx context.Context, q changeInquiry) (bool, error) {
	tracked, ok := q.providers.of(q.change.Identifier).(tracker)
	if !ok {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return tracked.complete(ctx, q.change.ID)
}

// userError returns the text of an error that users can act on, or "" for any other.
func userError(err error) string {
	if errors.As(err, new(*engine.OutsideError)) || errors.As(err, new(*engine.InvalidError)) {
		return err.Error()
	}
	return ""
}
