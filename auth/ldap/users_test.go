package ldap_test

import (
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

func TestUsersAreNamedAsTheyLogIn(t *testing.T) {
	o := open(t, fields{"userattr": "mail", "userfilter": "(&(objectClass=person)(uid={{.Username}}))"})
	alias := o.alice().Alias
	if alias == "alice" {
		t.Fatal("the entry's mail must differ from its uid")
	}
	a := o.must(write("users/"+alias, fields{"policies": "by-alias"}), write("users/alice", fields{"policies": "by-login"}))
	if l := o.alice(); !slices.Contains(l.Token.Policies, "by-login") || slices.Contains(l.Token.Policies, "by-alias") || l.Alias != alias || len(a.Warnings) > 0 {
		t.Errorf("got %+v, and the warnings %q", l, a.Warnings)
	}
}

func TestALockedUserIsListedByName(t *testing.T) {
	o := open(t)
	for n := 1; n <= 5; n++ {
		o.refuses(login("alice", "wrong"), auth.Invalid)
		names, err := o.backend.Manifest(nil).Login.Locked(&engine.Call{Tx: o.Store.Begin(enginetest.Mount)})
		if err != nil || slices.Equal(names, []string{"alice"}) != (n == 5) || len(names) > n/5 {
			t.Fatalf("after %d failures: got %q, %v", n, names, err)
		}
	}
}
