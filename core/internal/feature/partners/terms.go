package partners

import (
	"cmp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/partners"
	"github.com/conclave-secrets/conclave/core/timed"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// accessTermsFields are the request fields that set the terms of a partner's access, such as its paths and its end. An omitted field
// changes nothing.
type accessTermsFields struct {
	Paths    *engine.Strings  `json:"paths" doc:"the paths that it may read, as in policies, such as secret/data/acme/* or database/creds/acme"`
	Until    *engine.Text     `json:"until" doc:"when its access expires: an RFC 3339 time, or a duration from now"`
	Networks *engine.Strings  `json:"networks" doc:"CIDR ranges that it may connect from; empty: any"`
	Rate     *engine.Int      `json:"rate" doc:"requests for secrets that it may send per interval; 0: unlimited"`
	Interval *engine.Duration `json:"interval" doc:"the interval of rate; default one hour"`
	Purpose  *string          `json:"purpose" doc:"why it has the access"`
	Sponsor  *string          `json:"sponsor" doc:"who is responsible for it"`
	Review   *engine.Text     `json:"review" doc:"when the terms are due for review, in the format of until; default 90 days"`
}

// These limit the size of a partner's terms.
const (
	maxPaths    = 100
	maxText     = 512 // bytes
	maxRate     = 1_000_000
	maxInterval = 31 * 24 * time.Hour
)

func isValidText(text string) bool {
	return strings.TrimSpace(text) != "" && len(text) <= maxText && utf8.ValidString(text) && !strings.ContainsFunc(text, unicode.IsControl)
}

// applyTo updates the terms of a partner, and checks that they are complete.
func (f accessTermsFields) applyTo(c *core.Call, p *partners.Partner) (err error) {
	c.ShowInLog("identity", "paths", "until", "networks", "rate", "interval", "purpose", "sponsor", "review")
	engine.Set(&p.Purpose, f.Purpose)
	engine.Set(&p.Sponsor, f.Sponsor)
	if f.Paths != nil {
		if p.Paths, err = checkSecretPaths(c, *f.Paths); err != nil {
			return err
		}
	}
	if f.Networks != nil {
		if p.Networks, err = auth.ParseRanges("networks", *f.Networks); err != nil {
			return err
		}
	}
	if err := parseEndIfSent(c, "until", f.Until, &p.Until); err != nil {
		return err
	}
	if err := parseEndIfSent(c, "review", f.Review, &p.Review); err != nil {
		return err
	}
	if err := f.applyRateLimit(p); err != nil {
		return err
	}
	switch {
	case len(p.Paths) == 0:
		return engine.Invalid("a partner needs paths: the secrets that it may read")
	case p.Until.IsZero():
		return engine.Invalid("a partner needs until: its access must expire")
	case !isValidText(p.Purpose) || !isValidText(p.Sponsor):
		return engine.Invalid("a partner needs a purpose and a responsible sponsor: each is one line of at most %d bytes", maxText)
	}
	if _, err := p.Policy(); err != nil {
		return engine.Invalid("a path is not a valid policy pattern: * is allowed only at the end, and + only as a whole segment")
	}
	return nil
}

// Shortcuts declares that a caller who gives a partner access to some paths is checked as if reading them. Otherwise the caller could
// bypass a deny rule by reading with the partner's token.
func Shortcuts() []manifest.Shortcut {
	return []manifest.Shortcut{
		{Routes: []string{"write partners", "patch partners"}, Of: core.Operations(func(c *core.Call, request any) ([]manifest.Operation, error) {
			switch q := request.(type) {
			case *addPartnerRequest:
				return q.impliedReads(c, q.Paths)
			case *patchPartnerRequest:
				return q.impliedReads(c, q.Paths)
			}
			return nil, nil
		})},
		{Routes: []string{"partners/+/token"}, Of: core.Operations(func(c *core.Call, request any) ([]manifest.Operation, error) {
			return request.(*partnerName).impliedReads(c, nil)
		})},
	}
}

// impliedReads returns a read operation for each path in the request. If the request has no paths, it uses those that the partner has
// now.
func (n partnerName) impliedReads(c *core.Call, paths *engine.Strings) (all []manifest.Operation, _ error) {
	if paths == nil {
		p, err := partners.Find(c.Tokens.Tx, strings.ToLower(n.Name))
		if err != nil || p == nil {
			return nil, err
		}
		paths = (*engine.Strings)(&p.Paths)
	}
	for _, path := range (*paths)[:min(len(*paths), maxPaths)] { // the handler rejects more
		all = append(all, manifest.Operation{Verb: engine.VerbRead, Path: "/" + path})
	}
	return all, nil
}

func parseEndIfSent(c *core.Call, field string, sent *engine.Text, to *time.Time) (err error) {
	if sent != nil {
		*to, err = timed.ParseEnd(field, string(*sent), c.Now())
	}
	return err
}

func (f accessTermsFields) applyRateLimit(p *partners.Partner) error {
	if f.Rate != nil {
		if *f.Rate < 0 || *f.Rate > maxRate {
			return engine.Invalid("the rate must be a number from 0 to %d", maxRate)
		}
		p.Rate = uint64(*f.Rate)
	}
	if f.Interval != nil {
		p.Interval = time.Duration(*f.Interval)
	}
	if p.Interval = cmp.Or(p.Interval, time.Hour); p.Interval < time.Second || p.Interval > maxInterval {
		return engine.Invalid("the interval must be from a second to 31 days")
	}
	return nil
}

// checkSecretPaths checks that each path matches only secrets, and not, say, the settings of a mount.
func checkSecretPaths(c *core.Call, paths []string) ([]string, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	if len(paths) > maxPaths {
		return nil, engine.Invalid("a partner can have at most %d paths: end a path with * to cover everything below it", maxPaths)
	}
	for _, path := range paths {
		m, rest := table.Find(path)
		if !isValidText(path) || strings.Contains(path, "{{") || m == nil || !m.KeepsItems() || m.Manifest.Exported() != nil || rest == "" {
			return nil, engine.Invalid("the path %.80q is not in a kv or database mount: write it as secret/data/acme/*, or database/creds/acme", path)
		}
		fronts := m.Manifest.Routes.Dirs(manifest.ReadsSecret)
		if !sliceops.HasAnyPrefix(rest, fronts) {
			return nil, engine.Invalid("the path %.80q names no secrets: in this mount they are below %s", path, m.Path+strings.Join(fronts, " and "+m.Path))
		}
	}
	return sliceops.SortedSet(paths), nil
}
