package core_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	explained "github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// errAsked is the test ledger's result for every write, so that no row changes.
var errAsked = errors.New("it would be written")

// populatedCluster returns a cluster with a record of every kind that requests read.
func populatedCluster(t *testing.T) (o *coretest.Harness, member core.Caller, wrapped core.Caller) {
	o, _ = coretest.NewAccounts(t)
	o.RaiseLevel()
	for _, step := range []struct{ path, body string }{
		{"secret/data/app/db", `{"data": {"v": "x"}}`},
		{"sys/policies/acl/reader", `{"policy": "path \"*\" { capabilities = [\"read\", \"list\", \"create\", \"update\", \"delete\"] }"}`},
		{"sys/policies/password/short", `{"policy": "length = 20\nrule \"charset\" { charset = \"abcdefghijklmnopqrstuvwxyz\" }"}`},
		{"sys/quotas/lease-count/jobs", `{"path": "secret", "max_leases": 100}`},
		{"sys/auth/people", `{"type": "userpass"}`},
		{"auth/people/users/ann", `{"password": "correct horse", "token_policies": ["reader"]}`},
		{"sys/auth/machines", `{"type": "approle"}`},
		{"auth/machines/role/batch", `{"token_policies": ["reader"]}`},
		{"auth/machines/role/batch/role-id", `{"role_id": "batch"}`},
		{"auth/machines/role/batch/custom-secret-id", `{"secret_id": "swordfish-swordfish"}`},
		{"auth/token/roles/jobs", `{"allowed_policies": ["reader"]}`},
		{"sys/quotas/rate-limit/slow", `{"path": "auth/machines", "rate": 1000000, "group_by": "entity_then_ip"}`},
		{"sys/identity/off/bob", `{}`},
		{coretest.SnapshotConfigPath + "daily", `{"interval": "24h", "storage_type": "local", "path_prefix": "/nowhere"}`},
		{"sys/rotate/config", `{"interval": "240h"}`},
		{"sys/rotate", ""}, {"sys/rewrap", ""},
	} {
		o.Must(o.Root, write, step.path, step.body)
	}
	member, _ = o.CreateToken(`{"policies": ["reader"], "ttl": "24h"}`)
	return o, member, Wrap(o, "secret/data/app/db")
}

// question is a request and its result: a response, a rejection, or an attempt to write.
type question struct {
	as         core.Caller
	verb       engine.Verb
	path, body string
	send       func() error // instead of verb and path
	wraps      time.Duration
	answer     string
	every      fsm.Space // it needs all records in this space; 0: only some
	proposes   bool      // its batches are proposed: they only count, or their guards reject a repeat
}

// typed returns a question for the gRPC API.
func typed[T proto.Message](o *coretest.Harness, r proto.Message) question {
	return question{path: string(r.ProtoReflect().Descriptor().Name()), send: func() error {
		_, err := core.Send[T](o.T.Context(), o.Pipeline, o.Root, r)
		return err
	}}
}

// putValue sends a question.
func putValue(o *coretest.Harness, q question) (*core.Reply, error) {
	o.T.Helper()
	o.Ledger.Mu.Lock() // undelivered credentials are revoked meanwhile
	o.Ledger.Reject = o.OnCallBatch
	if q.proposes {
		o.Ledger.Reject = nil
	}
	o.Ledger.Mu.Unlock()
	if q.send != nil {
		return &core.Reply{}, q.send()
	}
	return o.SendOnceTo(o.Pipeline, "", q.wraps, q.as, q.verb, q.path, q.body)
}

// askAll returns a question's result. For random values and counters it records only their presence.
func askAll(o *coretest.Harness, q question) string {
	o.T.Helper()
	r, err := putValue(o, q)
	var told *core.Error
	switch {
	case errors.Is(err, errAsked):
		return "it would be written"
	case errors.As(err, &told):
		return "refused: " + told.Reason.String()
	case err != nil:
		return "failed"
	}
	raw, err := json.Marshal(r.Data)
	if err != nil {
		o.T.Fatal(err)
	}
	return string(raw)
}

