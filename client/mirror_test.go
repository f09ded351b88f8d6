package client_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/conclave-secrets/conclave/client"
)

var update = flag.Bool("update", false, "write the files in testdata anew")

// A mirror responds to every call with a message in which each field has a distinct value, and records the requests.
type mirror struct {
	asked  []string
	refuse reply // replaces the response
}

func (m *mirror) answer(_ any, stream grpc.ServerStream) error {
	name, _ := grpc.MethodFromServerStream(stream)
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(name[1:], "/", ".")))
	if err != nil {
		return err
	}
	method := found.(protoreflect.MethodDescriptor)
	for {
		request := dynamicpb.NewMessage(method.Input())
		if err := stream.RecvMsg(request); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		raw, err := protojson.Marshal(request)
		if err != nil {
			return err
		}
		var text bytes.Buffer
		if err := json.Compact(&text, raw); err != nil {
			return err
		}
		m.asked = append(m.asked, string(method.Name())+" "+drawn.ReplaceAllString(text.String(), `"idempotencyKey":"drawn"`))
		if !method.IsStreamingClient() {
			break
		}
	}
	if m.refuse != nil {
		return m.refuse(stream.Context())
	}
	reply := dynamicpb.NewMessage(method.Output())
	fill(reply, 4)
	return stream.SendMsg(reply)
}

// drawn matches idempotency keys that the client generated.
var drawn = regexp.MustCompile(`"idempotencyKey":"[^"]{20,}"`)

// fill sets each field to its number or its name. No field signals a next page.
func fill(m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for i := 0; i < fields.Len() && depth > 0; i++ {
		f := fields.Get(i)
		one := func(nested func() protoreflect.Value) protoreflect.Value {
			switch f.Kind() {
			case protoreflect.MessageKind:
				v := nested()
				fill(v.Message(), depth-1)
				if name := f.Message().FullName(); name == "google.protobuf.Timestamp" || name == "google.protobuf.Duration" {
					v.Message().Set(f.Message().Fields().ByName("seconds"), protoreflect.ValueOfInt64(int64(f.Number())*1000))
				}
				return v
			case protoreflect.StringKind:
				return protoreflect.ValueOfString(string(f.Name()))
			case protoreflect.BytesKind:
				return protoreflect.ValueOfBytes(fmt.Appendf(nil, `{"%s":%d}`, f.Name(), f.Number()))
			case protoreflect.BoolKind:
				return protoreflect.ValueOfBool(f.Name() != "more" && f.Name() != "missing")
			case protoreflect.EnumKind:
				return protoreflect.ValueOfEnum(1)
			}
			n := f.Number() * 1000
			switch f.Kind() {
			case protoreflect.Int32Kind, protoreflect.Sint32Kind:
				return protoreflect.ValueOfInt32(int32(n))
			case protoreflect.Int64Kind, protoreflect.Sint64Kind:
				return protoreflect.ValueOfInt64(int64(n))
			case protoreflect.Uint32Kind:
				return protoreflect.ValueOfUint32(uint32(n))
			}
			return protoreflect.ValueOfUint64(uint64(n))
		}
		switch {
		case f.IsMap():
			all := m.Mutable(f).Map()
			value := protoreflect.ValueOfString("value of " + string(f.Name()))
			if f.MapValue().Kind() == protoreflect.MessageKind {
				value = all.NewValue()
				fill(value.Message(), depth-1)
			}
			all.Set(protoreflect.ValueOfString("key").MapKey(), value)
		case f.IsList():
			all := m.Mutable(f).List()
			all.Append(one(all.NewElement))
		default:
			m.Set(f, one(func() protoreflect.Value { return m.NewField(f) }))
		}
	}
}

