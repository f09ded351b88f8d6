package ldap_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/authtest"
	"github.com/conclave-secrets/conclave/auth/ldap"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testldap"
)

type fields = map[string]any

var write = authtest.WriteFields

func login(name, password string) authtest.Request {
	return write("login/"+name, fields{"password": password})
}

// office is a mount with a directory of its own.
type office struct {
	*testing.T
	*authtest.Mount
	server  *testldap.Server
	backend *ldap.Backend
}

// direct has users bind without a search.
var direct = fields{"binddn": "", "bindpass": ""}

func open(t *testing.T, changes ...fields) office { return openAt(t, testldap.Start(t), changes...) }

func openAt(t *testing.T, server *testldap.Server, changes ...fields) office {
	o := office{T: t, server: server, backend: ldap.New(time.Now)}
	o.Mount = authtest.NewMount(t, o.backend, nil)
	o.configure(changes...)
	o.must(write("groups/Developers", fields{"policies": "dev"}), write("groups/staff", fields{"policies": "staff"}))
	return o
}

func (o office) configure(changes ...fields) {
	o.Helper()
	config := o.server.Config()
	for _, c := range changes {
		maps.Copy(config, c)
	}
	o.must(write("config", config))
}

func (o office) must(requests ...authtest.Request) engine.Answer {
	o.Helper()
	return o.Must(o.T, authtest.Dice(1), requests...)
}

func (o office) alice() *engine.Login {
	o.Helper()
	return o.must(login("alice", testldap.Password)).Login
}

func (o office) refuses(r authtest.Request, kind auth.Kind) {
	o.Helper()
	var refusal *auth.CredentialError
	if a, err := o.Do(r, authtest.Dice(1)); !errors.As(err, &refusal) || refusal.Kind != kind {
		o.Errorf("%q: got %+v, %v; want a refusal as %v", r.Path, a.Login, err, kind)
	}
}

func (o office) unavailable(words string) {
	o.Helper()
	a, err := o.Do(login("alice", testldap.Password), authtest.Dice(1))
	if !errors.As(err, new(*auth.UnavailableError)) || !strings.Contains(err.Error(), words) {
		o.Errorf("got %+v, %v; want that the directory is unavailable: %s", a.Login, err, words)
	}
}

func TestContract(t *testing.T) {
	s := testldap.Start(t)
	config := s.Config()
	config["starttls"], config["certificate"] = false, "" // thousands of handshakes would only cost time
	authtest.Test(t, authtest.Spec{
		Backend: ldap.New(time.Now),
		Prepare: []authtest.Request{write("config", config), write("groups/developers", fields{"policies": "dev"}),
			write("users/alice", fields{"groups": "extra"})},
		Requests: []authtest.Request{write("config", config), authtest.Read("config"), authtest.List("groups"), authtest.Read("groups/developers"),
			write("groups/a b", fields{"policies": "x"}), authtest.Delete("groups/developers"), authtest.List("users"), authtest.Read("users/alice"),
			write("users/bob", fields{"policies": "x", "groups": "a,b"}), authtest.Delete("users/alice"), write("users/alice/unlock", nil),
			write("config/test", fields{"username": "alice"}), write("config/test", fields{"username": "nobody"})},
		Good:    login("alice", testldap.Password),
		Wrong:   []authtest.Request{login("alice", "a wrong password")},
		Unknown: []authtest.Request{login("nobody", "a wrong password")},
		Secrets: []string{testldap.Password, "a wrong password"},
	})
}

func TestGroupsGivePolicies(t *testing.T) {
	o := open(t)
	for _, c := range []struct {
		name             string
		config           fields
		groups, policies string
	}{
		{"by member and memberUid", nil, "developers unix", "dev"},
		{"without a search", direct, "developers unix", "dev"},
		{"one level up", fields{"nested_groups": 1}, "developers engineering unix", "dev"},
		{"through a cycle, and not into the groups of a user called like a group", fields{"nested_groups": 16},
			"developers engineering staff unix", "dev staff"},
		{"by memberOf", fields{"nested_groups": 0, "groupdn": testldap.People, "groupattr": "memberOf",
			"groupfilter": "(&(objectClass=*)(!(uid=*x*y))(uid:caseIgnoreMatch:={{ .Username }}))"}, "developers", "dev"},
	} {
		o.configure(c.config)
		if l := o.alice(); strings.Join(l.Groups, " ") != c.groups || strings.Join(l.Token.Policies, " ") != c.policies {
			t.Errorf("%s: got groups %q and policies %q, want %s and %s", c.name, l.Groups, l.Token.Policies, c.groups, c.policies)
		}
	}
	o.must(write("users/ALICE", fields{"groups": "Staff", "policies": "own"}))
	if l := o.alice(); !slices.Equal(l.Token.Policies, engine.Strings{"dev", "own", "staff"}) {
		t.Errorf("with a record of her own, alice has %q", l.Token.Policies)
	}
}

