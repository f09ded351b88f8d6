package guides

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/access/steps"
)

// A store is an API whose writes keep omitted keys. It logs all writes but those to temporary mounts.
type store struct {
	records map[string]object
	fails   func(path string) bool
	log     []string
}

var errMissing, errFailed = errors.New("missing"), errors.New("failed")

func storeOf(t *testing.T, text string) *store {
	t.Helper()
	s := &store{fails: func(string) bool { return false }}
	if err := json.Unmarshal([]byte(text), &s.records); err != nil {
		t.Fatal(err)
	}
	return s
}

func convert(from, to any) error {
	text, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, to)
}

func (s *store) Read(path string, out any) error {
	if s.records[path] == nil {
		return errMissing
	}
	return convert(s.records[path], out)
}

func (s *store) List(dir string) (names []string, _ error) {
	for _, path := range slices.Sorted(maps.Keys(s.records)) {
		if name, ok := strings.CutPrefix(path, strings.TrimSuffix(dir, "/")+"/"); ok {
			names = append(names, name)
		}
	}
	return names, nil
}

func (s *store) Write(path string, body object, _ any) error {
	if s.fails(path) {
		return errFailed
	} else if strings.Contains(path, "setup-test") || strings.HasSuffix(path, "/test") {
		return nil
	}
	s.log = append(s.log, fmt.Sprint(path, " ", body))
	record := object{}
	maps.Copy(record, s.records[path])
	maps.Copy(record, body)
	delete(record, "update_fields")
	s.records[path] = record
	return nil
}

func (s *store) Delete(path string) error         { delete(s.records, path); return nil }
func (*store) Missing(err error) bool             { return errors.Is(err, errMissing) }
func (*store) Uncertain(error) bool               { return false }
func (*store) Refusal(error) steps.Refusal        { return steps.Other }
func (s *store) Using(steps.Options) steps.Client { return s }
func (s *store) Detached() steps.API              { return s }

const withSSO = `{"sys/auth": {"oidc/": {"type": "oidc"}}, "sys/auth/oidc/tune": {"description": "Okta"},
	"sys/projects": {"projects": [{"name": "shop", "mount": "secret/", "environments": ["qa"]}]},
	"auth/oidc/config": {"oidc_discovery_url": "https://id.example.com", "oidc_client_id": "id", "default_role": "users", "bound_issuer": "own"},
	"auth/oidc/role/users": {"oidc_scopes": ["email"], "groups_claim": "groups", "bound_claims": {"hd": ["example.com"], "own": ["x"]},
		"allowed_redirect_uris": ["https://old.example.com/ui/sign-in/oidc", "https://own.example.com/"]},
	"identity/group-alias/id/a": {"name": "ops", "canonical_id": "1", "mount_path": "auth/oidc/"},
	"identity/group-alias/id/b": {"name": "dev", "canonical_id": "2", "mount_path": "auth/oidc/"},
	"identity/group-alias/id/c": {"name": "ops", "canonical_id": "3", "mount_path": "auth/ldap/"},
	"identity/group/id/1": {"policies": ["roles/shop/viewer", "deleted"]}, "identity/group/id/2": {"policies": ["roles/shop/developer"]},
	"identity/group/id/3": {"policies": ["roles/admin"]}}`

func editSSO(t *testing.T, s *store, query string, apply bool) error {
	t.Helper()
	input, err := url.ParseQuery(query)
	if err != nil {
		t.Fatal(err)
	}
	result, err := sso.Edit(Cluster{Client: s}, "oidc", input, apply)
	if strings.Contains(fmt.Sprint(result, err), "cAnArY") {
		t.Errorf("%s: the secret is in %v, %v", query, result, err)
	}
	return err
}

func TestAnEditWritesOnlyWhatHasChanged(t *testing.T) {
	for query, want := range map[string]string{
		"client-id=id&client-secret=&title=Okta": "",
		"client-secret=cAnArY":                   "auth/oidc/config map[oidc_client_secret:cAnArY update_fields:[oidc_client_secret]]",
		"workspace=example.org":                  "auth/oidc/role/users map[bound_claims:map[hd:example.org own:[x]]]",
		"groups-claim=":                          "auth/oidc/role/users map[groups_claim:]",
		"ui-url=https://new.example.com/":        "auth/oidc/role/users map[allowed_redirect_uris:[https://new.example.com/ui/sign-in/oidc https://own.example.com/]]",
		"map=ops=deleted&map=ops=shop/qa/viewer": "identity/group/id/1 map[policies:[deleted roles/shop/qa/viewer]]",
		"map=dev=":                               "identity/group/id/2 map[policies:[]]",
	} {
		s := storeOf(t, withSSO)
		if err := editSSO(t, s, query, false); err != nil || s.log != nil {
			t.Errorf("%s: a test writes %q, %v", query, s.log, err)
		}
		if err := editSSO(t, s, query, true); err != nil || strings.Join(s.log, "; ") != want {
			t.Errorf("%s: got %q, %v, want %s", query, s.log, err, want)
		}
	}
}