// mirrored are calls with all their options set.
var mirrored = []struct {
	name string
	call func(context.Context, *client.Client) (any, error)
}{
	{"secret", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Secrets.Get(ctx, "app/db", client.GetOptions{Version: 3, Consistency: client.Bounded(time.Minute)})
	}},
	{"put", func(ctx context.Context, c *client.Client) (any, error) {
		cas := uint64(4)
		return c.Secrets.Put(ctx, "app/db", client.Data{"text": client.Text("a"), "json": client.JSON([]byte("5")), "binary": client.Binary([]byte{1})},
			client.PutOptions{CAS: &cas, WriteOptions: mine})
	}},
	{"list", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Secrets.List(ctx, "app", pageOptions)
	}},
	{"scan", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Secrets.Scan(ctx, "app", pageOptions)
	}},
	{"delete", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Secrets.Delete(ctx, "app/db", []uint64{1, 2}, mine)
	}},
	{"undelete", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Secrets.Undelete(ctx, "app/db", []uint64{1, 2}, mine)
	}},
	{"destroy", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Secrets.Destroy(ctx, "app/db", []uint64{1, 2}, mine)
	}},
	{"rollback", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Secrets.Rollback(ctx, "app/db", 2, client.PutOptions{WriteOptions: mine})
	}},
	{"metadata", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Secrets.GetMetadata(ctx, "app/db", client.AtLeast(7))
	}},
	{"change metadata", func(ctx context.Context, c *client.Client) (any, error) {
		most, cas, after := uint64(5), true, time.Hour
		return c.Secrets.PutMetadata(ctx, "app/db", client.MetadataChange{MaxVersions: &most, CASRequired: &cas,
			DeleteVersionAfter: &after, CustomMetadata: map[string]string{"a": "b"}, WriteOptions: mine})
	}},
	{"leave metadata", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Secrets.PutMetadata(ctx, "app/db", client.MetadataChange{WriteOptions: mine})
	}},
	{"delete metadata", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Secrets.DeleteMetadata(ctx, "app/db", mine)
	}},
	{"grant", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Leases.Grant(ctx,
			client.LeaseRequest{Prefix: "jobs", TTL: time.Minute, MaxTTL: time.Hour, Owner: "o", Data: client.Data{"a": client.Text("b")}, WriteOptions: mine})
	}},
	{"renew", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Leases.Renew(ctx, "jobs/a", time.Minute, mine)
	}},
	{"revoke", func(ctx context.Context, c *client.Client) (any, error) { return c.Leases.Revoke(ctx, "jobs/a", mine) }},
	{"revoke prefix", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Leases.RevokePrefix(ctx, "jobs", mine)
	}},
	{"remaining", func(ctx context.Context, c *client.Client) (any, error) { return c.Leases.Remaining(ctx, "jobs", 9) }},
	{"look up", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Leases.Lookup(ctx, "jobs/a", client.Consistency{})
	}},
	{"tree", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Leases.Tree(ctx, client.LeaseRoot{ID: "jobs/a", Accessor: "acc"}, client.Consistency{})
	}},
	{"walk", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Leases.Walk(ctx, "jobs", client.LeaseWalk{ExpiringWithin: time.Hour, Cursor: []byte("c"), Limit: 5})
	}},
	{"leases", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Leases.List(ctx, "jobs", pageOptions)
	}},
	{"read", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Paths.Read(ctx, "sys/mounts", client.PathOptions{WrapTTL: time.Minute, Parameters: map[string][]string{"a": {"b", "c"}}, WriteOptions: mine})
	}},
	{"download", func(ctx context.Context, c *client.Client) (any, error) {
		var file strings.Builder
		answer, err := c.Paths.Download(ctx, "pki/crl", &file, client.PathOptions{Parameters: map[string][]string{"a": {"b"}}, WriteOptions: mine})
		return []any{answer, file.String()}, err
	}},
	{"scan paths", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Paths.Scan(ctx, "a", client.PathOptions{WriteOptions: mine})
	}},
	{"help", func(ctx context.Context, c *client.Client) (any, error) { return c.Paths.Help(ctx, "sys/mounts") }},
	{"write", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Paths.Write(ctx, "sys/mounts/a", map[string]any{"type": "kv"}, client.PathOptions{WriteOptions: mine})
	}},
	{"patch", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Paths.Patch(ctx, "a", map[string]any{"b": nil}, client.PathOptions{WriteOptions: mine})
	}},
	{"status", func(ctx context.Context, c *client.Client) (any, error) { return c.Status(ctx) }},
	{"init", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Operator.Init(ctx, client.InitRequest{Shares: 5, Threshold: 3})
	}},
	{"unseal", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Operator.Unseal(ctx, client.NewShare("s"))
	}},
	{"unseal again", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Operator.RestartUnseal(ctx, client.NewShare("s"))
	}},
	{"reset unseal", func(ctx context.Context, c *client.Client) (any, error) { return c.Operator.ResetUnseal(ctx) }},
	{"join token", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Operator.CreateJoinToken(ctx, time.Hour)
	}},
	{"members", func(ctx context.Context, c *client.Client) (any, error) {
		members, index, err := c.Operator.Members(ctx)
		return []any{members, index}, err
	}},
	{"remove", func(ctx context.Context, c *client.Client) (any, error) {
		return nil, c.Operator.RemoveMember(ctx, "n1")
	}},
	{"leave", func(ctx context.Context, c *client.Client) (any, error) { return c.Operator.Leave(ctx) }},
	{"transfer", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Operator.TransferLeadership(ctx, "n1")
	}},
	{"begin", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Operator.Begin(ctx, client.MakeShares, client.Terms{Share: client.NewShare("s"), Recipients: []string{"r"}, NewShares: 5, NewThreshold: 3})
	}},
	{"agree", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Operator.Agree(ctx, client.Agreement{Act: client.MakeShares, Nonce: "n"}, client.NewShare("s"))
	}},
	{"abandon", func(ctx context.Context, c *client.Client) (any, error) {
		return nil, c.Operator.Abandon(ctx, client.MakeRootToken, client.NewShare("s"))
	}},
	{"authority", func(ctx context.Context, c *client.Client) (any, error) { return c.Operator.BeginAuthority(ctx) }},
	{"finish authority", func(ctx context.Context, c *client.Client) (any, error) { return c.Operator.FinishAuthority(ctx) }},
	{"restore", func(ctx context.Context, c *client.Client) (any, error) {
		return c.Snapshots.Restore(ctx, strings.NewReader("snapshot"), []client.Share{client.NewShare("s")})
	}},
	{"adopt", func(ctx context.Context, c *client.Client) (any, error) { return c.Snapshots.Adopt(ctx) }},
}