func TestManyGroupsCountAllOrNotAtAll(t *testing.T) {
	o := open(t, fields{"nested_groups": 1})
	add := func(from, to int) {
		var ldif strings.Builder
		for i := from; i < to; i++ {
			ldif.WriteString(testldap.Group(fmt.Sprint("g", i), "uid=alice,"+testldap.People))
		}
		o.server.Change(t, ldif.String())
	}
	add(0, 497)
	if len(o.alice().Groups) != 500 {
		t.Errorf("got %d groups, want 500", len(o.alice().Groups))
	}
	add(497, 500)
	o.configure(direct) // the server sends no more than 500 entries to a user
	o.unavailable("too many entries match")
	add(500, 998)
	o.configure()
	o.unavailable("too many entries match")
	o.configure(fields{"max_page_size": 100})
	o.unavailable("too many entries match")
}

func TestPagingBeyondTheServersSizeLimit(t *testing.T) {
	var ldif strings.Builder
	for i := range 33 {
		ldif.WriteString(testldap.Group(fmt.Sprint("g", i), "uid=alice,"+testldap.People))
	}
	for _, c := range []struct {
		limits   string
		pageSize int
		failure  string
	}{
		{"size=10 size.prtotal=unlimited", 0, ""},
		{"size=10 size.pr=4 size.prtotal=unlimited", 4, ""},
		{"size=10 size.pr=4 size.prtotal=unlimited", 0, "check max_page_size"},
		{"size=10 size.prtotal=20", 0, "too many entries match"},
		{"size=100 size.prtotal=disabled", 0, ""},
	} {
		t.Run(fmt.Sprint(c.limits, ",", c.pageSize), func(t *testing.T) {
			o := openAt(t, testldap.Start(t, "limits users "+c.limits), direct, fields{"max_page_size": c.pageSize})
			o.server.Change(t, ldif.String())
			if c.failure != "" {
				o.unavailable(c.failure)
			} else if groups := o.alice().Groups; len(groups) != 35 {
				t.Errorf("got %d groups, want 35", len(groups))
			}
		})
	}
}

// Vault's CVE-2025-6013 and CVE-2025-6004: another spelling of a name was another user, with a separate lockout count.
func TestSpellingsAreOnePerson(t *testing.T) {
	for name, config := range map[string]fields{"search": nil, "direct": direct, "username_as_alias": {"username_as_alias": true}} {
		t.Run(name, func(t *testing.T) {
			o := open(t, config)
			spellings := []string{"alice", "ALICE", " alice ", "ａｌｉｃｅ", "Alice\u00a0"}
			for _, typed := range spellings {
				if l := o.must(login(typed, testldap.Password)).Login; l.Alias != "alice" {
					t.Errorf("%q is known as %q", typed, l.Alias)
				}
			}
			o.refuses(login("ali\u00adce", testldap.Password), auth.Invalid)
			for _, typed := range spellings {
				o.refuses(login(typed, "wrong"), auth.Invalid)
			}
			o.refuses(login("alice", testldap.Password), auth.Locked)
			o.must(write("users/Alice/unlock", nil))
			o.alice()
		})
	}
}

func TestTwoNamesOfAnEntryAreOnePerson(t *testing.T) {
	o := open(t, fields{"userfilter": "(|({{.UserAttr}}={{.Username}})(mail={{.Username}}))"})
	if l := o.must(login("alice@example.com", testldap.Password)).Login; l.Alias != "alice" || !slices.Contains(l.Groups, "unix") {
		t.Errorf("by her address, alice is %+v", l)
	}
	for range 5 {
		o.refuses(login("alice@example.com", "wrong"), auth.Invalid)
	}
	o.refuses(login("alice", testldap.Password), auth.Locked)
	if kelvin := o.backend.Fold("\u212aim"); kelvin == o.backend.Fold("Kim") {
		t.Errorf("a name with the Kelvin sign becomes %q", kelvin)
	}
}

