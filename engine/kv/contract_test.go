package kv

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// stock fills a store: secrets with versions in every state, settings, directories.
func stock(t testing.TB, store *enginetest.Store) {
	s := &shop{t: t, Store: store}
	s.put("a/b", "one", "two", "three", "four")
	s.do(&conclavev1.DeleteSecretRequest{Path: "a/b", Versions: numbersOf(2)})
	s.do(&conclavev1.DestroySecretRequest{Path: "a/b", Versions: numbersOf(3)})
	s.do(&conclavev1.PutMetadataRequest{Path: "a/b", SetCustomMetadata: true,
		CustomMetadata: map[string]string{"owner": "me", "team": "us"}, DeleteVersionAfter: ttl(time.Hour)})
	s.do(&conclavev1.PutMetadataRequest{Path: "cas", CasRequired: new(true)})
	s.put("a", "v")
	s.put("d/e/f", "v")
}

// messages are requests of each method that succeed, are rejected, and are wrong.
func messages() []proto.Message {
	options := &conclavev1.WriteOptions{IdempotencyKey: "key"}
	two := text("v")
	two["other"] = &conclavev1.Field{Kind: &conclavev1.Field_Json{Json: "{}"}}
	return []proto.Message{
		&conclavev1.PutSecretRequest{Path: "a/b", Data: text("v"), Cas: new(uint64(4)), Ttl: ttl(time.Minute), Write: options},
		&conclavev1.PutSecretRequest{Path: "new", Data: two},
		&conclavev1.PutSecretRequest{Path: "cas", Data: text("v")},
		&conclavev1.GetSecretRequest{Path: "a/b", Read: &conclavev1.ReadOptions{}},
		&conclavev1.GetSecretRequest{Path: "a/b", Version: 2},
		&conclavev1.GetSecretRequest{Path: "none"},
		&conclavev1.ListSecretsRequest{Path: "a", After: "a", Limit: 1},
		&conclavev1.ListSecretsRequest{Path: "a/b"},
		&conclavev1.ScanSecretsRequest{Path: "d", After: "e", Limit: 1},
		&conclavev1.ScanSecretsRequest{},
		&conclavev1.ScanSecretsRequest{Path: "a/b"},
		&conclavev1.DeleteSecretRequest{Path: "a/b"},
		&conclavev1.DeleteSecretRequest{Path: "a/b", Versions: numbersOf(1, 2, 3)},
		&conclavev1.DeleteSecretRequest{Path: "a/b", Versions: numbersOf(9)},
		&conclavev1.UndeleteSecretRequest{Path: "a/b", Versions: numbersOf(1, 2)},
		&conclavev1.UndeleteSecretRequest{Path: "a/b", Versions: numbersOf(3)},
		&conclavev1.DestroySecretRequest{Path: "a/b", Versions: numbersOf(1, 2, 3)},
		&conclavev1.DestroySecretRequest{Path: "none", Versions: numbersOf(1)},
		&conclavev1.RollbackSecretRequest{Path: "a/b", Version: 1, Cas: new(uint64(4))},
		&conclavev1.RollbackSecretRequest{Path: "a/b", Version: 3},
		&conclavev1.GetMetadataRequest{Path: "a/b"},
		&conclavev1.GetMetadataRequest{Path: "cas"},
		&conclavev1.GetMetadataRequest{Path: "none"},
		&conclavev1.PutMetadataRequest{Path: "a/b", MaxVersions: new(uint64(3)), CasRequired: new(true),
			DeleteVersionAfter: ttl(time.Second), CustomMetadata: map[string]string{"k": "v", "l": "w"}, SetCustomMetadata: true},
		&conclavev1.PutMetadataRequest{Path: "new"},
		&conclavev1.DeleteMetadataRequest{Path: "a/b"},
		&conclavev1.DeleteMetadataRequest{Path: "none"},
	}
}

// The routes of version 2 answer all methods of the service, and those of version 1 none: its secrets have no versions.
func TestMethods(t *testing.T) {
	for version, want := range map[string][]grpc.MethodDesc{"1": nil, "2": conclavev1.Secrets_ServiceDesc.Methods} {
		table, err := Backend{}.Routes(map[string]string{"version": version})
		if err != nil {
			t.Fatal(err)
		}
		answered := map[string]bool{}
		for _, r := range table {
			for _, method := range r.Methods() {
				answered[method] = true
			}
		}
		if len(answered) != len(want) {
			t.Errorf("version %s answers %v, want %d methods", version, answered, len(want))
		}
		for _, m := range want {
			if name := "/" + conclavev1.Secrets_ServiceDesc.ServiceName + "/" + m.MethodName; !answered[name] {
				t.Errorf("version %s does not answer %s", version, name)
			}
		}
	}
}

// kinds are an empty request of each method.
var kinds = []proto.Message{&conclavev1.PutSecretRequest{}, &conclavev1.GetSecretRequest{}, &conclavev1.ListSecretsRequest{}, &conclavev1.ScanSecretsRequest{},
	&conclavev1.DeleteSecretRequest{}, &conclavev1.UndeleteSecretRequest{}, &conclavev1.DestroySecretRequest{}, &conclavev1.RollbackSecretRequest{},
	&conclavev1.GetMetadataRequest{}, &conclavev1.PutMetadataRequest{}, &conclavev1.DeleteMetadataRequest{}}

// withPath sets the path of a request.
func withPath(r proto.Message, path string) proto.Message {
	m := r.ProtoReflect()
	m.Set(m.Descriptor().Fields().ByName("path"), protoreflect.ValueOfString(path))
	return r
}

