package guides

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/steps"
)

// A projectStore is a store with the variable DB in shop/production. Each change of that gets the same result.
type projectStore struct {
	*store
	result  environments.Result
	changes []string // those that were no dry run
}

func withVariable(t *testing.T, stored, resolved string) *projectStore {
	return &projectStore{store: storeOf(t, fmt.Sprintf(`{"sys/mounts": {},
		"sys/projects": {"projects": [{"name": "shop", "mount": "secret/", "environments": ["production"]}]},
		"sys/environments/shop": {"environments": [{"variables": [{"name": "DB", "stored": {"text": %q}, "value": {"text": %q}}]}]}}`, stored, resolved))}
}

func (s *projectStore) Using(steps.Options) steps.Client { return s }

func (s *projectStore) Write(path string, body object, out any) error {
	if path != "sys/environments/shop" || s.fails(path) {
		return s.store.Write(path, body, out)
	}
	for _, e := range body["edits"].([]environments.Edit) {
		if body["dry_run"] == false {
			s.changes = append(s.changes, e.Name+"="+e.Value.Text)
		}
	}
	return convert(s.result, out)
}

// setUp runs the guide, and returns all that it says.
func (s *projectStore) setUp(t *testing.T, query string) string {
	t.Helper()
	input, err := url.ParseQuery(query + "&host=db&database=shop&username=conclave&password=p&roles=static&static-user=shop&second-user=shop_b" +
		"&current=variable&environment=shop/production&variable=DB")
	if err != nil {
		t.Fatal(err)
	}
	result, err := database.Run(Cluster{Client: s}, input, true)
	said := fmt.Sprint(result, err)
	if strings.Contains(said, "cAnArY") {
		t.Errorf("%s: the secret is in %s", query, said)
	}
	return said
}

const (
	staticRolePath = "database/static-roles/shop-app"
	referredUser   = "{{conclave:database/static-creds/shop-app#username}}"
	referredSecret = "{{conclave:database/static-creds/shop-app#password}}"
	databaseURL    = "postgres://shop:cAnArY@db/shop"
)

func TestAGuidedStaticRoleTakesOverAVariableAndWaitsForConsumers(t *testing.T) {
	for _, c := range []struct{ stored, resolved, query, changes, wait string }{
		{"postgres://shop:cAnArY@{{conclave:HOST}}/shop?a=b@c", databaseURL, "",
			"DB=postgres://" + referredUser + ":" + referredSecret + "@{{conclave:HOST}}/shop?a=b@c", "168h0m0s"},
		{"postgres://shop:cAnArY@{{conclave:shop/db#host}}", databaseURL, "",
			"DB=postgres://" + referredUser + ":" + referredSecret + "@{{conclave:shop/db#host}}", "168h0m0s"},
		{"cAnArY", "cAnArY", "user-variable=WHO&period=24h", "DB=" + referredSecret + " WHO=" + referredUser, "11h29m55s"},
	} {
		s := withVariable(t, c.stored, c.resolved)
		said := s.setUp(t, c.query)
		if got := strings.Join(s.changes, " "); got != c.changes {
			t.Errorf("%s: got %s, want %s; it says %s", c.stored, got, c.changes, said)
		}
		role := s.records[staticRolePath]
		if role["wait_for_readers"] != c.wait || role["second_username"] != "shop_b" || role["password"] != "cAnArY" || role["skip_import_rotation"] != true {
			t.Errorf("%s: the role is %v", c.stored, role)
		}
	}
}

func TestAGuidedStaticRoleRejectsWhatWouldBreakTheApplication(t *testing.T) {
	for _, c := range []struct{ stored, resolved, query, want string }{
		{"cAnArY", "cAnArY", "", "the user name changes"},
		{"cAnArY", "cAnArY", "user-variable=DB", "the user name changes"},
		{"", "", "", "has no variable DB"},
		{databaseURL, databaseURL, "static-user=other", "has another user"},
		{databaseURL, databaseURL, "second-user=shop", "must all differ"},
		{databaseURL, databaseURL, "second-user=conclave", "must all differ"},
		{"postgres://shop:cAnArY%40@db", "postgres://shop:cAnArY%40@db", "", "URL-encoded"},
		{"postgres://shop:{{conclave:PASSWORD}}@db", databaseURL, "", "from a reference"},
	} {
		s := withVariable(t, c.stored, c.resolved)
		if said := s.setUp(t, c.query); !strings.Contains(said, c.want) || s.log != nil {
			t.Errorf("%s %s: it says %s, and has written %v", c.stored, c.query, said, s.log)
		}
	}
}

func TestAVariableStaysIfItsChangeWouldLockOutAMachine(t *testing.T) {
	s := withVariable(t, databaseURL+"?key=cAnArY", databaseURL)
	s.result.Effects = []environments.Effect{{LockedOut: []string{"web"}}}
	said := s.setUp(t, "")
	if s.changes != nil || !strings.Contains(said, "give them the policy database-shop-app") || !strings.Contains(said, referredSecret) {
		t.Errorf("it has changed %v, and says %s", s.changes, said)
	}
}

func TestAFailedSetUpLeavesNoStaticRole(t *testing.T) {
	for _, failing := range []string{"config/application", "sys/environments/shop"} {
		s := withVariable(t, databaseURL, databaseURL)
		s.fails = func(path string) bool { return strings.HasSuffix(path, failing) }
		said := s.setUp(t, "")
		if !strings.Contains(said, errFailed.Error()) || s.records[staticRolePath] != nil || s.records["database/config/shop"] != nil {
			t.Errorf("%s fails: it says %s, and has left %v", failing, said, s.records)
		}
	}
}