func TestSpecialCharactersMeanNothing(t *testing.T) {
	for _, config := range []fields{nil, direct} {
		o := open(t, config)
		for _, name := range []string{"*", "a*", "ali*e", "alice)(uid=*", "*)(|(uid=alice", `\61lice`, "alice,ou=people",
			"alice+sn=x", "alice\x00", "{{.UserAttr}}"} {
			o.refuses(login(name, testldap.Password), auth.Invalid)
		}
		if l := o.must(login(testldap.Odd, testldap.Password)).Login; l.Alias != testldap.Odd || !slices.Equal(l.Groups, []string{"odd"}) {
			t.Errorf("the user with the odd name is %+v", l)
		}
	}
}

// The server of these tests takes a bind without a password for an anonymous one, and reports success.
func TestEmptyPasswordsAreRefused(t *testing.T) {
	o := open(t, direct, fields{"deny_null_bind": false})
	for _, password := range []string{"", "\x00"} {
		if a, err := o.Do(login("alice", password), authtest.Dice(1)); !errors.As(err, new(*engine.InvalidError)) {
			t.Errorf("the password %q: got %+v, %v", password, a.Login, err)
		}
	}
	if o.server.Logged(t, `BIND dn="uid=alice`) {
		t.Error("the directory was asked")
	}
	o.alice()
	if !o.server.Logged(t, `BIND dn="uid=alice`) {
		t.Error("the log of the directory shows no binds")
	}
}

func TestRenewalAsksTheDirectory(t *testing.T) {
	o := open(t)
	l := o.alice()
	gone := func(when string) {
		t.Helper()
		if now, err := o.Standing(t, o.backend, l); !errors.As(err, new(*engine.InvalidError)) {
			t.Errorf("%s: a renewal finds %+v, %v", when, now, err)
		}
	}
	o.server.Change(t, "dn: cn=Developers,"+testldap.Groups+"\nchangetype: delete\n")
	if now, err := o.Standing(t, o.backend, l); err != nil || len(now.Token.Policies) != 0 || !slices.Equal(now.Groups, []string{"unix"}) {
		t.Errorf("without her group, a renewal finds %+v, %v", now, err)
	}
	o.configure(direct)
	gone("without an account to ask with")
	o.configure()
	alice := "dn: uid=alice," + testldap.People + "\nchangetype: "
	o.server.Change(t, alice+"modify\nadd: pwdAccountLockedTime\npwdAccountLockedTime: 000001010000Z\n")
	gone("disabled")
	o.server.Change(t, alice+"delete\n")
	gone("deleted")
	o.server.Change(t, testldap.Person("alice"))
	gone("a namesake")
	if err := o.server.Kill(); err != nil {
		t.Fatal(err)
	}
	if _, err := o.Standing(t, o.backend, l); !errors.As(err, new(*auth.UnavailableError)) {
		t.Errorf("while the directory is down, a renewal gets %v", err)
	}
}

func TestServersThatFail(t *testing.T) {
	o := open(t, fields{"starttls": false})
	// This server proves the password, and dies when it is asked for groups.
	dying := "ldap://" + o.server.Relay(t, "127.0.0.1", func(client io.Reader, _, server io.Writer) {
		for p := make([]byte, 4096); ; {
			n, err := client.Read(p)
			if err != nil || bytes.Contains(p[:n], []byte(testldap.Groups)) {
				return
			}
			if _, err := server.Write(p[:n]); err != nil {
				return
			}
		}
	})
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	o.configure(fields{"starttls": false, "url": dying})
	for range 6 { // these are no failures of the user
		o.unavailable("server 1: search in groupdn")
	}
	for _, first := range []string{dying, "ldap://" + silent.Addr().String()} {
		o.Mount = authtest.NewMount(t, ldap.New(time.Now), nil)
		o.configure(fields{"starttls": false, "url": first + ", " + o.server.URL(), "request_timeout": "2s"})
		if l := o.alice(); len(l.Groups) != 2 {
			t.Errorf("the second server gives the groups %q", l.Groups)
		}
	}
	o.configure(fields{"bindpass": "wrong"})
	o.unavailable("bind as binddn: it rejected the name or the password")
}

