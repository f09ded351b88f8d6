package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// The survey names whatever has data at the source, and was neither copied nor reported. It takes the paths from the source's OpenAPI
// document, so it also finds those that this package does not know.
//
// Invariant: it only lists directories and reads settings (isSetting). Many other reads of Vault have effects: creds/ creates an account,
// crl/rotate signs a CRL, and wrapping_key generates a key. Paths with parameters are the items of a directory, which stands for them.

const openAPIPath = "sys/internal/specs/openapi"

const whyNoOpenAPI = "the source does not show its OpenAPI document, so this report may omit data that is not copied"

// An endpoint is a path of an OpenAPI document.
type endpoint struct {
	Get  *struct{ Parameters []parameter }
	Post *struct{}
}

type parameter struct{ Name string }

func (e endpoint) lists() bool { return slices.Contains(e.Get.Parameters, parameter{"list"}) }

// actions are the words of paths that do something.
var actions = []string{"creds", "cred", "issue", "sign", "rotate", "generate", "reset", "reload", "export", "backup"}

// isSetting reports whether a path below a mount holds a configuration.
func isSetting(path string) bool {
	words := strings.FieldsFunc(path, func(r rune) bool { return r == '/' || r == '-' || r == '_' })
	return slices.Contains(words, "config") && !sliceops.Overlap(words, actions)
}

// unsurveyed has, by the kind of mount, the paths at and below which there is nothing to report. They are other names for what is
// copied, or describe the server itself.
var unsurveyed = map[string][]string{
	"system": {"policy", "internal", "init", "generate-root", "generate-root-token", "rekey", "rekey-recovery-key", "rotate", "raw", "loggers", "sealwrap",
		"wrapping", "version-history", "well-known", "storage/raft/snapshot", "storage/raft/autopilot", "leases", "policies/detailed"},
	"identity":   {"alias", "persona", "entity-alias", "group-alias", "entity/name", "group/name", "mfa/method"},
	"auth/token": {"lookup", "lookup-self"},
	"auth/jwt":   {"oidc/callback"},
	"auth/gcp":   {"roles"},
	"auth/aws":   {"roles", "identity-whitelist", "roletag-blacklist", "config/tidy/identity-whitelist", "config/tidy/roletag-blacklist"},
	"pki":        {"config/keys", "certs/detailed"},
}

// A topic is what the survey knows about a path.
type topic struct {
	builtin   []string // the names in the directory of a new server
	usual     fields   // the settings of a new server that are not empty
	why, next string
}

// topics are keyed by the kind of mount, a space, and the path below it.
var topics = map[string]topic{
	"system quotas/config": {why: "Conclave exempts no paths from a rate limit, always audits rejected requests, and sends only Retry-After",
		next: "Give each rate limit a path that excludes those that must stay reachable.",
		usual: fields{"rate_limit_exempt_paths": []any{"sys/generate-recovery-token/attempt", "sys/generate-recovery-token/update",
			"sys/generate-root/attempt", "sys/generate-root/update", "sys/health", "sys/seal-status", "sys/unseal"}}},
	"identity oidc/provider":      {builtin: []string{"default"}, why: noProvider, next: keepForProvider},
	"identity oidc/assignment":    {builtin: []string{"allow_all"}, why: noProvider, next: keepForProvider},
	"identity oidc/scope":         {why: noProvider, next: keepForProvider},
	"pki keys":                    {why: "the source does not export CA keys", next: "Import those of which you have a copy at the mount's keys/import."},
	"pki eab":                     {why: "the source does not export keys for ACME's external account binding", next: "Create new ones here."},
	"pki acme/mgmt/account/keyid": {why: "the source does not export ACME accounts", next: "Clients must register again."},
	"ssh config/zeroaddress":      {why: "Conclave has no one-time passwords for SSH", next: "Use certificates."},
}

const noProvider, keepForProvider = "Conclave is no OIDC provider", "Keep the source for these applications."

// survey runs after all other stages, because it skips what they have requested.
func (p *pass) survey(ctx context.Context) error {
	mounts, _, err := mountsOf(ctx, p.Source)
	if err != nil {
		return err
	}
	p.tokens(ctx)
	p.leases(ctx)
	var document struct{ Paths map[string]endpoint }
	body, err := p.Source.request(ctx, openAPIPath, "", p.Source.Namespace)
	if err != nil && !errors.Is(err, errAbsent) && !errors.As(err, new(*Finding)) {
		return err
	}
	if err != nil || decodeJSON(body, &document) != nil || len(document.Paths) == 0 {
		p.leave(openAPIPath, whyNoOpenAPI, "Use a token that can read it.")
		return nil
	}
	p.each(ctx, slices.Collect(maps.Keys(document.Paths)), func(key string) {
		path, e := strings.Trim(key, "/"), document.Paths[key]
		m, found := mountAt(mounts, path)
		if _, supported := p.Backends[m.backend()]; !supported && m.backend() != "system" && m.backend() != "identity" {
			return // the whole mount is reported
		}
		if found && e.Get != nil && !strings.Contains(path, "{") && m.backend() != "kv" && m.backend() != "cubbyhole" && p.wants(path) {
			p.examine(ctx, m, strings.TrimPrefix(path, m.path), e)
		}
	})
	return nil
}