var (
	mine        = client.WriteOptions{IdempotencyKey: "mine"}
	pageOptions = client.ListOptions{After: "m", Limit: 5}
)

// client returns a client for a mirror node.
func (m *mirror) client(t *testing.T) *client.Client {
	t.Helper()
	ca, cert := authority(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.Creds(credentials.NewServerTLSFromCert(&cert)), grpc.UnknownServiceHandler(m.answer))
	go server.Serve(listener) //nolint:errcheck // it ends with Stop
	t.Cleanup(server.Stop)
	c, err := client.New(client.Config{Addresses: []string{listener.Addr().String()}, CAPEM: ca, Token: client.NewToken("t")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // the server may be gone
	return c
}

// Every call sends all its arguments and returns the whole response. testdata/calls.txt records both.
func TestCallsLoseNothing(t *testing.T) {
	m := &mirror{}
	c := m.client(t)
	var got strings.Builder
	for _, call := range mirrored {
		m.asked = nil
		answer, err := call.call(t.Context(), c)
		if err != nil {
			t.Fatalf("%s: %v", call.name, err)
		}
		raw, err := json.Marshal(answer)
		if err != nil {
			t.Fatalf("%s: %v", call.name, err)
		}
		fmt.Fprintf(&got, "== %s\n> %s\n< %s\n", call.name, strings.Join(m.asked, "\n> "), raw)
	}
	golden(t, "testdata/calls.txt", got.String())
}

// Every rejected call returns an error that names the operation, and nothing that could be mistaken for a result.
func TestCallsTellOfRefusals(t *testing.T) {
	c := (&mirror{refuse: denied}).client(t)
	for _, call := range mirrored {
		answer, err := call.call(t.Context(), c)
		e := client.AsError(err)
		if e == nil || e.Reason != client.ReasonDenied || e.Activity == "" {
			t.Errorf("%s: %v", call.name, err)
		}
		if text := strings.ReplaceAll(fmt.Sprint(answer), "0001-01-01", ""); strings.ContainsAny(text, "123456789") {
			t.Errorf("%s: refused with the answer %s", call.name, text)
		}
	}
}

// A large snapshot takes longer than the default timeout, and key holders much longer.
func TestRestoreHasNoDefaultTimeout(t *testing.T) {
	limited := make(chan bool, 1)
	m := &mirror{refuse: func(ctx context.Context) error {
		_, has := ctx.Deadline()
		limited <- has
		return denied(ctx)
	}}
	if _, err := m.client(t).Snapshots.Restore(t.Context(), strings.NewReader("snapshot"), nil); !errors.Is(err, client.ErrDenied) {
		t.Fatal(err)
	}
	if <-limited {
		t.Error("the call has a deadline")
	}
}
