package process_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testprovider"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/seal/auto/autotest"
)

// twoSites is a cluster with auto-unseal that manages users in PostgreSQL, rotates a key at a provider, and syncs secrets to it.
type twoSites struct {
	*page
	c        *testprocess.Cluster
	main, dr []*testprocess.Node
	links    map[*testprocess.Node][]*testprocess.Tap // what other nodes send to a node passes through them
	db       *testpostgres.Server
	provider *testprovider.Service
}

// shortPeriod is the shortest rotation period that a grace period allows. Only the old site has it.
const shortPeriod, shortTTL = 11 * time.Second, 4 * time.Second

// The commands of docs/operations/standby-site.md do what the page says. PostgreSQL and the provider show which site changes them.
func TestStandbySitePage(t *testing.T) {
	t.Parallel()
	s := startTwoSites(t)
	setUp := s.commands("Set it up") // testprocess starts the nodes
	if listed := s.run(setUp[0], setUp[2])[1]; !strings.Contains(listed, "standby") || !strings.Contains(listed, "never") {
		t.Errorf("the sites are\n%s", listed)
	}
	s.follow("Run a drill")
	if listed := s.run(setUp[2])[0]; strings.Contains(listed, "never") {
		t.Errorf("after the drill, the sites are\n%s", listed)
	}
	s.isolatedSiteReturns() // taps can separate only two nodes in both directions
	for range 2 {
		s.join(&s.main, "main")
		s.join(&s.dr, "dr")
	}
	s.switchSites()
	s.killedSiteReturns()
}

func startTwoSites(t *testing.T) *twoSites {
	s := &twoSites{page: openPage(t, "operations/standby-site.md"), links: map[*testprocess.Node][]*testprocess.Tap{},
		db: testpostgres.Own(t), provider: testprovider.New(t, time.Now)}
	s.Page = s.Then("docs/operations/site-failover.md")
	s.c = startCluster(t, testprocess.Options{Nodes: 1, Production: true, Args: []string{"--unseal-key-file", autotest.KeyFile(t)},
		NodeArgs: s.advertise})
	s.main = slices.Clone(s.c.Nodes)
	s.at(s.main[0], s.c.RootToken)
	s.file("shares", sharesFile(s.c))
	s.db.Exec(t, `CREATE ROLE worker LOGIN`)
	s.write(s.main, "sys/mounts/database", `{"type": "database"}`)
	s.write(s.main, "database/config/it", `{"plugin_name": "postgresql-database-plugin", "connection_url": %q, "username": %q, "password": %q,
		"tls_ca": %q, "allowed_roles": "*"}`, s.db.URL("postgres"), testpostgres.Superuser, s.db.Password, s.db.Authority)
	for name, ttl := range map[string]time.Duration{"long": time.Hour, "short": shortTTL} {
		s.write(s.main, "database/roles/"+name, `{"db_name": "it", "default_ttl": %q,
			"creation_statements": "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'"}`, ttl)
	}
	s.write(s.main, "database/static-roles/worker", `{"db_name": "it", "username": "worker", "rotation_period": "24h"}`)
	s.write(s.main, "sys/connections/provider", "%s", s.provider.Connection("webhook"))
	s.write(s.main, "secret/data/api", `{"data": {"key": %q}}`, s.provider.NewKey().Secret)
	s.write(s.main, "secret/rotators/api", `{"connection": "provider", "rotation_period": "24h", "grace_period": "1s", "wait_for_readers": 0}`)
	s.write(s.main, "sys/projects/app", `{"environments": ["production"]}`)
	s.write(s.main, "sys/syncs/app", `{"source": "secret/app/", "connection": "provider", "owner": "project:app"}`)
	s.deliver(s.main, "a", "first")
	s.join(&s.dr, "dr")
	return s
}

func (s *twoSites) advertise(n *testprocess.Node) []string {
	for _, address := range []string{n.Peer, n.Gossip}[len(s.links[n]):] {
		tap, err := testprocess.Record(address, filepath.Join(s.dir, portOf(address)+".traffic"))
		if err != nil {
			s.t.Fatal(err)
		}
		s.t.Cleanup(func() { autotest.Must(s.t, tap.Close()) })
		s.links[n] = append(s.links[n], tap)
	}
	return []string{"--peer-advertise", s.links[n][0].Address, "--gossip-advertise", s.links[n][1].Address}
}