// mountAt returns the mount that serves a path.
func mountAt(mounts map[string]mount, path string) (m mount, found bool) {
	for end := len(path); end > 0 && !found; {
		end = strings.LastIndexByte(path[:end], '/')
		m, found = mounts[path[:end+1]]
	}
	return m, found
}

func (p *pass) examine(ctx context.Context, m mount, below string, e endpoint) {
	path, t := m.path+below, topics[m.kind()+" "+below]
	var holds string
	var err error
	switch {
	case p.Source.wasAsked(path), slices.ContainsFunc(unsurveyed[m.kind()], func(dir string) bool { return within(below, dir) }):
	case e.lists():
		holds, err = t.items(ctx, p.Source, path)
	case e.Post == nil: // nobody can have stored anything there
	case isSetting(below):
		holds, err = t.settings(ctx, p.Source, path)
	default:
		p.leave(path, "it is not migrated, and was not read because a read might change something", "Check at the source whether you use it.")
	}
	if !errors.Is(err, errRejected) { // as for a configuration that nobody has written
		p.unseen(ctx, path, err)
	}
	if holds != "" {
		p.leave(path, cmp.Or(t.why, "it is not migrated")+holds,
			cmp.Or(t.next, "If you rely on it, write it here manually, or keep the source for it."))
	}
}

// items describes what a directory has; "": nothing.
func (t topic) items(ctx context.Context, s *Source, dir string) (string, error) {
	l, err := s.list(ctx, dir+"/")
	names := sliceops.RemoveAll(l.Keys, t.builtin)
	if len(names) == 0 {
		return "", err
	}
	return fmt.Sprintf(" (%d at the source)", len(names)), err
}

// settings names the fields that somebody has set; "": none. It omits their values, which may be secret.
func (t topic) settings(ctx context.Context, s *Source, path string) (string, error) {
	var shown fields
	err := s.read(ctx, path, &shown)
	maps.DeleteFunc(shown, func(name string, value any) bool { return meaning(name, value) == meaning(name, t.usual[name]) })
	if len(shown) == 0 {
		return "", err
	}
	return " (the source sets " + strings.Join(slices.Sorted(maps.Keys(shown)), ", ") + ")", err
}

const leaseDir = "sys/leases/lookup/"

// tokens reports the source's tokens. Only a POST would show which ones are periodic, so it counts those that no login has created:
// their holders cannot get another one by themselves.
func (p *pass) tokens(ctx context.Context) {
	const accessors = "auth/token/accessors/"
	if !p.wants(accessors) {
		return
	}
	l, err := p.Source.list(ctx, accessors)
	p.unseen(ctx, accessors, err)
	if len(l.Keys) < 2 { // one is that of this run
		return
	}
	p.leave(accessors, fmt.Sprintf("tokens are not copied, including periodic ones: the source has %d besides this one", len(l.Keys)-1),
		"Applications must log in again. 'vault token lookup -accessor' shows the period and the name of a token.")
	p.countLeases(ctx, "auth/token/", func(dir string, n int) {
		p.leave(dir, fmt.Sprintf("tokens that were created without a login, such as periodic ones, do not work here: the source has %d from this path", n),
			"Give each holder a new token from 'conclave token create', or a role to log in with.")
	})
}

// leases reports the mounts whose dynamic credentials only the source can renew and revoke.
func (p *pass) leases(ctx context.Context) {
	if !p.wants(leaseDir) {
		return
	}
	l, err := p.Source.list(ctx, leaseDir)
	p.unseen(ctx, leaseDir, err)
	for _, dir := range l.Keys {
		if dir != authPrefix && strings.HasSuffix(dir, "/") {
			p.countLeases(ctx, dir, func(dir string, n int) {
				p.leave(leaseDir+dir, fmt.Sprintf("leases are not copied: the source has %d from this path", n),
					"Keep the source running until they have expired, or revoke them there. Otherwise their credentials are never revoked.")
			})
		}
	}
}

// countLeases calls found for each path at or below dir that has issued leases.
func (p *pass) countLeases(ctx context.Context, dir string, found func(dir string, n int)) {
	l, err := p.Source.list(ctx, leaseDir+dir)
	p.unseen(ctx, leaseDir+dir, err)
	n := 0
	for _, name := range l.Keys {
		if strings.HasSuffix(name, "/") {
			p.countLeases(ctx, dir+name, found)
		} else {
			n++
		}
	}
	if n > 0 {
		found(strings.TrimSuffix(dir, "/"), n)
	}
}
