package server

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/client/clienttest"
)

// The in-memory server of the SDK responds like a real node.
func TestContractOfTheInMemoryServer(t *testing.T) {
	f, real := typedCluster(t)
	f.write("sys/projects/shop", fields{"environments": "development"})
	want := contract(t, real)
	if d := cmp.Diff(want, contract(t, clienttest.New(t).Client)); d != "" {
		t.Error(d)
	}
	for _, outcome := range []string{"cas_mismatch", "version_deleted", "not_found", "invalid", "idempotency_mismatch", "handle"} {
		if !strings.Contains(strings.Join(want, " "), outcome) {
			t.Errorf("no call has had the outcome %s", outcome)
		}
	}
}

// contract makes seeded calls, and returns their results without times and indexes.
func contract(t *testing.T, c *client.Client) (results []string) {
	ctx, random := t.Context(), rand.New(rand.NewPCG(1, 1))
	note := func(err error, result ...any) {
		if e := client.AsError(err); e != nil {
			result = append(result, e.Reason, e.Outcome, e.CurrentVersion)
		}
		results = append(results, fmt.Sprintln(result...))
	}
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	root, err := c.Secrets.List(ctx, "", client.ListOptions{})
	note(err, root.Names)
	_, err = c.Secrets.Put(ctx, "empty", nil, client.PutOptions{})
	note(err)
	for range 600 {
		path, number := pick("app/a", "app/a", "app/a", "app/a/b", "app/a-b", "apple", "app//x"), random.Uint64N(4)
		value := []client.Value{client.Text(""), client.Text("ü"), client.Binary([]byte{0xff}), client.JSON([]byte("[1]"))}[number]
		switch call := pick("put", "put", "cas", "get", "get", "delete", "delete one", "list", "set", "unset"); call {
		case "put", "cas":
			o := map[string]client.PutOptions{"cas": {CAS: &number}, "put": {WriteOptions: client.WriteOptions{IdempotencyKey: pick("", "", "", "key")}}}[call]
			written, err := c.Secrets.Put(ctx, path, client.Data{"v": value}, o)
			note(err, call, path, written.Version.Number)
		case "get":
			s, err := c.Secrets.Get(ctx, path, client.GetOptions{Version: number})
			note(err, call, path, number, s.Path, s.Version.Number, s.Data["v"].Kind(), s.Data["v"].Reveal())
		case "delete", "delete one":
			_, err := c.Secrets.Delete(ctx, path, map[string][]uint64{"delete one": {number + 1, number + 3}}[call], client.WriteOptions{})
			note(err, call, path, number)
		case "list":
			page, err := c.Secrets.List(ctx, pick("app", "app/", "app/a", "none"), client.ListOptions{After: pick("", "a"), Limit: int(number)})
			note(err, call, page.Names, page.More)
		default:
			name := pick("A", "b_1", "no name")
			_, err := c.Environments.Change(ctx, "shop", "development",
				map[string]client.VariableChange{"set": {Set: client.Data{name: value}}, "unset": {Set: client.Data{"C": value}, Unset: []string{name}}}[call])
			note(err, call, name)
			if err == nil {
				all, err := c.Environments.Get(ctx, "shop", pick("development", "development", "none"), client.Consistency{})
				note(err, len(all), all[name].Kind(), all[name].Reveal())
			}
		}
	}
	put := func() { got(c.Secrets.Put(ctx, "app/new", client.Data{"v": client.Text("x")}, client.PutOptions{}))(t) }
	remove := func() { got(c.Secrets.Delete(ctx, "app/new", nil, client.WriteOptions{}))(t) }
	secret, stop := iter.Pull2(c.Secrets.Watch(ctx, "app/new", client.WatchOptions{}))
	defer stop()
	prefix, stop := iter.Pull2(c.Secrets.WatchPrefix(ctx, "app"))
	defer stop()
	for _, step := range []func(){func() {}, put, put, remove, put} {
		step()
		one, err, _ := secret()
		note(err, "watch", one.Version.Number, one.Gone)
		all, err, _ := prefix()
		note(err, "prefix", all.Secrets)
	}
	h := got(c.Secrets.Open(ctx, "app/new"))(t)
	for _, step := range []func(){put, remove, put} {
		changed := h.Changed()
		step()
		<-changed
		note(h.Err(), "handle", h.Value().Version.Number)
	}
	variables := got(c.Environments.Open(ctx, "shop", "development"))(t)
	changed := variables.Changed()
	got(c.Environments.Change(ctx, "shop", "development", client.VariableChange{Set: client.Data{"NEW": client.Text("x")}}))(t)
	<-changed
	note(variables.Err(), "handle", variables.Value()["NEW"].Reveal())
	return results
}