func TestAFailedEditChangesNothing(t *testing.T) {
	for query, failing := range map[string]string{
		"title=New&client-id=other&map=dev=":           "auth/oidc/config/test",
		"title=New&client-secret=cAnArY":               "/config/test", // of the copy
		"title=New&client-secret=cAnArY&map=dev=":      "identity/group/id/2",
		"title=New&client-secret=cAnArY&map=new=admin": "identity/group-alias",
		"title=New&issuer=nowhere":                     "",
		"title=New&client-id=":                         "",
		"title=New&map=dev=unknown":                    "",
		"title=New&path=other":                         "",
	} {
		s, want := storeOf(t, withSSO), storeOf(t, withSSO)
		s.fails = func(path string) bool { return failing != "" && strings.HasSuffix(path, failing) }
		err := editSSO(t, s, query, true)
		delete(s.records, "identity/role/admin") // the request that creates a role's policy
		if errors.Is(err, errFailed) != (failing != "") || err == nil || fmt.Sprint(s.records) != fmt.Sprint(want.records) {
			t.Errorf("%s: got %v after %q", query, err, s.log)
		}
	}
}

func TestAChangeThatCannotBeTestedIsNotWritten(t *testing.T) {
	s := storeOf(t, `{"sys/auth": {"ldap/": {"type": "ldap"}}, "sys/auth/ldap/tune": {}, "auth/ldap/config": {"userdn": "ou=old"}}`)
	if _, err := ldap.Edit(Cluster{Client: s}, "ldap", url.Values{"user-dn": {"ou=new"}}, true); !errors.As(err, new(*FieldError)) || s.log != nil {
		t.Errorf("got %v after %q", err, s.log)
	}
}

func TestAFormChangesOnlyWhatItsUserChanged(t *testing.T) {
	s, err := sso.Settings(storeOf(t, withSSO), "oidc")
	if err != nil {
		t.Fatal(err)
	}
	shown := maps.Clone(s.Values)
	shown.Set("title", "Before another user's change")
	form := maps.Clone(shown)
	form["map"] = []string{"dev=shop/viewer"}
	changed := s.Changed(form, shown)
	if next := s.With(changed); s.Conflict(changed, shown) != nil || next.Get("title") != "Okta" || !slices.Equal(next["map"], form["map"]) {
		t.Errorf("got %v", next)
	}
	form.Set("title", "Mine")
	if err := s.Conflict(s.Changed(form, shown), shown); !errors.Is(err, ErrRejected) {
		t.Errorf("got %v, want a conflict", err)
	}
	if _, err := sso.Settings(storeOf(t, withSSO), "../other"); !errors.Is(err, ErrUnknownName) {
		t.Errorf("got %v", err)
	}
}

func TestNeedsFollowInheritanceAndReferences(t *testing.T) {
	s := storeOf(t, `{"sys/projects": {"projects": [{"name": "shop", "mount": "secret/"}, {"name": "infra", "mount": "kv/"}]},
		"sys/environments/shop": {"environments": [{"name": "base"}, {"name": "closed", "closed": true},
			{"name": "broken", "variables": [{"name": "A", "problem": {"message": "it dangles"}}]},
			{"name": "wide", "variables": [{"secret": "secret/shop/wide/v", "references": ["a/+/b#c"]}]},
			{"name": "qa", "inherits": "shop/base", "variables": [
				{"secret": "secret/shop/qa/v", "references": ["shop/base/v#a", "/kv/data/infra/prod/db#url"]}]}]},
		"sys/environments/infra": {"environments": [{"name": "prod", "variables": [
			{"secret": "kv/infra/prod/db", "field": "url", "references": ["root/db#password"]},
			{"secret": "kv/infra/prod/db", "field": "other", "references": ["root/unrelated#key"]}]}]}}`)
	if n, err := needsOf(s, "shop/qa"); err != nil || fmt.Sprint(n.chain, n.secrets, len(n.variables)) != "[shop/qa shop/base] [kv/data/infra/prod/db kv/data/root/db] 1" {
		t.Errorf("got %v, %v", n, err)
	}
	for name, want := range map[string]string{"shop/closed": "may not read", "shop/broken": "it dangles", "shop/wide": "would be a pattern"} {
		if _, err := needsOf(s, name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}
