package core_test

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	//lint:ignore SA1019 released scanners match secrets with this function
	"github.com/cloudflare/circl/oprf"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/internal/ledgertest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

const readsAll = `path "secret/data/*" { capabilities = ["read"] } path "old/*" { capabilities = ["read"] }`

// A value is found in every stored version and form until it is removed. A new value is found immediately, on every node.
func TestMatchesAreFound(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/mounts/old", `{"type": "kv", "options": {"version": "1"}}`)
	s := o.NewScanner(readsAll)
	if found := s.Find("correct-horse-1"); found != "" {
		t.Errorf("an empty cluster keeps %s", found)
	}
	o.Must(o.Root, write, "secret/data/app/db", `{"data": {"password": "correct-horse-1", "host": "db.example.com"}}`)
	o.Must(o.Root, write, "secret/data/app/db", `{"data": {"password": "correct-horse-2", "host": "db.example.com"}}`)
	o.Must(o.Root, write, "secret/data/key",
		`{"data": {"file": "{\"private_key\": \"line one\\nline two\"}", "url": "postgres://app:in-the-url@db/shop", "short": "hunter2"}}`)
	o.Must(o.Root, write, "old/app", `{"token": "of-version-one\n", "other": "correct-horse-2"}`)
	all := map[string]string{
		"correct-horse-1":    "kept secret/app/db#password@1:old",
		"correct-horse-2":    "kept old/app#other@1:current secret/app/db#password@2:current",
		"db.example.com":     "kept secret/app/db#host@2:current",
		"line one\nline two": "kept secret/key#file@1:current",
		"in-the-url":         "kept secret/key#url@1:current",
		"of-version-one":     "kept old/app#token@1:current",
		"hunter2":            "",
		"correct-horse-3":    "",
	}
	for value, want := range all {
		if got := s.Find(value); got != want {
			t.Errorf("%q: %q, want %q", value, got, want)
		}
	}
	first, second := o.Pipeline, o.NewNode()
	o.Pipeline = second
	for value, want := range all {
		if got := s.Find(value); got != want {
			t.Errorf("another node says of %q: %q, want %q", value, got, want)
		}
	}
	for _, p := range []*core.Pipeline{first, second} { // both have an index by now
		o.Pipeline = p
		o.Must(o.Root, write, "secret/data/new", fmt.Sprintf(`{"data": {"k": "brand-new-%p"}}`, p))
		for _, node := range []*core.Pipeline{first, second} {
			o.Pipeline = node
			if got := s.Find(fmt.Sprintf("brand-new-%p", p)); !strings.HasPrefix(got, "kept secret/new#k@") {
				t.Errorf("a new value: %q", got)
			}
		}
	}
	o.Must(o.Root, engine.VerbDelete, "secret/data/app/db", "")
	o.Must(o.Root, write, "secret/destroy/app/db", `{"versions": [1]}`)
	o.Must(o.Root, write, "old/app", `{"other": "overwritten"}`)
	for _, value := range []string{"correct-horse-1", "correct-horse-2", "of-version-one", "db.example.com"} {
		if got := s.Find(value); got != "" {
			t.Errorf("%q is gone: %q", value, got)
		}
	}
	// A recreated secret has version 1 again, with another value.
	o.Must(o.Root, write, "secret/data/again", `{"data": {"k": "before-the-end"}}`)
	if got := s.Find("before-the-end"); got != "kept secret/again#k@1:current" {
		t.Errorf("before a secret ends: %q", got)
	}
	o.Must(o.Root, engine.VerbDelete, "secret/metadata/again", "")
	o.Must(o.Root, write, "secret/data/again", `{"data": {"k": "after-the-end"}}`)
	if before, after := s.Find("before-the-end"), s.Find("after-the-end"); before != "" || after != "kept secret/again#k@1:current" {
		t.Errorf("after a secret was made anew: %q and %q", before, after)
	}
	o.Must(o.Root, write, "secret/undelete/app/db", `{"versions": [2]}`)
	if got := s.Find("correct-horse-2"); got != "kept secret/app/db#password@2:current" {
		t.Errorf("a version that was brought back: %q", got)
	}
}