// A bind that waits for a push notification is not cut off by connection_timeout, and not repeated at the next server.
func TestSlowBind(t *testing.T) {
	o := open(t)
	var binds atomic.Int32
	slow := "ldap://" + o.server.Relay(t, "127.0.0.1", func(client io.Reader, _, server io.Writer) {
		for p := make([]byte, 4096); ; {
			n, err := client.Read(p)
			if bytes.Contains(p[:n], []byte(testldap.Password)) {
				binds.Add(1)
				<-time.After(2500 * time.Millisecond) // the user's delay, which exceeds the time to connect to any but the last server
			}
			if _, failed := server.Write(p[:n]); err != nil || failed != nil {
				return
			}
		}
	})
	o.configure(fields{"starttls": false, "url": slow + "," + slow, "connection_timeout": "2s"})
	if l := o.alice(); len(l.Groups) != 2 || binds.Load() != 1 {
		t.Errorf("got the groups %q after %d binds", l.Groups, binds.Load())
	}
}

func TestTLS(t *testing.T) {
	o := open(t)
	o.configure(fields{"certificate": testldap.Start(t).Authority, "binddn": "cn=searcher"})
	o.unavailable("StartTLS: its certificate does not match its host name, or is not signed by the CA")
	if o.server.Logged(t, `BIND dn="cn=searcher`) {
		t.Error("a password was sent to a server that is not trusted")
	}
	o.configure(fields{"url": o.server.SecureURL, "starttls": false})
	o.alice()
	if a := o.must(write("config", fields{"url": "ldap://directory.example", "bindpass": "x"})); len(a.Warnings) != 1 {
		t.Errorf("passwords in the clear bring the warnings %q", a.Warnings)
	}
}

func TestTheStoredPasswordGoesNowhereElse(t *testing.T) {
	o := open(t)
	for _, change := range []fields{{"url": "ldaps://other.example"}, {"starttls": false}, {"insecure_tls": true}, {"certificate": ""}} {
		if _, err := o.Do(write("config", change), authtest.Dice(1)); !errors.As(err, new(*engine.DeniedError)) {
			t.Errorf("%v: got %v", change, err)
		}
	}
	shown := o.must(write("config", fields{"token_ttl": "1h"}), authtest.Read("config"))
	if text := fmt.Sprint(authtest.Data(t, shown)); strings.Contains(text, o.server.Password) || !strings.Contains(text, testldap.Reader) {
		t.Errorf("a reader sees %s", text)
	}
}

func TestSettingsThatMakeNoSense(t *testing.T) {
	m := authtest.NewMount(t, ldap.New(time.Now), nil)
	m.Must(t, authtest.Dice(1), write("config", fields{"url": "ldaps://directory.example", "userdn": "dc=a"}))
	for _, change := range []fields{{"url": "https://a"}, {"url": ""}, {"url": "ldap://a:b@c"}, {"userdn": ""}, {"binddn": "cn=a"}, {"userattr": "a)("},
		{"userfilter": "(uid=alice)"}, {"userfilter": "(uid={{.Username}}"}, {"groupfilter": "(a={{.Other}})"},
		{"groupfilter": "(a={{if 1}})"}, {"nested_groups": 17},
		{"nested_groups": 1, "groupfilter": "(memberUid={{.Username}})"}, {"tls_max_version": "tls11"}, {"certificate": "x"}, {"client_tls_key": "x"},
		{"dereference_aliases": "x"}} {
		if _, err := m.Do(write("config", change), authtest.Dice(1)); !errors.As(err, new(*engine.InvalidError)) {
			t.Errorf("%v: got %v", change, err)
		}
	}
}

func TestNamesWithADomain(t *testing.T) {
	o := open(t, fields{"upndomain": "Example.com", "vault_names": false})
	o.server.Change(t, "dn: uid=alice,"+testldap.People+"\nchangetype: modify\nadd: objectClass\nobjectClass: extensibleObject\n-\n"+
		"add: userPrincipalName\nuserPrincipalName: Alice@example.com\n")
	o.must(write("users/alice", fields{"policies": "own"}))
	l := o.alice()
	if l.Alias != "alice@example.com" || !slices.Equal(l.Token.Policies, engine.Strings{"dev", "own"}) {
		t.Errorf("got %+v", l)
	}
	if now, err := o.Standing(t, o.backend, l); err != nil || !slices.Equal(now.Groups, l.Groups) {
		t.Errorf("a renewal finds %+v, %v", now, err)
	}
}
