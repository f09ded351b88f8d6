package conformance_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
)

// A deny holds below a wildcard that grants the mount, and the counterpart hears nothing of the request. A login needs no permission, so
// for an auth method the deny is on its users or roles.
func TestDeny(t *testing.T) {
	forAll(t, func(w *world) {
		w.setUp()
		denied := w.get
		if w.login != "" && w.mountable() {
			denied = request{read, w.access[0], ""}
		}
		grants := w.grants() + `path "auth/m/*" { capabilities = ["read"] }`
		w.PutPolicy("ann", grants)
		_, err := w.send(w.ann, denied)
		w.must(err)
		w.PutPolicy("ann", grants+fmt.Sprintf("\npath %q { capabilities = [\"deny\"] }", w.full(denied.path)))
		w.hook.Actions()
		if _, err := w.send(w.ann, denied); !coretest.IsDenied(err) {
			w.T.Errorf("got %v, want a denial", err)
		}
		if sent := w.hook.Actions(); sent != nil {
			w.T.Errorf("the counterpart has got %q", sent)
		}
	})
}

// suspect is the identity that obtains the credentials.
func (w *world) suspect() string {
	if w.login == "" || !w.mountable() {
		return "staff/ann"
	}
	return strings.TrimPrefix(w.path, "auth/") + w.login
}