// A version that expires is matched until then.
func TestExpiredVersionsAreNotMatched(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	s := o.NewScanner(readsAll)
	o.Must(o.Root, write, "secret/metadata/x", `{"delete_version_after": "1h"}`)
	o.Must(o.Root, write, "secret/data/x", `{"data": {"k": "correct-horse"}}`)
	o.Must(o.Root, write, "secret/data/lasts", `{"data": {"k": "stable-donkey"}}`)
	o.Must(o.Root, write, "secret/metadata/lasts", `{"delete_version_after": "1h"}`)
	o.Must(o.Root, write, "secret/data/lasts", `{"data": {"k": "stable-donkey"}}`)
	if got := s.Find("correct-horse"); got != "kept secret/x#k@1:current" {
		t.Errorf("before: %q", got)
	}
	o.Ledger.Ledger.(*ledgertest.Ledger).Advance(2 * time.Hour)
	if got := s.Find("correct-horse"); got != "" {
		t.Errorf("after: %q", got)
	}
	if got := s.Find("stable-donkey"); got != "kept secret/lasts#k@1:old" {
		t.Errorf("only the newer of two versions has expired: %q", got)
	}
}

// A location is revealed only with permission to read or list it; any caller that may ask learns that the value is stored. The
// audit log records every location.
func TestMatchesKeepToRights(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "secret/data/app/db", `{"data": {"password": "correct-horse"}}`)
	o.Must(o.Root, write, "secret/data/high-up", `{"data": {"password": "correct-horse"}}`)
	for rules, want := range map[string]string{
		"": "kept",
		`path "secret/data/app/*" { capabilities = ["read"] }`:    "kept secret/app/db#password@1:current",
		`path "secret/data/app/*" { capabilities = ["update"] }`:  "kept",
		`path "secret/metadata/app/" { capabilities = ["list"] }`: "kept secret/app/db#password@1:current",
		`path "secret/metadata/" { capabilities = ["list"] }`:     "kept secret/high-up#password@1:current",
		`path "secret/*" { capabilities = ["read", "list"] } path "secret/data/app/*" { capabilities = ["deny"] } path ` +
			`"secret/metadata/app/*" { capabilities = ["deny"] }`: "kept secret/high-up#password@1:current",
		`path "secret/data/*" { capabilities = ["read"] } path "secret/data/app/db" ` +
			`{ capabilities = ["deny"] }`: "kept secret/high-up#password@1:current",
		`path "secret/data/app/db" { capabilities = ["read"] } path "secret/data/high-up" { ` +
			`capabilities = ["read"] }`: "kept secret/app/db#password@1:current secret/high-up#password@1:current",
	} {
		s := o.NewScanner(rules)
		s.Traffic.Reset()
		if got := s.Find("correct-horse"); got != want {
			t.Errorf("%s: %q, want %q", rules, got, want)
		}
		for _, path := range []string{"app/db", "high-up"} {
			if !strings.Contains(want, path) && strings.Contains(s.Traffic.String(), path) {
				t.Errorf("%s: the answer has %s:\n%s", rules, path, s.Traffic.String())
			}
		}
		var recorded []string
		for _, e := range o.Audit.Entries[len(o.Audit.Entries)-3:] {
			if e.Operation == "match" {
				recorded = append(recorded, e.Path+" "+string(e.Response.JSON)+" "+e.Auth.DisplayName)
			}
		}
		slices.Sort(recorded)
		if len(recorded) != 2 || !strings.HasPrefix(recorded[0], `secret/data/app/db {"field":"password","told":`) ||
			!strings.HasPrefix(recorded[1], "secret/data/high-up ") {
			t.Errorf("%s: recorded %q", rules, recorded)
		}
	}
	nobody := o.CallerWith("p", readsAll)
	for path, verb := range map[string]engine.Verb{"sys/match/index": read, "sys/match/evaluate": write, "sys/match/tell": write} {
		_, err := o.Send(nobody, verb, path, "")
		coretest.WantReason(t, err, conclavev1.Reason_REASON_DENIED)
	}
}

