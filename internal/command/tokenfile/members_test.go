package tokenfile

import (
	"os"
	"strings"
	"testing"
)

func emptyHome(t *testing.T) Env {
	dir := t.TempDir()
	return func(name string) (string, bool) {
		if name == "CONCLAVE_HOME" {
			return dir, true
		}
		return "", false
	}
}

func TestNodesFollowTheMembers(t *testing.T) {
	env := emptyHome(t)
	c := Cluster{Addresses: []string{"balancer:1", "a:1"}}
	for _, step := range []struct {
		event    string
		reported []Member
		want     string
	}{
		{"c is down at the login", []Member{{"a", "a:1"}, {"b", "b:1"}, {"c", ""}}, "balancer:1 a:1 b:1"},
		{"c is back, and b is down", []Member{{"a", "a:1"}, {"b", ""}, {"c", "c:1"}}, "balancer:1 a:1 b:1 c:1"},
		{"d replaces a", []Member{{"b", "b:1"}, {"c", "c:1"}, {"d", "d:1"}}, "balancer:1 b:1 c:1 d:1"},
		{"b moves, and c advertises loopback", []Member{{"b", "b:2"}, {"c", "127.0.0.1:1"}, {"d", "d:1"}}, "balancer:1 b:2 d:1"},
		{"e gets the address of a", []Member{{"e", "a:1"}}, "balancer:1 a:1"},
	} {
		if err := c.SaveMembers(env, step.reported); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(c.Nodes(env), " "); got != step.want {
			t.Errorf("%s: got %s, want %s", step.event, got, step.want)
		}
	}
}

func TestMembersBelongToOneLogin(t *testing.T) {
	env := emptyHome(t)
	c := Cluster{Addresses: []string{"a:1"}, CAFile: "one.pem"}
	if err := c.SaveMembers(env, []Member{{"b", "b:1"}}); err != nil {
		t.Fatal(err)
	}
	if got := (Cluster{Addresses: c.Addresses, CAFile: "another.pem"}).Nodes(env); len(got) != 1 {
		t.Errorf("a login with another CA has the nodes %q", got)
	}
	if err := os.WriteFile(c.memberFile(env), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := c.Nodes(env); len(got) != 1 {
		t.Errorf("with a damaged file, the nodes are %q", got)
	}
}