func (s *twoSites) join(site *[]*testprocess.Node, name string) {
	n, err := s.c.AddNode()
	autotest.Must(s.t, err)
	n.Args = []string{"--site", name}
	autotest.Must(s.t, s.c.Join(testwait.Context(s.t), n))
	*site = append(*site, n)
	for placeholder, nodes := range map[string][]*testprocess.Node{"MAIN": s.main, "DR": s.dr} {
		s.names[placeholder] = strings.Join((&testprocess.Cluster{Nodes: nodes}).Addresses(), ",")
	}
}

func (s *twoSites) cut(cut bool, nodes ...*testprocess.Node) {
	for _, n := range nodes {
		for _, tap := range s.links[n] {
			tap.Cut(cut)
		}
	}
}

func (s *twoSites) write(site []*testprocess.Node, path, format string, args ...any) {
	s.t.Helper()
	var fields map[string]any
	autotest.Must(s.t, json.Unmarshal(fmt.Appendf(nil, format, args...), &fields))
	if _, err := clientOf(s.t, s.c, site...).Paths.Write(testwait.Context(s.t), path, fields, client.PathOptions{}); err != nil {
		s.t.Fatalf("%s: %v", path, err)
	}
}

// credential reads a database user, and returns it with its lease.
func (s *twoSites) credential(site []*testprocess.Node, path string) (user staticCredential, lease string) {
	s.t.Helper()
	answer, err := clientOf(s.t, s.c, site...).Paths.Read(testwait.Context(s.t), "database/"+path, client.PathOptions{})
	autotest.Must(s.t, err)
	autotest.Must(s.t, answer.Decode(&user))
	return user, answer.LeaseID
}

func (s *twoSites) await(what string, holds func() bool) {
	s.t.Helper()
	testwait.For(s.t, what, func(context.Context) error {
		if !holds() {
			return errors.New(s.outside())
		}
		return nil
	})
}

func (s *twoSites) hasCopy(name, value string) bool {
	return strings.Contains(s.provider.Values(), fmt.Sprintf(`%s={"v":%q}`, name, value))
}

func (s *twoSites) deliver(site []*testprocess.Node, name, value string) {
	s.t.Helper()
	s.write(site, "secret/data/app/"+name, `{"data": {"v": %q}}`, value)
	s.await("the delivery of "+value, func() bool { return s.hasCopy(name, value) })
}

func (s *twoSites) exists(user staticCredential) bool { return len(s.db.Users(s.t, user.Username)) > 0 }

// outside describes the state of the external systems.
func (s *twoSites) outside() string {
	var roles string
	session := s.db.Session(s.t, testpostgres.Superuser, s.db.Password)
	err := session.QueryRow(s.t.Context(), `SELECT string_agg(rolname || ':' || md5(rolpassword), ' ' ORDER BY rolname) FROM pg_authid`).Scan(&roles)
	autotest.Must(s.t, errors.Join(err, session.Close(s.t.Context())))
	return fmt.Sprintf("users %s; keys %v; %d writes of %s", roles, s.provider.KeyIDs(), s.provider.Writes.Load(), s.provider.Values())
}

// wantUnchanged compares the external systems with an earlier state, once more than d has passed in dr.
func (s *twoSites) wantUnchanged(when, before string, d time.Duration) {
	s.t.Helper()
	cl := clientOf(s.t, s.c, s.dr...)
	timer, err := cl.Leases.Grant(testwait.Context(s.t), client.LeaseRequest{Prefix: "timer", TTL: d + time.Second})
	autotest.Must(s.t, err)
	s.await("the lease expires", func() bool {
		_, err := cl.Leases.Lookup(testwait.Context(s.t), timer.ID, client.Consistency{})
		return errors.Is(err, client.ErrNotFound)
	})
	if after := s.outside(); after != before {
		s.t.Fatalf("%s, the external systems have changed from\n%s\nto\n%s", when, before, after)
	}
}

// awaitSites returns when every node has the same data, and main has all votes.
func (s *twoSites) awaitSites() {
	s.t.Helper()
	s.write(s.main, "secret/data/marker", `{"data": {"v": "1"}}`)
	for _, n := range s.c.Nodes {
		autotest.Must(s.t, n.AwaitRead(testwait.Context(s.t), "marker"))
	}
	s.await("main has all votes", func() bool {
		status, err := statusOf(testwait.Context(s.t), s.c, s.main[0])
		return err == nil && status.Sites[0].Voters == 0 && status.Sites[1].Voters == len(s.main)
	})
}

// loseWrites has main change each external system while dr gets nothing, and leaves it with work that is due every few seconds.
func (s *twoSites) loseWrites() {
	s.credential(s.main, "creds/long")
	s.deliver(s.main, "a", "lost")
	s.write(s.main, "database/rotate-role/worker", `{}`)
	s.write(s.main, "secret/rotate/api", `{"now": true}`)
	s.write(s.main, "database/static-roles/worker", `{"rotation_period": %q}`, shortPeriod)
	s.write(s.main, "secret/rotators/api", `{"rotation_period": %q}`, shortPeriod)
	s.credential(s.main, "creds/short")
}