// A mount is excluded from matching as soon as matching is disabled for it.
func TestMatchingIsSwitchedOff(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	s := o.NewScanner(readsAll)
	o.Must(o.Root, write, "secret/data/x", `{"data": {"k": "correct-horse"}}`)
	o.Must(o.Root, write, "sys/mounts/private", `{"type": "kv", "options": {"version": "2", "match": "off"}}`)
	o.Must(o.Root, write, "private/data/x", `{"data": {"k": "correct-horse"}}`)
	for _, c := range []struct{ option, want string }{{"on", "kept secret/x#k@1:current"}, {"off", ""}, {"on", "kept secret/x#k@1:current"}} {
		o.Must(o.Root, write, "sys/mounts/secret/tune", `{"options": {"match": "`+c.option+`"}}`)
		if got := s.Find("correct-horse"); got != c.want {
			t.Errorf("%s: %q, want %q", c.option, got, c.want)
		}
	}
	_, err := o.Send(o.Root, write, "sys/mounts/secret/tune", `{"options": {"match": "no"}}`)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	_, err = o.Send(o.Root, write, "sys/mounts/other", `{"type": "kv", "options": {"match": "no"}}`)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
}

// The traffic contains no value of either side, no hash of one, and no HMAC under a known key. The index is useless without an
// evaluation: it contains nothing that can be computed from a value and the traffic.
func TestTheLineHidesValues(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	kept, asked := []string{"correct-horse-1", "correct-horse-2"}, []string{"correct-horse-1", "candidate-of-the-scanner"}
	for i, v := range kept {
		o.Must(o.Root, write, fmt.Sprint("secret/data/", i), `{"data": {"k": "`+v+`"}}`)
	}
	s := o.NewScanner("")
	for _, v := range asked {
		s.Find(v)
	}
	var seen []byte // the traffic, and its decoded strings
	seen = append(seen, s.Traffic.Bytes()...)
	for _, part := range strings.FieldsFunc(s.Traffic.String(), func(r rune) bool { return strings.ContainsRune("\"{}:, \n", r) }) {
		if raw, err := base64.StdEncoding.DecodeString(part); err == nil {
			seen = append(seen, raw...)
		}
	}
	public := [][]byte{nil, []byte("conclave match"), []byte("OPRFV1-"), s.Caller.Token.Expose()}
	for _, v := range append(kept, asked...) {
		traces := [][]byte{[]byte(v)}
		for _, key := range public {
			small, large := hmac.New(sha256.New, key), hmac.New(sha512.New, key)
			small.Write([]byte(v))
			large.Write([]byte(v))
			traces = append(traces, small.Sum(nil), large.Sum(nil))
		}
		plain, long := sha256.Sum256([]byte(v)), sha512.Sum512([]byte(v))
		element := oprf.SuiteRistretto255.Group().HashToElement([]byte(v), []byte("HashToGroup-OPRFV1-\x00-ristretto255-SHA512"))
		point, err := element.MarshalBinaryCompress()
		if err != nil {
			t.Fatal(err)
		}
		for _, trace := range append(traces, plain[:], long[:], point) {
			for _, form := range [][]byte{trace[:8], []byte(hex.EncodeToString(trace[:8])), []byte(base64.StdEncoding.EncodeToString(trace)[:10])} {
				if bytes.Contains(seen, form) {
					t.Errorf("the line shows %x of %s", form, v)
				}
			}
		}
	}
	// As a control, the same search does find the output, which only an evaluation gives.
	outputs, err := s.Evaluate(kept[1])
	if err != nil || !bytes.Contains(seen, outputs[0][:8]) {
		t.Errorf("the index lacks a value that is kept: %v", err)
	}
	if again, err := s.Evaluate(kept[1]); err != nil || !bytes.Equal(again[0], outputs[0]) {
		t.Errorf("the output of a value is another one the second time: %v", err)
	}
	if sent := strings.Split(s.Traffic.String(), "\n"); sent[len(sent)-2] == sent[len(sent)-3] {
		t.Error("a value is blinded in the same way twice, so the node sees that it is the same")
	}
}