// canJoin creates a join token, and a node that presents it.
func canJoin(o *coretest.Harness) func() error {
	o.T.Helper()
	made, err := core.Send[*conclavev1.CreateJoinTokenResponse](o.T.Context(), o.Pipeline, o.Root,
		&conclavev1.CreateJoinTokenRequest{Ttl: durationpb.New(time.Hour)})
	if err != nil {
		o.T.Fatal(err)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		o.T.Fatal(err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		o.T.Fatal(err)
	}
	csr := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
	return func() error {
		_, err := core.NewAdmission(o.Pipeline, o.Now).Admit(o.T.Context(), &conclavev1.JoinRequest{Token: made.Token, NodeId: "n2", CsrPem: csr,
			PeerAddress: "10.0.0.1:8201", ApiAddress: "10.0.0.1:8200"})
		return err
	}
}

// inquiry returns a populated cluster that no longer writes, and questions that read all of its records.
func inquiry(t *testing.T) (*coretest.Harness, []question) {
	o, member, wrapped := populatedCluster(t)
	granted, err := core.Send[*conclavev1.GrantLeaseResponse](t.Context(), o.Pipeline, member,
		&conclavev1.GrantLeaseRequest{Prefix: "jobs/a", Ttl: durationpb.New(time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	account := o.Must(member, write, "acct/creds/pg", `{"name": "a"}`).LeaseID
	lease, accessor := granted.GetLease().GetId(), coretest.Data(t, o.Must(member, read, "auth/token/lookup-self", ""))["accessor"]
	batch := coretest.CallerOf(o.Must(member, write, "auth/token/create", `{"type": "batch", "ttl": "1h"}`).Auth)
	child, _ := o.CreateToken(`{"policies": ["reader"], "ttl": "1h"}`)
	if _, err := o.SendOnce("kept", o.Root, write, "secret/data/app/kept", `{"data": {"v": "x"}}`); err != nil {
		t.Fatal(err)
	}
	limited, _ := o.CreateToken(`{"policies": ["reader"], "num_uses": 5}`)
	ann := coretest.CallerOf(o.Must(core.Caller{}, write, "auth/people/login/ann", `{"password": "correct horse"}`).Auth)
	//lint:ignore SA1019 key holders may have X25519 keys
	custodian, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	join, joinAgain := canJoin(o), canJoin(o)
	if err := joinAgain(); err != nil {
		t.Fatal(err)
	}
	again := func(c core.Caller) func() error {
		return func() error {
			_, err := o.SendOnce("kept", c, write, "secret/data/app/kept", `{"data": {"v": "x"}}`)
			return err
		}
	}
	// The leader's background jobs read the same rows.
	leader := func() *duties.Duties { return duties.New(o.Pipeline, o.Now, slog.New(slog.DiscardHandler)) }
	byItself := func(name string, do func(context.Context) error) question {
		return question{path: name, send: func() error {
			err := do(t.Context())
			if err != nil && !errors.Is(err, errAsked) {
				return explained.Explain(err, true)
			}
			return err
		}}
	}
	const people = "auth/people/users/ann"
	questions := []question{
		{as: batch, verb: read, path: "secret/data/app/db"},
		byItself("sealing anew", func(ctx context.Context) error { return leader().RewrapAll(ctx) }),
		byItself("changing the gossip key", func(ctx context.Context) error {
			return leader().CommitGossipKey(ctx, custody.DrawNext, 0, []string{"n1"}, nil)
		}),
		byItself("reading the gossip keys", func(ctx context.Context) error {
			_, _, err := duties.GossipKeys(ctx, o.Pipeline)
			return err
		}),
		byItself("changing the authority", func(ctx context.Context) error { return leader().CommitAuthority(ctx, custody.DropLast, 0) }),
		{path: "sent again", send: again(o.Root), proposes: true},
		{path: "sent by another", send: again(member), proposes: true},
		{path: "joining", send: join},
		{path: "joining once more", send: joinAgain},
		{as: o.Root, verb: read, path: "secret/data/app/db", wraps: time.Hour},
		{as: o.Root, verb: write, path: "auth/token/create", body: `{"type": "batch", "policies": ["reader"]}`},
		{as: limited, verb: read, path: "secret/data/app/db"},
		{as: member, verb: read, path: "auth/machines/role/batch", proposes: true},
		{as: o.Root, verb: engine.VerbDelete, path: people},
		{as: ann, verb: write, path: "secret/rotators/app/db",
			body: `{"url": "https://rotator.example.org", "username": "conclave", "password": "x", "fields": "v", "rotation_period": "24h"}`},
		byItself("taking over a snapshot", func(ctx context.Context) error {
			f, err := core.Refound(rand.Reader, o.Now(), seal.Config{})
			if err != nil {
				t.Fatal(err)
			}
			return o.Pipeline.TakeOver(ctx, f, "n1", o.Now())
		}),
		typed[*conclavev1.LookupLeaseResponse](o, &conclavev1.LookupLeaseRequest{Id: lease}),
		typed[*conclavev1.CeremonyStatus](o, &conclavev1.BeginCeremonyRequest{Kind: conclavev1.CeremonyKind_CEREMONY_KIND_ROOT_TOKEN,
			Share: o.Shares[0], Recipients: []string{custodian.Recipient().String()}}),
		typed[*conclavev1.CeremonyStatus](o, &conclavev1.BeginCeremonyRequest{Kind: conclavev1.CeremonyKind_CEREMONY_KIND_REKEY, Share: o.Shares[0]}),
		{as: o.Root, verb: write, path: "auth/machines/role/batch/secret-id", body: `{}`, proposes: true},
		{as: o.Root, verb: engine.VerbDelete, path: "secret/metadata/app/db"},
		{as: o.Root, verb: write, path: "secret/undelete/app/db", body: `{"versions": [1]}`},
		{as: o.Root, verb: engine.VerbDelete, path: people, body: `{"revoke_tokens": true}`},
		{as: o.Root, verb: write, path: "auth/token/revoke-orphan", body: fmt.Sprintf(`{"token": %q}`, child.Token.Expose())},
		{as: o.Root, verb: write, path: "sys/leases/revoke-prefix/auth/token"},
		{as: o.Root, verb: write, path: "sys/leases/revoke-force/auth/people/login/ann"},
		typed[*conclavev1.ListLeasesResponse](o, &conclavev1.ListLeasesRequest{Prefix: "jobs"}),
		typed[*conclavev1.ListLeasesResponse](o, &conclavev1.ListLeasesRequest{Prefix: "jobs", Unsorted: true}),
		typed[*conclavev1.ListLeasesResponse](o, &conclavev1.ListLeasesRequest{Prefix: "jobs", ExpiringWithin: durationpb.New(48 * time.Hour)}),
		typed[*conclavev1.ListLeasesResponse](o, &conclavev1.ListLeasesRequest{Prefix: "auth/token"}),
		typed[*conclavev1.TreeLeasesResponse](o, &conclavev1.TreeLeasesRequest{Id: lease}),
		typed[*conclavev1.RotateAuthorityResponse](o, &conclavev1.RotateAuthorityRequest{}),
		typed[*conclavev1.AdoptResponse](o, &conclavev1.AdoptRequest{}),
		typed[*conclavev1.CeremonyStatus](o,
			&conclavev1.BeginCeremonyRequest{Kind: conclavev1.CeremonyKind_CEREMONY_KIND_REKEY, Share: o.Shares[0], SkipVerification: true}),
		typed[*conclavev1.CeremonyStatus](o, &conclavev1.CancelCeremonyRequest{Kind: conclavev1.CeremonyKind_CEREMONY_KIND_REKEY}),
		{as: member, verb: read, path: "secret/data/app/db"},
		{as: member, verb: write, path: "secret/data/app/db", body: `{"data": {"v": "y"}}`},
		{as: member, verb: engine.VerbList, path: "secret/metadata/app"},
		{as: o.Root, verb: read, path: "sys/policies/acl/reader"},
		{as: o.Root, verb: engine.VerbList, path: "sys/policies/acl"},
		{as: o.Root, verb: read, path: "sys/policies/password/short"},
		{as: o.Root, verb: read, path: "sys/quotas/lease-count/jobs"},
		{as: o.Root, verb: read, path: "sys/mounts"},
		{as: o.Root, verb: engine.VerbList, path: "sys/identity/off"},
		{as: o.Root, verb: read, path: coretest.SnapshotConfigPath + "daily"},
		{as: o.Root, verb: read, path: "sys/rotate/config"},
		{as: o.Root, verb: read, path: "sys/key-status"},
		{as: o.Root, verb: write, path: "sys/rotate"},
		{as: o.Root, verb: write, path: "auth/token/create", body: `{"policies": ["reader"]}`},
		{as: o.Root, verb: write, path: "auth/token/create/jobs", body: `{}`},
		{as: member, verb: write, path: "auth/token/renew-self", body: `{}`},
		{as: member, verb: write, path: "auth/token/revoke-self"},
		{as: member, verb: write, path: "cubbyhole/mine", body: `{"a": "b"}`},
		{as: o.Root, verb: write, path: "sys/identity/off/bob", body: `{}`, every: txn.SpaceToken}, // he is suspended, so this searches for his tokens
		{as: o.Root, verb: engine.VerbDelete, path: "sys/auth/people"},
		typed[*conclavev1.TreeLeasesResponse](o, &conclavev1.TreeLeasesRequest{}),
		typed[*conclavev1.RemainingLeasesResponse](o, &conclavev1.RemainingLeasesRequest{Prefix: "jobs"}),
		typed[*conclavev1.GrantLeaseResponse](o, &conclavev1.GrantLeaseRequest{Prefix: "jobs/b", Ttl: durationpb.New(time.Hour)}),
		typed[*conclavev1.CreateJoinTokenResponse](o, &conclavev1.CreateJoinTokenRequest{Ttl: durationpb.New(time.Hour)}),
		typed[*conclavev1.CeremonyStatus](o, &conclavev1.GetCeremonyRequest{Kind: conclavev1.CeremonyKind_CEREMONY_KIND_REKEY}),
		typed[*conclavev1.CeremonyStatus](o, &conclavev1.BeginCeremonyRequest{Kind: conclavev1.CeremonyKind_CEREMONY_KIND_ROOT_TOKEN, Share: o.Shares[0]}),
		{as: member, verb: write, path: "acct/creds/pg", body: `{"name": "b"}`},
		{as: member, verb: write, path: "sys/leases/renew", body: fmt.Sprintf(`{"lease_id": %q}`, account)},
		{as: member, verb: write, path: "sys/leases/revoke-own", body: fmt.Sprintf(`{"lease_id": %q}`, account)},
		{as: o.Root, verb: write, path: "sys/leases/revoke-force/acct"},
		{as: o.Root, verb: engine.VerbDelete, path: "sys/mounts/acct"},
		{as: o.Root, verb: write, path: "sys/leases/lookup", body: fmt.Sprintf(`{"lease_id": %q}`, lease)},
		{as: o.Root, verb: write, path: "sys/leases/renew", body: fmt.Sprintf(`{"lease_id": %q}`, lease)},
		{as: o.Root, verb: write, path: "sys/leases/revoke", body: fmt.Sprintf(`{"lease_id": %q}`, lease)},
		{as: o.Root, verb: write, path: "sys/leases/revoke-prefix/jobs"},
		{as: o.Root, verb: engine.VerbList, path: "sys/leases/lookup/jobs"},
		{as: o.Root, verb: engine.VerbList, path: "auth/token/accessors"},
		{as: o.Root, verb: write, path: "auth/token/lookup-accessor", body: fmt.Sprintf(`{"accessor": %q}`, accessor)},
		{as: o.Root, verb: write, path: "auth/token/revoke-accessor", body: fmt.Sprintf(`{"accessor": %q}`, accessor)},
		{as: wrapped, verb: write, path: "sys/wrapping/lookup"},
		{as: wrapped, verb: write, path: "sys/wrapping/unwrap"},
		{as: wrapped, verb: write, path: "sys/wrapping/rewrap"},
		{verb: write, path: "auth/machines/login", body: `{"role_id": "batch", "secret_id": "swordfish-swordfish"}`},
	}
	o.OnCallBatch = func(*fsm.Batch) error { return errAsked }
	return o, questions
}

// A request that needs a corrupt row fails and says so. The row is never treated as missing, empty or different: an unreadable
// policy neither grants nor permanently denies anything.
func TestRotIsNoAnswer(t *testing.T) {
	t.Parallel()
	if testenv.Short(t) {
		t.Skip("a long sweep of requests, one at a time")
	}
	o, questions := inquiry(t)
	for i := range questions {
		questions[i].proposes = false // a node that applies a batch on a corrupt row halts
		questions[i].answer = askAll(o, questions[i])
	}
	noticed := map[string]int{}
	rows, err := o.State().Rows()
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range rows {
		for name, rot := range map[string]func([]byte) []byte{
			"an altered row": func(row []byte) []byte { return append(bytes.Clone(row[:len(row)-1]), row[len(row)-1]^1) },
			"half a row":     func(row []byte) []byte { return append([]byte{0xff}, row[:len(row)/2]...) },
		} {
			err := o.State().WithCorruptRow(key, rot, func() {
				for _, q := range questions {
					switch got := askAll(o, q); got {
					case q.answer:
						if q.every != 0 && key[0] == byte(fsm.Records) && key[1] == byte(q.every) {
							t.Errorf("%v %s does not mind %s %x", q.verb, q.path, name, key[:2])
						}
					case "refused: " + conclavev1.Reason_REASON_INTERNAL.String():
						noticed[q.path]++
					default:
						t.Errorf("%v %s with %s %x: %s, want %s or that it is broken", q.verb, q.path, name, key[:2], got, q.answer)
					}
				}
			})
			if err != nil {
				t.Fatalf("%s %x: %v", name, key[:2], err)
			}
		}
	}
	for _, q := range questions {
		if noticed[q.path] == 0 && !strings.HasPrefix(q.path, "sys/key") {
			t.Errorf("%s needs no row at all", q.path)
		}
	}
}
