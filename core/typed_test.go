package core

import (
	"crypto/sha256"
	"maps"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A request names its mount as the list of mounts shows it; the default is secret/.
func TestMountOfTypedRequests(t *testing.T) {
	t.Parallel()
	for sent, want := range map[string]string{"": "secret/", "secret": "secret/", "secret/": "secret/", "team/a/": "team/a/",
		"/": "", "a//b": "", "../secret": "", "a\x00b": "", "/a": ""} {
		q, err := typedRequest(&conclavev1.GetSecretRequest{Mount: sent, Path: "x"})
		if (err == nil) != (want != "") || err == nil && (q.typed.mount != want || q.Path != want+"data/x") {
			t.Errorf("%q is %+v, %v; want %q", sent, q, err, want)
		}
	}
}

// Idempotency records are compatible across releases: the name of a typed request, its hash, and the encoding of its response
// never change.
func TestTypedReceiptsStayAsTheyAre(t *testing.T) {
	t.Parallel()
	q, err := typedRequest(&conclavev1.PutSecretRequest{Path: "a/b", Cas: new(uint64(7)), Data: map[string]*conclavev1.Field{
		"n": {Kind: &conclavev1.Field_Json{Json: "1"}}, "k": {Kind: &conclavev1.Field_Text{Text: "v"}}},
		Write: &conclavev1.WriteOptions{IdempotencyKey: "key"}})
	if err != nil {
		t.Fatal(err)
	}
	o, err := idempotencyOf(q.idempotencyName(), q)
	if err != nil {
		t.Fatal(err)
	}
	const said = "/conclave.v1.Secrets/Put\x00" +
		"\x0a\x03a/b" + "\x12\x08\x0a\x01k\x12\x03\x0a\x01v" + "\x12\x08\x0a\x01n\x12\x03\x1a\x011" + "\x18\x07" + "\x2a\x05\x0a\x03key"
	if o.key != "key" || o.method != "/conclave.v1.Secrets/Put" || o.digest != sha256.Sum256([]byte(said)) {
		t.Errorf("the receipt is for %q of %s with the digest %x", o.key, o.method, o.digest)
	}
	kept, err := o.encode(&conclavev1.PutSecretResponse{Version: &conclavev1.VersionInfo{Version: 3}})
	if err != nil || string(kept) != "\x0a\x02\x08\x03" {
		t.Errorf("the answer is kept as %q, %v", kept, err)
	}
}

// A completed write is replayed on a retry, even if its mount is gone.
func TestTypedReceiptOfAMountThatIsGone(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	do := func(verb engine.Verb, body string) {
		t.Helper()
		in, err := engine.ParseBody([]byte(body))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := h.pipeline.Serve(t.Context(), h.root, Request{Verb: verb, Path: "sys/mounts/team", Input: engine.Input{Body: in}}); err != nil {
			t.Fatal(err)
		}
	}
	do(engine.VerbWrite, `{"type": "kv", "options": {"version": "2"}}`)
	put := &conclavev1.PutSecretRequest{Mount: "team", Path: "x", Data: text("v"), Write: &conclavev1.WriteOptions{IdempotencyKey: "key"}}
	first, err := h.put(put)
	if err != nil {
		t.Fatal(err)
	}
	again, err := h.put(put)
	if err != nil || !proto.Equal(first, again) {
		t.Errorf("while the mount is there: %v, %v; want %v", again, err, first)
	}
	do(engine.VerbDelete, "")
	again, err = h.put(put)
	if err != nil || again.Index != first.Index || again.Version.Version != 1 {
		t.Errorf("when the mount has gone: %v, %v; want %v", again, err, first)
	}
	put.Write.IdempotencyKey = "another"
	_, err = h.put(put)
	want(t, err, conclavev1.Reason_REASON_NOT_FOUND)
}

// A join token's response has its expiry, which only the commit determines. With an idempotency key, retries get the same token.
func TestJoinTokenIsMadeOnce(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	r := &conclavev1.CreateJoinTokenRequest{Write: &conclavev1.WriteOptions{IdempotencyKey: "key"}}
	made, err := Send[*conclavev1.CreateJoinTokenResponse](t.Context(), h.pipeline, h.root, r)
	if err != nil {
		t.Fatal(err)
	}
	end := timestamppb.New(h.ledger.Now().Add(defaultJoinTTL))
	h.ledger.Advance(time.Minute)
	if again, err := Send[*conclavev1.CreateJoinTokenResponse](t.Context(), h.pipeline, h.root, r); err != nil || !proto.Equal(made, again) {
		t.Errorf("again: %v, %v; want %v", again, err, made)
	}
	if !proto.Equal(made.ExpiresAt, end) {
		t.Errorf("it ends %v, want %v", made.ExpiresAt.AsTime(), end.AsTime())
	}
	h.ledger.Advance(defaultJoinTTL)
	if next, err := Send[*conclavev1.CreateJoinTokenResponse](t.Context(), h.pipeline, h.root, r); err != nil || next.Token == made.Token {
		t.Errorf("after its end the token is given again: %v", err)
	}
}

// A message that no mount serves is rejected, and so is an unknown method name.
func TestMessagesThatNobodyAnswers(t *testing.T) {
	t.Parallel()
	if q, err := typedRequest(&conclavev1.JoinRequest{}); err == nil {
		t.Errorf("to join is a request to %s", q.Path)
	}
	for method, good := range map[string]bool{"/conclave.v1.Secrets/Get": true, "/conclave.v1.Secrets/Guess": false, "/conclave.v1/Secrets": false, "": false} {
		if answer, err := responseOf(method); (err == nil) != good {
			t.Errorf("%q answers %T, %v", method, answer, err)
		}
	}
}

// A typed request gets a typed response, and never something that it has no field for, such as a token or a leased credential.
func TestMessagesAreAnsweredWithMessages(t *testing.T) {
	t.Parallel()
	whole, match := &conclavev1.GetSecretResponse{}, engine.Match{Route: &engine.Route{Path: "x"}}
	for name, c := range map[string]struct {
		answer engine.Answer
		good   bool
	}{
		"a message": {engine.Answer{Data: whole}, true}, "nothing": {engine.Answer{}, false},
		"a token, too":      {engine.Answer{Data: whole, Login: &engine.Login{}}, false},
		"a credential, too": {engine.Answer{Data: whole, Intent: &engine.Intent{}}, false},
	} {
		if _, err := typedReply(c.answer, match); (err == nil) != c.good {
			t.Errorf("%s: %v, want it answered: %v", name, err, c.good)
		}
	}
}

// Rules check each field of a request once: the body takes precedence over the query, and the first query value over later ones.
func TestWhatRulesJudge(t *testing.T) {
	t.Parallel()
	q := &Request{Input: engine.Input{Body: engine.Object{"both": []byte(`"body"`), "number": []byte(`7`), "broken": []byte(`{`)},
		Query: map[string][]string{"both": {"query"}, "many": {"first", "second"}, "none": {}}}}
	got := map[string]any{}
	for name, value := range q.parameters() {
		if _, twice := got[name]; twice {
			t.Errorf("%s is judged twice", name)
		}
		got[name] = value
	}
	if want := map[string]any{"both": "body", "number": 7.0, "broken": "{", "many": "first"}; !maps.Equal(got, want) {
		t.Errorf("judged are %v, want %v", got, want)
	}
	for _, q := range []*Request{q, {Input: engine.Input{Query: map[string][]string{"a": {"1"}, "b": {"2"}}}}} {
		for range q.parameters() { // the first may decide
			break
		}
	}
}

// A message with invalid text cannot be checked by the rules, so a rule that allows only some fields denies it.
func TestRulesRefuseWhatTheyCannotSee(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	c := h.with(`path "secret/data/a" { capabilities = ["create", "update"] allowed_parameters = { "data" = [] } }`)
	for sent, good := range map[string]bool{"whole": true, "\xff": false} {
		_, err := Send[*conclavev1.PutSecretResponse](t.Context(), h.pipeline, c, &conclavev1.PutSecretRequest{Path: "a", Data: text(sent)})
		if good && err != nil {
			t.Errorf("%q: %v", sent, err)
		} else if !good {
			want(t, err, conclavev1.Reason_REASON_DENIED)
		}
	}
}