// Each evaluation may be a guess, so their number is limited per identity, across all nodes and tokens.
//
// An evaluation yields after each element, so parallel tests would slow it down, and in real time it could time out.
func TestEvaluationsAreLimited(t *testing.T) {
	if testenv.Short(t) {
		t.Skip("a long sweep of requests, one at a time")
	}
	coretest.InVirtualTime(t, evaluationsAreLimited)
}

func evaluationsAreLimited(t *testing.T) {
	o := coretest.New(t)
	s := o.NewScanner("")
	element, err := oprf.SuiteRistretto255.Group().Generator().MarshalBinaryCompress()
	if err != nil {
		t.Fatal(err)
	}
	send := func(n int) error {
		t.Helper()
		var got struct{ Count int }
		err := s.Call(write, "sys/match/evaluate", `{"blinded": "`+base64.StdEncoding.EncodeToString(bytes.Repeat(element, n))+`"}`, &got)
		if err == nil && got.Count != n {
			t.Errorf("%d were evaluated of %d", got.Count, n)
		}
		return err
	}
	coretest.WantReason(t, send(4097), conclavev1.Reason_REASON_INVALID)
	for _, bad := range []string{`{}`, `{"blinded": ""}`, `{"blinded": "AAAA"}`, `{"blinded": "?"}`,
		`{"blinded": "` + base64.StdEncoding.EncodeToString(make([]byte, 32)) + `"}`} {
		_, err := o.Send(s.Caller, write, "sys/match/evaluate", bad)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	}
	for _, bad := range []string{`{}`, `{"outputs": "AAAA"}`, `{"outputs": "` + base64.StdEncoding.EncodeToString(make([]byte, 64*101)) + `"}`} {
		_, err := o.Send(s.Caller, write, "sys/match/tell", bad)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	}
	for _, bad := range []string{`{}`, `{"evaluations_per_hour": 4095}`, `{"evaluations_per_hour": 1000000001}`} {
		_, err := o.Send(o.Root, write, "sys/match/config", bad)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	}
	o.Must(o.Root, write, "sys/match/config", `{"evaluations_per_hour": 5000}`)
	if got := coretest.Data(t, o.Must(o.Root, read, "sys/match/config", ""))["evaluations_per_hour"]; fmt.Sprint(got) != "5000" {
		t.Errorf("the limit is %v", got)
	}
	if err := send(4096); err != nil {
		t.Fatal(err)
	}
	o.Pipeline = o.NewNode()
	if err := send(900); err != nil {
		t.Errorf("the last before the limit: %v", err)
	}
	err = send(100)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_QUOTA)
	var refused *core.Error
	if !errors.As(err, &refused) || refused.RetryAfter < time.Minute-time.Second || refused.RetryAfter > 72*time.Second {
		t.Errorf("100 are earned in 72 seconds, and 4 are left: try again after %v", refused.RetryAfter)
	}
	root := &coretest.Scanner{Harness: o, Caller: o.Root}
	if _, err := root.Evaluate("correct-horse"); err != nil {
		t.Errorf("a root token: %v", err)
	}
	o.Ledger.Ledger.(*ledgertest.Ledger).Advance(30 * time.Minute)
	if err := send(2500); err != nil {
		t.Errorf("half an hour later: %v", err)
	}
	coretest.WantReason(t, send(10), conclavev1.Reason_REASON_QUOTA)
}

// A sealed node matches nothing, and drops its index.
func TestSealedNodesMatchNothing(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	s := o.NewScanner(readsAll)
	o.Must(o.Root, write, "secret/data/x", `{"data": {"k": "correct-horse"}}`)
	if got := s.Find("correct-horse"); got == "" {
		t.Fatal("nothing is found")
	}
	if err := o.Gate.Close(); err != nil {
		t.Fatal(err)
	}
	for path, verb := range map[string]engine.Verb{"sys/match/index": read, "sys/match/evaluate": write, "sys/match/tell": write} {
		_, err := o.Send(s.Caller, verb, path, `{}`)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_SEALED)
	}
}