// lists reports whether a request is about a directory.
func lists(r proto.Message) bool {
	switch r.(type) {
	case *conclavev1.ListSecretsRequest, *conclavev1.ScanSecretsRequest:
		return true
	}
	return false
}

// What is no path is rejected by each method, before it looks at anything, with
// an error that does not repeat it.
func TestBadPaths(t *testing.T) {
	s := newShop(t)
	s.MaxPathBytes = 100
	b, o := s.backend()
	for _, kind := range kinds {
		for _, path := range []string{"", "/", "/bad", "bad/", "bad//x", "bad/../x", "..", ".", "bad/.", "bad\x00", "bad\n", "bad\x7f",
			"bad\u0085", "\xffbad", "bad\ufffd", strings.Repeat("b", 101), "//"} {
			if lists(kind) && (path == "" || path == "/" || path == "bad/") {
				continue // directories
			}
			_, p, err := enginetest.Try(s.Store, b, o, enginetest.Sending(withPath(valid(kind), path)))
			var why *engine.PathError
			if !errors.As(err, &why) || p.Calls != 0 {
				t.Errorf("%T %q: got %T %v after %d calls, want a PathError", kind, path, err, err, p.Calls)
			} else if strings.Contains(err.Error(), "bad") || strings.Contains(err.Error(), "bbb") {
				t.Errorf("%T: the error repeats the path: %v", kind, err)
			}
		}
		if _, p, err := enginetest.Try(s.Store, b, o, enginetest.Sending(withPath(valid(kind), strings.Repeat("b", 100)))); p.Calls == 0 {
			t.Errorf("%T refuses a path at the limit: %v", kind, err)
		}
	}
}

// valid returns a request of a kind that has nothing wrong but perhaps its path.
func valid(kind proto.Message) proto.Message {
	r := proto.Clone(kind)
	switch r := r.(type) {
	case *conclavev1.PutSecretRequest:
		r.Data = text("v")
	case *conclavev1.UndeleteSecretRequest:
		r.Versions = numbersOf(1)
	case *conclavev1.DestroySecretRequest:
		r.Versions = numbersOf(1)
	case *conclavev1.RollbackSecretRequest:
		r.Version = 1
	}
	return r
}

// Hostile requests: whatever bytes arrive as a request to whichever method, it
// answers or rejects in the words of package engine, looks at no path but the one
// that a policy was asked about (and at the mount's own settings; a scan also below that path), and stages only what can be committed.
func FuzzRequests(f *testing.F) {
	b, o := Backend{Engine: &Engine{MaxValueBytes: 4096}}, enginetest.RouteOptions{Options: version2}
	for _, s := range seeds(f) {
		f.Add(s.kind, s.raw)
	}
	store := enginetest.NewStore(opening)
	stock(f, store)
	f.Fuzz(func(t *testing.T, which byte, raw []byte) {
		r := proto.Clone(kinds[int(which)%len(kinds)])
		if proto.Unmarshal(raw, r) != nil {
			return // the transport rejects it
		}
		ask := enginetest.Sending(r)
		tx, p, err := enginetest.Try(store.Fork(), b, o, ask)
		if err != nil && !isRefusal(err) {
			t.Fatalf("%v: %T %v is no refusal of package engine", ask, err, err)
		}
		_, path, _ := strings.Cut(ask.Path, "/") // behind data/, metadata/, …
		if err != nil && len(path) > 12 && strings.Contains(err.Error(), path) {
			t.Errorf("%v: the error repeats the path: %v", ask, err)
		}
		for _, touched := range p.Touched {
			own := strings.TrimSuffix(path, "/")
			if ask.Verb == engine.VerbScan && (own == "" || strings.HasPrefix(touched.String(), own+"/")) {
				continue
			}
			if !slices.Contains([]string{own, configPath.String(), ownSegment + "/limit/" + own, ownSegment + "/notes/" + own}, touched.String()) {
				t.Errorf("%v about %q looks at %q", ask, path, touched)
			}
		}
		for _, s := range p.Staged {
			if len(s.Value) > 1<<20 {
				t.Errorf("%v stages %d bytes", ask, len(s.Value))
			}
		}
		if err == nil {
			if err := tx.Commit(); err != nil {
				t.Errorf("%v: what was staged cannot be committed: %v", ask, err)
			}
		}
	})
}

func isRefusal(err error) bool {
	var (
		path    *engine.PathError
		invalid *engine.InvalidError
		missing *engine.NotFoundError
		gone    *engine.GoneError
		cas     *engine.CheckAndSetError
		large   *engine.TooLargeError
	)
	return errors.As(err, &path) || errors.As(err, &invalid) || errors.As(err, &missing) ||
		errors.As(err, &gone) || errors.As(err, &cas) || errors.As(err, &large)
}

type seed struct {
	kind byte
	raw  []byte
}

// seeds are valid requests of each method, and some with what is odd in them.
func seeds(f *testing.F) (out []seed) {
	add := func(kind int, r proto.Message) {
		raw, err := proto.MarshalOptions{Deterministic: true}.Marshal(r)
		if err != nil {
			f.Fatal(err)
		}
		out = append(out, seed{byte(kind), raw})
	}
	for i, kind := range kinds {
		for _, path := range []string{"a/b", "a", "cas", "none", "d/", "../x"} {
			add(i, withPath(valid(kind), path))
		}
	}
	for _, r := range messages() {
		add(slices.IndexFunc(kinds, func(kind proto.Message) bool { return reflect.TypeOf(kind) == reflect.TypeOf(r) }), r)
	}
	add(4, &conclavev1.DeleteSecretRequest{Path: "a/b", Versions: numbersOf(1, 1<<63, 0)})
	return out
}
