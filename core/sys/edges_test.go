package sys_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// edge is a limit: the last request that fits it, and the first that does not.
type edge struct {
	limit         string
	fits, exceeds func() error
}

// texts returns a JSON list of n distinct strings.
func texts(n int) string {
	var all strings.Builder
	for i := range n {
		fmt.Fprintf(&all, `, "p%d"`, i)
	}
	return "[" + all.String()[2:] + "]"
}

// Each limit of the system backend accepts its boundary value, and rejects the next one without changing anything.
func TestEdges(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	o.PutPolicy("reader", `path "*" { capabilities = ["read", "update"] }`)
	o.Must(o.Root, write, "sys/auth/people", `{"type": "userpass"}`)
	o.Must(o.Root, write, "sys/mounts/first", `{"type": "kv"}`)
	batch := coretest.CallerOf(o.Must(o.Root, write, "auth/token/create", `{"type": "batch", "policies": ["reader"], "ttl": "1h"}`).Auth)
	service, auth := o.CreateToken(`{"policies": ["reader"], "ttl": "1h"}`)
	if _, err := o.GrantLease(&conclavev1.GrantLeaseRequest{Prefix: "jobs/a", Ttl: durationpb.New(time.Hour)}); err != nil {
		t.Fatal(err)
	}
	as := func(c core.Caller, verb engine.Verb, path, body string) func() error {
		return func() error { _, err := o.Send(c, verb, path, body); return err }
	}
	ask := func(verb engine.Verb, path, body string) func() error { return as(o.Root, verb, path, body) }
	bodies := func(limit string, verb engine.Verb, path, fits, exceeds string) edge {
		return edge{limit, ask(verb, path, fits), ask(verb, path, exceeds)}
	}
	paths := func(limit string, verb engine.Verb, body, fits, exceeds string) edge {
		return edge{limit, ask(verb, fits, body), ask(verb, exceeds, body)}
	}
	sends := func(r proto.Message) func() error {
		return func() error { _, err := core.Send[proto.Message](t.Context(), o.Pipeline, o.Root, r); return err }
	}
	long := func(n int) string { return strings.Repeat("x", n) }
	const create = "auth/token/create"
	const rule = `{"policy": "path \"a\" { capabilities = [\"read\"] }"}`
	for _, e := range []edge{
		{"the life of a join token", sends(&conclavev1.CreateJoinTokenRequest{Ttl: durationpb.New(30 * 24 * time.Hour)}),
			sends(&conclavev1.CreateJoinTokenRequest{Ttl: durationpb.New(30*24*time.Hour + 1)})},
		{"a join token that has ended before it begins", sends(&conclavev1.CreateJoinTokenRequest{Ttl: durationpb.New(1)}),
			sends(&conclavev1.CreateJoinTokenRequest{Ttl: durationpb.New(-1)})},
		{"a one-time password", sends(&conclavev1.BeginCeremonyRequest{Kind: conclavev1.CeremonyKind_CEREMONY_KIND_ROOT_TOKEN, Otp: long(tokens.Length)}),
			sends(&conclavev1.BeginCeremonyRequest{Kind: conclavev1.CeremonyKind_CEREMONY_KIND_REKEY + 100})},
		{"what a tree begins at", sends(&conclavev1.TreeLeasesRequest{Accessor: auth.Token.Accessor}),
			sends(&conclavev1.TreeLeasesRequest{Accessor: auth.Token.Accessor, Id: "jobs/a"})},
		{"the cursor of a count", sends(&conclavev1.RemainingLeasesRequest{Prefix: "jobs"}),
			sends(&conclavev1.RemainingLeasesRequest{Prefix: "jobs", Cursor: []byte("elsewhere")})},

		bodies("the TTLs of a mount", write, "sys/mounts/first/tune", `{"default_lease_ttl": "2h", "max_lease_ttl": "2h"}`,
			`{"default_lease_ttl": "2h1s", "max_lease_ttl": "2h"}`),
		bodies("the description of a mount", write, "sys/mounts/first/tune", fmt.Sprintf(`{"description": %q}`, long(4096)),
			fmt.Sprintf(`{"description": %q}`, long(4097))),
		bodies("the options of a mount, together", write, "sys/mounts/first/tune", fmt.Sprintf(`{"options": {"a": %q}}`, long(3000)),
			fmt.Sprintf(`{"options": {"b": %q}}`, long(3000))),
		bodies("who sees a mount", write, "sys/mounts/first/tune", `{"listing_visibility": "unauth"}`, `{"listing_visibility": "everybody"}`),
		bodies("the type of a login's tokens", write, "sys/auth/people/tune", `{"token_type": "default-batch"}`, `{"token_type": "paper"}`),
		bodies("the version of a kv mount", write, "sys/mounts/first/tune", `{"options": {"version": "2"}}`, `{"options": {"version": "1"}}`),
		paths("the path of a mount", write, `{"type": "kv"}`, "sys/mounts/"+long(256), "sys/mounts/"+long(257)),
		paths("a pattern as the path of a mount", write, `{"type": "kv"}`, "sys/mounts/a+b", "sys/mounts/a/+"),
		paths("mounts that stay", engine.VerbDelete, "", "sys/mounts/a+b", "sys/mounts/cubbyhole"),

		paths("the name of a policy", write, rule, "sys/policies/acl/"+long(256), "sys/policies/acl/"+long(257)),
		paths("the policy of root", write, rule, "sys/policies/acl/roots", "sys/policies/acl/Root"),
		bodies("an empty policy", write, "sys/policies/acl/new", rule, `{"policy": " "}`),
		bodies("a policy that cannot be read", write, "sys/policies/acl/new", rule, `{"policy": "path \"a\" {"}`),

		bodies("the kind of a token", write, create, `{"type": "service"}`, `{"type": "paper"}`),
		bodies("the uses of a token", write, create, `{"num_uses": 0}`, `{"num_uses": -1}`),
		bodies("the name of a token", write, create, fmt.Sprintf(`{"display_name": %q}`, long(256)), fmt.Sprintf(`{"display_name": %q}`, long(257))),
		bodies("the length of a chosen token", write, create, fmt.Sprintf(`{"id": %q}`, long(128)), fmt.Sprintf(`{"id": %q}`, long(129))),
		bodies("the letters of a chosen token", write, create, `{"id": "my~own!token"}`, `{"id": "my own token"}`),
		bodies("a point in a chosen token", write, create, `{"id": "my-own-token"}`, `{"id": "my.own.token"}`),
		bodies("a chosen token like one that is drawn", write, create, `{"id": "s_mine"}`, `{"id": "s-mine"}`),
		bodies("a chosen token like one of Vault", write, create, `{"id": "hv-mine"}`, `{"id": "hvs-mine"}`),
		bodies("a token that exists", write, create, `{"id": "one-of-mine"}`, `{"id": "one-of-mine"}`),
		bodies("the period of a batch token", write, create, `{"type": "batch", "policies": ["reader"]}`,
			`{"type": "batch", "policies": ["reader"], "period": "1h"}`),
		bodies("the uses of a batch token", write, create, `{"type": "batch", "policies": ["reader"]}`,
			`{"type": "batch", "policies": ["reader"], "num_uses": 1}`),
		bodies("a batch token for root", write, create, `{"type": "batch", "policies": ["reader"]}`, `{"type": "batch", "policies": ["root"]}`),
		bodies("what a batch token carries", write, create,
			fmt.Sprintf(`{"type": "batch", "policies": ["reader"], "meta": {"a": %[1]q, "b": %[1]q}}`, long(512)),
			fmt.Sprintf(`{"type": "batch", "policies": ["reader"], "meta": {"a": %[1]q, "b": %[1]q, "c": %[1]q, "d": %[1]q, `+
				`"e": %[1]q, "f": %[1]q, "g": %[1]q}}`, long(512))),
		{"who has children", as(service, write, create, `{}`), as(batch, write, create, `{}`)},
		bodies("the policies of a token role", write, "auth/token/roles/many", `{"allowed_policies": `+texts(256)+`}`, `{"allowed_policies": `+texts(257)+`}`),
		bodies("the address ranges of a token role", write, "auth/token/roles/near", `{"token_bound_cidrs": ["10.0.0.0/8"]}`,
			`{"token_bound_cidrs": ["10.0.0.0/33"]}`),

		bodies("the paths of one question", write, "sys/capabilities-self", `{"paths": `+texts(1000)+`}`, `{"paths": `+texts(1001)+`}`),
		bodies("a question without paths", write, "sys/capabilities-self", `{"paths": ["a"]}`, `{"paths": []}`),
		bodies("random bytes, at most", write, "sys/tools/random", `{"bytes": 131072}`, `{"bytes": 131073}`),
		bodies("random bytes, at least", write, "sys/tools/random", `{"bytes": 1}`, `{"bytes": -1}`),
		bodies("the format of random bytes", write, "sys/tools/random", `{"format": "hex"}`, `{"format": "octal"}`),
		bodies("a sum's method", write, "sys/tools/hash", `{"algorithm": "sha3-512", "input": "YQ=="}`, `{"algorithm": "md5", "input": "YQ=="}`),
		bodies("a sum's input", write, "sys/tools/hash", `{"input": "YQ=="}`, `{"input": "a"}`),

		bodies("leases of a quota", write, "sys/quotas/lease-count/few", `{"path": "first", "max_leases": 1}`, `{"path": "first", "max_leases": 0}`),
		bodies("requests of a quota, at most", write, "sys/quotas/rate-limit/all", `{"path": "first", "rate": 1000000}`, `{"path": "first", "rate": 1000001}`),
		bodies("requests of a quota, at least", write, "sys/quotas/rate-limit/all", `{"path": "first", "rate": 0.5}`, `{"path": "first", "rate": 0}`),
		bodies("how long a quota refuses", write, "sys/quotas/rate-limit/all", `{"path": "first", "rate": 5, "block_interval": "24h"}`,
			`{"path": "first", "rate": 5, "block_interval": "24h1s"}`),
		bodies("whom a quota counts together", write, "sys/quotas/rate-limit/all", `{"path": "first", "rate": 5, "group_by": "entity_then_ip"}`,
			`{"path": "first", "rate": 5, "group_by": "colour"}`),
	} {
		if err := e.fits(); err != nil {
			t.Errorf("%s: what fits is refused: %v", e.limit, err)
		}
		before := o.Index()
		var told *core.Error
		if err := e.exceeds(); !errors.As(err, &told) || told.Reason != conclavev1.Reason_REASON_INVALID {
			t.Errorf("%s: what exceeds it gets %v", e.limit, err)
		}
		if o.Index() != before {
			t.Errorf("%s: what exceeds it is refused, and changes something", e.limit)
		}
	}
}

// Requesting a new CA twice returns the pending one.
func TestOneAuthorityAtATime(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	begin := func() *conclavev1.RotateAuthorityResponse {
		r, err := core.Send[*conclavev1.RotateAuthorityResponse](t.Context(), o.Pipeline, o.Root, &conclavev1.RotateAuthorityRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	first, second := begin(), begin()
	if !proto.Equal(first, second) || first.Change == conclavev1.AuthorityChange_AUTHORITY_CHANGE_UNSPECIFIED {
		t.Errorf("the second request answers %v, the first %v", second, first)
	}
}