// A rotated password in its grace period is distinguished from a revoked one.
func TestMatchesInTheirGracePeriod(t *testing.T) {
	t.Parallel()
	o, v, rotator := coretest.NewVendor(t)
	v.Passwords = []string{"first-password"}
	o.Must(o.Root, write, "secret/data/app/api", `{"data": {"user": "billing", "key": "first-password"}}`)
	o.Must(o.Root, write, "secret/rotators/app/api", rotator)
	s := o.NewScanner(readsAll)
	if got := s.Find("first-password"); got != "kept secret/app/api#key@2:current" {
		t.Errorf("before the rotation: %q", got)
	}
	o.Must(o.Root, write, "secret/rotate/app/api", `{}`)
	if got := s.Find("first-password"); got != "kept secret/app/api#key@2:grace until 2026-01-01T01:00:00Z" {
		t.Errorf("after the rotation: %q", got)
	}
	if got := s.Find(o.VendorKey()); got != "kept secret/app/api#key@3:current" {
		t.Errorf("the new password: %q", got)
	}
	o.Must(o.Root, write, "secret/rotate/app/api", `{"now": true}`)
	if got := s.Find("first-password"); got != "kept secret/app/api#key@2:old" {
		t.Errorf("after its end: %q", got)
	}
}

// A node with too many values to index omits old ones first, and says so.
func TestTooManyValuesToMatch(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	s := o.NewScanner(readsAll)
	warnings := func() string { return strings.Join(o.Must(s.Caller, read, "sys/match/index", "").Warnings, " ") }
	for _, path := range []string{"a", "b", "c"} {
		for _, version := range []string{"old", "new"} {
			o.Must(o.Root, write, "secret/data/"+path, `{"data": {"k": "`+version+`-value-of-`+path+`"}}`)
		}
	}
	o.Gate.BoundMatches(5, time.Minute)
	if said := warnings(); !strings.Contains(said, "older versions") || strings.Contains(said, "secrets") {
		t.Errorf("warned %q", said)
	}
	for _, path := range []string{"a", "b", "c"} {
		if got := s.Find("old-value-of-" + path); got != "" {
			t.Errorf("an old value: %q", got)
		}
		if got := s.Find("new-value-of-" + path); got != "kept secret/"+path+"#k@2:current" {
			t.Errorf("a current value: %q", got)
		}
	}
	for _, path := range []string{"d", "e", "f", "g"} {
		o.Must(o.Root, write, "secret/data/"+path, `{"data": {"k": "new-value-of-`+path+`"}}`)
	}
	o.Gate.BoundMatches(3, time.Minute)
	if said := warnings(); !strings.Contains(said, "values of 4 secrets") {
		t.Errorf("warned %q", said)
	}
}

// A node that is still building its index reports how much is left, and returns no matches until it is done.
func TestMatchingTakesSeveralRequests(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	s := o.NewScanner(readsAll)
	for i := range 3 {
		o.Must(o.Root, write, fmt.Sprint("secret/data/", i), fmt.Sprintf(`{"data": {"k": "correct-horse-%d"}}`, i))
	}
	outputs, err := s.Evaluate("correct-horse-1")
	if err != nil {
		t.Fatal(err)
	}
	o.Gate.BoundMatches(1000, -time.Second)
	for path, request := range map[string]struct {
		verb engine.Verb
		body string
	}{"sys/match/index": {read, ""}, "sys/match/tell": {write, `{"outputs": "` + base64.StdEncoding.EncodeToString(outputs[0]) + `"}`}} {
		if got := coretest.Data(t, o.Must(s.Caller, request.verb, path, request.body)); fmt.Sprint(got["waiting"]) != "3" || fmt.Sprint(got["count"]) != "0" {
			t.Errorf("%s has not looked at 3 secrets, and says %v", path, got)
		}
	}
	o.Gate.BoundMatches(1000, time.Minute)
	if got := s.Find("correct-horse-1"); got != "kept secret/1#k@1:current" {
		t.Errorf("afterwards: %q", got)
	}
}