// promote follows the page up to the adoption, and returns the remaining commands.
func (s *twoSites) promote() []string {
	commands := s.commands("The active site is lost")
	s.await("dr misses the active site", func() bool {
		return shellOf(s.t, s.dr[0], client.Token{}).run("operator", "site", "promote", "dr", "--dry-run", "--address", s.names["DR"]).code == 0
	})
	if printed := s.run(commands[:2]...); !strings.Contains(printed[1], "last replicated") {
		s.t.Errorf("the promotion says %q", printed)
	}
	return commands[2:]
}

// adopt expects an alert for each change of loseWrites, and no older value at the destination.
func (s *twoSites) adopt(commands []string) {
	if said := s.run(commands[0])[0]; !strings.Contains(said, "conclave alert list --kind adoption") {
		s.t.Errorf("the adoption says %q", said)
	}
	testwait.For(s.t, "the alerts of the adoption", func(context.Context) error {
		listed := s.run(commands[1])[0]
		for _, about := range []string{"database/reconcile/it", "database/static-creds/worker", "secret/api", "sync app"} {
			if !strings.Contains(listed, about) {
				return fmt.Errorf("none is about %s:\n%s", about, listed)
			}
		}
		return nil
	})
	if !s.hasCopy("a", "lost") {
		s.t.Fatalf("the newer copy was overwritten: %s", s.outside())
	}
}

// repair runs the next command of each alert, and then expects credentials that work.
func (s *twoSites) repair() {
	var found struct{ Alerts []alerts.Alert }
	answer, err := clientOf(s.t, s.c, s.dr...).Paths.Read(testwait.Context(s.t), "sys/alerts/search",
		client.PathOptions{Parameters: map[string][]string{"kind": {"adoption"}}})
	autotest.Must(s.t, err)
	autotest.Must(s.t, answer.Decode(&found))
	for _, a := range found.Alerts {
		next := strings.NewReplacer("--now", "--now --yes", "reconcile it", "reconcile it --remove --yes").Replace(a.Next) + " --address DR"
		if strings.Contains(next, "sync status") { // it fails for a blocked sync
			next += " | grep 'older than its copy'"
		}
		s.run(next, fmt.Sprintf("conclave alert ack %d --address DR", a.ID))
	}
	s.deliver(s.dr, "a", "repaired")
	worker, _ := s.credential(s.dr, "static-creds/worker")
	key, err := clientOf(s.t, s.c, s.dr...).Secrets.Get(testwait.Context(s.t), "api", client.GetOptions{})
	autotest.Must(s.t, errors.Join(err, s.db.Login(testwait.Context(s.t), worker.Username, worker.Password)))
	if !s.provider.Accepts(string(key.Data["key"].Reveal())) || len(s.db.Users(s.t, "v-%")) > 0 {
		s.t.Errorf("the key is invalid, or users are left: %s", s.outside())
	}
}

func (s *twoSites) awaitFenced(epoch uint64) {
	for _, n := range s.main {
		s.await(n.Name+" enters the new epoch", func() bool {
			status, err := statusOf(testwait.Context(s.t), s.c, n)
			return err == nil && status.Epoch == epoch
		})
	}
}

// The old site keeps its quorum, and rotates until the link returns.
func (s *twoSites) isolatedSiteReturns() {
	s.write(s.main, "auth/token/create", `{"id": %q}`, revokedToken)
	s.awaitSites()
	s.cut(true, s.c.Nodes...)
	s.loseWrites()
	s.write(s.main, "auth/token/revoke", `{"token": %q}`, revokedToken)
	s.write(s.main, "secret/data/unreplicated", `{"data": {"v": "only in main"}}`)
	s.adopt(s.promote())
	keys := s.provider.KeyIDs()
	s.await("the isolated site rotates", func() bool { return !slices.Equal(s.provider.KeyIDs(), keys) })
	s.credential(s.main, "creds/short")
	s.cut(false, s.c.Nodes...)
	s.awaitFenced(1)
	s.wantUnchanged("after contact", s.outside(), shortPeriod)
	s.repair()
	s.recoverLostWrites()
	s.follow("Fail back")
}

const revokedToken = "a-token-that-only-the-old-site-revokes"

