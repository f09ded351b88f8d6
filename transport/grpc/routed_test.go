package grpc

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	ggrpc "google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	gstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// routesOf returns the routes that may serve a method: one for each type of mount.
func routesOf(t *testing.T, declared *conclavev1.Route) (all []*engine.Route) {
	t.Helper()
	verb, _ := engine.VerbOf(declared.Verb)
	mounts := declared.MountTypes
	if mounts == nil {
		mounts = []string{""}
	}
	for _, mount := range mounts {
		for _, e := range catalogue.Entries(catalogue.Limits{}) {
			rest, ok := strings.CutPrefix(strings.Replace(declared.Path, "{mount}", mount, 1), e.Path)
			if !ok {
				continue
			}
			routes, err := e.Backend.Routes(e.Options)
			if err != nil {
				t.Fatal(err)
			}
			if m, _ := engine.CompileRoutes(routes).Find(verb, rest); m.Route != nil && !m.Route.Stray {
				all = append(all, m.Route)
			}
		}
	}
	if len(all) != len(mounts) {
		t.Errorf("%v has %d routes", declared, len(all))
	}
	return all
}

// Each field of a routed method's messages has a counterpart in its route. Otherwise a request's field would be ignored, and a response's
// would always be empty.
func TestRoutedFields(t *testing.T) {
	methods := 0
	returned := map[protoreflect.MessageDescriptor][]string{} // several methods may share a response
	for _, service := range apiServices() {
		for i := range service.Methods().Len() {
			m := service.Methods().Get(i)
			if (routeOf(m) == nil) != (routeOf(service.Methods().Get(0)) == nil) {
				t.Errorf("%s: a service has either only routed methods or none", m.FullName())
			}
			if routeOf(m) == nil {
				continue
			}
			methods++
			for _, r := range routesOf(t, routeOf(m)) {
				sent := []string{"mount", "read", "write", "after_index", "progress"}
				for _, p := range r.Parameters() {
					sent = append(append(sent, p.Name), jsonNames(p.Type)...)
				}
				if r.Verb == engine.VerbList {
					sent = append(sent, "name") // all calls of Databases share one request
				}
				wantFields(t, m.Input(), sent)
				returned[m.Output()] = append(returned[m.Output()], jsonNames(r.Response())...)
			}
		}
	}
	for m, names := range returned {
		for _, name := range envelope {
			names = append(names, string(name))
		}
		wantFields(t, m, append(names, "mfa_requirement", "gone", "progress"))
	}
	if methods < 40 {
		t.Errorf("only %d methods are routed", methods)
	}
}

func wantFields(t *testing.T, m protoreflect.MessageDescriptor, known []string) {
	t.Helper()
	for i := range m.Fields().Len() {
		if f := m.Fields().Get(i); !slices.Contains(known, string(f.Name())) {
			t.Errorf("%s is not among the fields of its route, %q", f.FullName(), known)
		}
	}
}

func method(name string) *conclavev1.Route {
	for _, service := range apiServices() {
		if m := service.Methods().ByName(protoreflect.Name(strings.TrimPrefix(name, string(service.Name())+"."))); m != nil {
			return routeOf(m)
		}
	}
	return nil
}

// A request by path carries everything in the typed request.
func TestRequestsAreTranslated(t *testing.T) {
	key, fresh := &conclavev1.WriteOptions{IdempotencyKey: "k"}, &conclavev1.ReadOptions{AtLeastIndex: 7}
	for _, c := range []struct {
		method  string
		request proto.Message
		want    string
	}{
		{"Databases.RotateStaticRole", &conclavev1.RotateStaticRoleRequest{Name: "app", Now: true, Write: key},
			`write database/rotate-role/app {"now":true} key=k`},
		{"Databases.MakeCredential", &conclavev1.DatabaseTarget{Mount: "pg/", Name: "app", Write: key, Read: fresh}, "read pg/creds/app key=k fresh"},
		{"Databases.ListRoles", &conclavev1.DatabaseTarget{Name: "ignored"}, "list database/roles"},
		{"Transit.Encrypt", &conclavev1.EncryptRequest{Name: "k", Plaintext: []byte{}}, `write transit/encrypt/k {"plaintext":""}`},
		{"Auth.LoginCertificate", &conclavev1.LoginCertificateRequest{Name: "web"}, `write auth/cert/login {"name":"web"}`},
		{"Auth.RenewToken", &conclavev1.RenewTokenRequest{Increment: durationpb.New(time.Hour)}, `write auth/token/renew-self {"increment":"3600s"}`},
		{"Environments.Get", &conclavev1.GetEnvironmentRequest{Project: "p", Environment: "e", Overrides: new(false)},
			"read sys/environments/p/e overrides=false"},
		{"Transit.Encrypt", &conclavev1.EncryptRequest{}, "name is empty"},
		{"Transit.Sign", &conclavev1.SignRequest{Name: "k/sha1"}, "name contains a slash"},
	} {
		var got []string
		if q, err := requestOf(method(c.method), c.request); err != nil {
			got = []string{err.(*core.Error).Message}
		} else {
			got = []string{q.Verb.String(), q.Path, strings.ReplaceAll(string(q.Raw), " ", ""), q.Input.Query.Encode()}
			if q.IdempotencyKey != "" {
				got = append(got, "key="+q.IdempotencyKey)
			}
			if proto.Equal(q.Read, fresh) {
				got = append(got, "fresh")
			}
		}
		if got := strings.Join(strings.Fields(strings.Join(got, " ")), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.method, got, c.want)
		}
	}
}