// Many scanners may share one identity, such as all of a team's pipelines. Their concurrent requests do not conflict.
func TestManyScannersOfOnePerson(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	s := o.NewScanner("")
	element, err := oprf.SuiteRistretto255.Group().Generator().MarshalBinaryCompress()
	if err != nil {
		t.Fatal(err)
	}
	body := engine.Object{"blinded": json.RawMessage(`"` + base64.StdEncoding.EncodeToString(element) + `"`)}
	var proposed atomic.Int64
	o.Ledger.Reject = func(*fsm.Batch) error {
		proposed.Add(1)
		return nil
	}
	var group sync.WaitGroup
	for range 200 {
		group.Go(func() {
			if _, err := o.Pipeline.Serve(t.Context(), s.Caller,
				core.Request{Verb: write, Path: "sys/match/evaluate", Input: engine.Input{Body: body}}); err != nil {
				t.Error(err)
			}
		})
	}
	group.Wait()
	if n := proposed.Load(); n != 200 {
		t.Errorf("200 requests needed %d commits", n)
	}
}

// The finder of a token learns whether it is valid and, with permission to look up tokens, how to revoke it. The token itself is
// never sent.
func TestLeakedTokensAreFound(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	_, living := o.CreateToken(`{"policies": ["team"], "display_name": "ci"}`)
	ended, gone := o.CreateToken(`{"policies": ["team"]}`)
	o.Must(ended, write, "auth/token/revoke-self", "")
	_, chosen := o.CreateToken(`{"id": "a-text-that-was-chosen"}`)
	digests := func(texts ...string) (all string) {
		for _, text := range texts {
			sum := sha256.Sum256([]byte(text))
			all += string(sum[:16])
		}
		return base64.StdEncoding.EncodeToString([]byte(all))
	}
	request := `{"digests": "` + digests(string(living.Text), string(gone.Text), string(chosen.Text), string(o.Root.Token.Expose())) + `"}`
	for rules, want := range map[string]string{
		"": "alive, -, -, alive",
		`path "auth/token/lookup-accessor" { capabilities = ["update"] }`: "token-ci until the end, -, -, root (root)",
	} {
		var got struct {
			Matches []struct {
				Alive, Root bool
				Accessor    string
				Name        string    `json:"display_name"`
				Expires     time.Time `json:"expire_time"`
			}
			Untold int
		}
		if err := o.NewScanner(rules).Call(write, "sys/match/tokens", request, &got); err != nil {
			t.Fatal(err)
		}
		var said []string
		for i, one := range got.Matches {
			switch {
			case !one.Alive:
				said = append(said, "-")
			case one.Accessor == "":
				said = append(said, "alive")
			case one.Root:
				said = append(said, one.Name+" (root)")
			case i == 0 && one.Accessor == living.Token.Accessor && !one.Expires.IsZero():
				said = append(said, one.Name+" until the end")
			}
		}
		if told := strings.Join(said, ", "); told != want {
			t.Errorf("with %q: %s, want %s", rules, told, want)
		}
		var recorded []string
		for _, e := range o.Audit.Entries[len(o.Audit.Entries)-3:] {
			if e.Operation == "match" {
				recorded = append(recorded, string(e.Response.JSON))
			}
		}
		slices.Sort(recorded)
		if len(recorded) != 2 || !strings.Contains(strings.Join(recorded, " "), living.Token.Accessor) ||
			!strings.Contains(strings.Join(recorded, " "), `"display_name":"root"`) {
			t.Errorf("recorded %q, want both that live", recorded)
		}
		if got.Untold != 1 {
			t.Errorf("%d tokens cannot be compared, want the one whose text was chosen", got.Untold)
		}
	}
}