func (s *twoSites) recoverLostWrites() {
	var saved []string
	s.await("the old site saves its data", func() bool {
		saved, _ = filepath.Glob(filepath.Join(s.main[0].DataDir, "fenced-*.snap")) // the pattern is valid
		return len(saved) > 0
	})
	autotest.Must(s.t, os.Symlink(saved[0], filepath.Join(s.dir, "fenced.snap")))
	for i, command := range s.commands("Recover lost writes") {
		listed := s.run(command)[0]
		if works := shellOf(s.t, s.dr[0], client.NewToken(revokedToken)).run("kv", "get", "marker").code == 0; works != (i == 0) {
			s.t.Errorf("the revoked token works: %v, after %s:\n%s", works, command, listed)
		}
	}
	got, err := clientOf(s.t, s.c, s.dr...).Secrets.Get(testwait.Context(s.t), "unreplicated", client.GetOptions{})
	if err != nil || string(got.Data["v"].Reveal()) != "only in main" || !s.hasCopy("a", "repaired") {
		s.t.Errorf("the lost secret is missing (%v), or a newer one was replaced: %s", err, s.outside())
	}
}

// Work that is pending at a switch is done once, by whichever site leads.
func (s *twoSites) switchSites() {
	s.awaitSites()
	commands := s.commands("Switch sites")
	s.run(commands[0])
	for i, command := range commands[1:] {
		writes, value := s.provider.Writes.Load(), fmt.Sprint("switch ", i)
		user, _ := s.credential(s.main, "creds/short")
		keys := s.provider.KeyIDs()
		s.write(s.main, "secret/rotate/api", `{}`) // the previous key is deleted a second later
		s.write(s.main, "secret/data/app/a", `{"data": {"v": %q}}`, value)
		s.run(command)
		s.await("the pending work", func() bool { return !s.exists(user) && s.hasCopy("a", value) && len(s.provider.KeyIDs()) == len(keys) })
		if s.provider.Writes.Load() != writes+1 || slices.Equal(s.provider.KeyIDs(), keys) {
			s.t.Errorf("before %q there were %d writes and the keys %v, and now: %s", command, writes, keys, s.outside())
		}
	}
}

// The old site restarts with overdue work, and unseals itself.
func (s *twoSites) killedSiteReturns() {
	user, lease := s.credential(s.main, "creds/long")
	s.awaitSites()
	s.cut(true, s.dr...)
	s.loseWrites()
	for _, n := range s.main {
		autotest.Must(s.t, n.Kill())
	}
	s.cut(false, s.dr...)
	commands, before := s.promote(), s.outside()
	s.write(s.dr, "sys/leases/revoke", `{"lease_id": %q, "sync": false}`, lease)
	s.write(s.dr, "secret/data/app/b", `{"data": {"v": "waiting"}}`)
	s.wantUnchanged("before the adoption", before, shortTTL)
	s.adopt(commands)
	s.await("the work that has waited", func() bool { return !s.exists(user) && s.hasCopy("b", "waiting") })

	before = s.outside()
	for _, n := range s.main {
		autotest.Must(s.t, n.Start())
	}
	s.awaitFenced(2)
	s.wantUnchanged("after the old site's restart", before, shortPeriod)
	s.repair()
	s.follow("Fail back")
	s.deliver(s.main, "a", "last")
}

// PostgreSQL shows that the warning is true for as long as the commands print it.
func TestCommandsReportASealedActiveSite(t *testing.T) {
	t.Parallel()
	s := startTwoSites(t)
	user, lease := s.credential(s.main, "creds/long")
	s.awaitSites()
	shell := shellOf(t, s.dr[0], s.c.RootToken)
	warns := func(command string) bool {
		return strings.Contains(shell.run(strings.Fields(command)...).err, "The active site main is sealed")
	}
	expect := func(want bool, commands ...string) {
		s.await("the standby knows the active site's seal", func() bool { return warns("operator site list") == want })
		for _, command := range append(commands, "sync list", "sync status app", "rotation status", "dashboard") {
			if warns(command) != want {
				t.Errorf("conclave %s warns: %v", command, !want)
			}
		}
	}
	autotest.Must(t, clientOf(t, s.c, s.main...).Operator.Seal(testwait.Context(t)))
	expect(true, "lease revoke "+lease)
	if got := shell.run("incident", "open", "--secret", "database/creds/long", "--wait", "1s", "--yes"); got.code != 7 || !strings.Contains(got.err, "is sealed") {
		t.Errorf("the incident ends with %+v", got)
	}
	expect(true, "incident read 1")
	if !s.exists(user) {
		t.Error("a job has run")
	}
	s.run("conclave operator unseal --all --address MAIN < shares")
	s.await("the revoked user is dropped", func() bool { return !s.exists(user) })
	expect(false)
}