// A response has the reply's data, with seconds as times, and the other parts of the reply that it has fields for.
func TestRepliesAreTranslated(t *testing.T) {
	for data, want := range map[string]proto.Message{
		`{"certificate":"c","expiration":1000,"new_field":1}`: &conclavev1.IssuedCertificate{Certificate: "c", Expiration: timestamppb.New(time.Unix(1000, 0)),
			LeaseId: "l", Warnings: []string{"w"}, Index: 9},
		`{"revocation_time":0}`:         &conclavev1.StoredCertificate{Index: 9},
		`{"ttl":60,"expire_time":null}`: &conclavev1.LookupTokenResponse{Ttl: durationpb.New(time.Minute), Index: 9},
	} {
		got := want.ProtoReflect().New().Interface()
		err := fill(got, &core.Reply{Data: json.RawMessage(data), LeaseID: "l", Warnings: []string{"w"}, Index: 9})
		if err != nil || !proto.Equal(got, want) {
			t.Errorf("%s: got %v, %v; want %v", data, got, err, want)
		}
	}
	err := fill(&conclavev1.CryptResponse{}, &core.Reply{Data: json.RawMessage(`{"key_version":"canary"}`)})
	if err == nil || strings.Contains(err.Error(), "canary") {
		t.Errorf("a response that does not fit: %v", err)
	}
}

// trailers records what a handler sets.
type trailers struct {
	ggrpc.ServerTransportStream
	set []string
}

func (t *trailers) SetTrailer(md metadata.MD) error {
	t.set = append(t.set, md.Get("grpc-retry-pushback-ms")...)
	return nil
}

// Overload and quotas delay gRPC's own retries. A quota that outlasts the call's deadline forbids them.
func TestPushBack(t *testing.T) {
	var stream trailers
	ctx, cancel := context.WithTimeout(ggrpc.NewContextWithServerTransportStream(context.Background(), &stream), 30*time.Minute)
	defer cancel()
	pushBack(ctx, &core.Error{Reason: conclavev1.Reason_REASON_QUOTA, RetryAfter: time.Second})
	pushBack(ctx, &core.Error{Reason: conclavev1.Reason_REASON_OVERLOADED, RetryAfter: 250 * time.Millisecond})
	pushBack(ctx, &core.Error{Reason: conclavev1.Reason_REASON_QUOTA, RetryAfter: time.Hour})
	if d := cmp.Diff([]string{"1000", "250", "-1"}, stream.set); d != "" {
		t.Error(d)
	}
}

// A watch fails rather than report a part of a directory.
func TestPrefixIsLimited(t *testing.T) {
	listing := &core.Reply{Data: json.RawMessage(`{"entries":[{"name":"a"}],"after":"a"}`)}
	if _, err := new(prefixState).update(core.Change{Answer: listing}); err == nil || !strings.Contains(err.Error(), "more than 1,000") {
		t.Errorf("got %v", err)
	}
}

// replyingNode gives one reply to every request by path.
type replyingNode struct {
	Node
	reply core.Reply
}

func (replyingNode) Rooms() (*Rooms, error) { return &Rooms{}, nil }

func (n replyingNode) Serve(context.Context, core.Caller, core.Request) (*core.Reply, error) {
	return &n.reply, nil
}

// A failure that the response has no field for fails the call. Otherwise the client would take empty fields for a result.
func TestFailureInAReplyFailsTheCall(t *testing.T) {
	batch := func(items string) core.Reply {
		return core.Reply{Data: json.RawMessage(`{"batch_results": [` + items + `]}`)}
	}
	for _, c := range []struct {
		name    string
		reply   core.Reply
		code    codes.Code
		message string
		results int
	}{
		{"no item fails", batch(`{"ciphertext": "c"}, {"plaintext": ""}`), codes.OK, "", 2},
		{"first item fails", batch(`{"error": "too old"}, {"ciphertext": "c"}`),
			codes.InvalidArgument, "item 1 of 2 failed: too old", 0},
		{"later items fail", batch(`{"ciphertext": "c"}, {"error": "too old"}, {"error": "malformed"}`),
			codes.InvalidArgument, "item 2 of 3 failed: too old", 0},
		{"missing object", core.Reply{Missing: true}, codes.NotFound, "the object does not exist", 0},
		{"pending approval", core.Reply{Waits: true, Warnings: []string{"it needs approval"}},
			codes.PermissionDenied, "it needs approval", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, conn := serve(t, Options{Node: replyingNode{reply: c.reply}})
			for method, request := range map[string]proto.Message{
				conclavev1.Transit_Encrypt_FullMethodName: &conclavev1.EncryptRequest{Name: "k"},
				conclavev1.Transit_Decrypt_FullMethodName: &conclavev1.DecryptRequest{Name: "k"},
				conclavev1.Transit_Rewrap_FullMethodName:  &conclavev1.DecryptRequest{Name: "k"},
			} {
				var response conclavev1.CryptResponse
				got := gstatus.Convert(conn.Invoke(t.Context(), method, request, &response))
				if got.Code() != c.code || got.Message() != c.message || len(response.BatchResults) != c.results {
					t.Errorf("%s: got %v and {%v}; want %v, %q and %d results", method, got, &response, c.code, c.message, c.results)
				}
			}
		})
	}
}
