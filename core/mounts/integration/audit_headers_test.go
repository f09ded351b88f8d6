package integration_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// The audit log shows the configured headers, in plaintext or hashed, for each request that is routed to a mount, even a denied
// one. It never has a credential in plaintext.
func TestAuditedHeaders(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	const path = "sys/config/auditing/request-headers"
	o.Must(o.Root, write, path+"/X-Request-Id", `{}`)
	o.Must(o.Root, write, path+"/Authorization", `{"hmac": true}`)
	o.Must(o.Root, write, path+"/absent", `{"hmac": "true"}`)
	for _, name := range []string{"authorization", "X-Vault-Token", "Cookie", "Proxy-Authorization", "a b", "é"} {
		o.MustFail(o.Root, write, path+"/"+name, `{"hmac": false}`)
	}
	caller := o.Root
	caller.Header = http.Header{"X-Request-Id": {"7", "8"}, "Authorization": {"Bearer x"}, "User-Agent": {"curl"}}.Values
	want := []audit.RequestHeader{{Name: "x-request-id", Values: []string{"7", "8"}}, {Name: "authorization", Values: []string{"Bearer x"}, Hashed: true}}
	o.Must(caller, write, "secret/data/a", `{"data": {"k": "v"}}`)
	if got := o.Audit.Last().Headers; !cmp.Equal(got, want) {
		t.Errorf("the record has %+v, want %+v", got, want)
	}
	// An unauthenticated caller could fill the disk with them.
	stranger := core.Caller{Header: http.Header{"X-Request-Id": {"9", "10"}, "Authorization": {strings.Repeat("x", 129)}}.Values}
	brief := []audit.RequestHeader{{Name: "x-request-id", Values: []string{"9"}}, {Name: "authorization", Values: []string{}, Hashed: true}}
	if _, err := o.Send(stranger, read, "secret/data/a", ""); err == nil || !cmp.Equal(o.Audit.Last().Headers, brief) {
		t.Errorf("the record of a refused request has %+v (%v)", o.Audit.Last().Headers, err)
	}
	if got := coretest.Data(t, o.Must(o.Root, read, path, "")); fmt.Sprint(got) != "map[headers:map[absent:map[hmac:true] "+
		"authorization:map[hmac:true] x-request-id:map[hmac:false]]]" {
		t.Errorf("the list is %v", got)
	}
	if got := coretest.Data(t, o.Must(o.Root, read, path+"/X-Request-ID", "")); fmt.Sprint(got) != "map[X-Request-ID:map[hmac:false]]" {
		t.Errorf("one header is %v", got)
	}
	o.Must(o.Root, engine.VerbDelete, path+"/X-Request-Id", "")
	o.MustFail(o.Root, read, path+"/X-Request-Id", "")
	o.Must(caller, read, "secret/data/a", "")
	if got := o.Audit.Last().Headers; !cmp.Equal(got, want[1:]) {
		t.Errorf("after one is left out: %+v", got)
	}
	for i := range 30 {
		o.Must(o.Root, write, fmt.Sprintf("%s/h%d", path, i), `{}`)
	}
	o.Must(o.Root, write, path+"/h0", `{"hmac": true}`)
	o.MustFail(o.Root, write, path+"/one-more", `{}`)
}
