package conformance_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/access/issued"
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

// wantLockedOut checks that the suspect gets nothing new.
func (w *world) wantLockedOut() {
	w.T.Helper()
	if _, err := w.try(); err == nil {
		w.T.Error("the suspect still gets credentials")
	}
}

// returns reports whether a path is the name of what the subject's request returns. Names omit data/.
func (w *world) returns(name string) bool {
	return name == w.full(w.get.path) || name == strings.Replace(w.full(w.get.path), "/data/", "/", 1)
}

// names reports whether a report has a credential: by the path that has returned it, or by its serial number.
func (w *world) names(r *issued.Report, c credential) bool {
	return r != nil && slices.ContainsFunc(slices.Concat(r.Left, r.NotListed), func(i issued.Item) bool {
		return i.Why != "" && (w.returns(i.Path) || c.text("serial_number") != "" && strings.Contains(i.String(), c.text("serial_number")))
	})
}

// A credential that was issued to a suspended identity is revoked, or the response names it. One that all readers share is for an incident.
func TestSuspension(t *testing.T) {
	forAll(t, func(w *world) {
		w.setUp()
		first, second := w.obtain(), w.obtain()
		var done issued.Suspension
		w.must((&coretest.Responder{Usage: w.Usage, Caller: w.Root}).Do(w.ctx, write, "sys/identity/off/"+w.suspect(), nil, &done))
		w.settle()
		w.wantLockedOut()
		if shared := w.login == "" && w.json(first.data) == w.json(second.data); !shared && !w.grantsNothing && w.works(first) && !w.names(&done.Report, first) {
			w.T.Errorf("the credential still works, and the response is %+v", done)
		}
	})
}

// After an incident, nothing that the suspect has obtained works, unless the incident names it or waits for a person to replace it.
func TestIncident(t *testing.T) {
	t.Parallel()
	for name, moved := range map[string]bool{"in place": false, "after a move": true} {
		t.Run(name, func(t *testing.T) {
			forAll(t, func(w *world) {
				w.RecordToFile()
				w.setUp()
				leaked := w.obtain()
				w.Elapse(time.Second)
				if moved {
					w.move()
				}
				r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
				id := r.Open(incident.Wish{Identity: w.suspect(), Now: true}).ID
				for range 3 {
					r.ApproveAll(id)
					r.ConfirmAll(id, incident.RevokeLogin)
					w.settle()
				}
				w.wantLockedOut()
				i := r.Load(id)
				manual := slices.ContainsFunc(i.Steps, func(s incident.Step) bool {
					return s.Kind == incident.Replace && !s.Settled() && w.returns(s.Target)
				})
				if !manual && i.Left() > 0 {
					w.T.Errorf("the incident does not end: %+v", i.Steps)
				}
				w.caller, w.ann = w.Root, w.Root
				if !w.grantsNothing && w.works(leaked) && !manual && !w.names(i.StillValid, leaked) {
					w.T.Errorf("the credential still works after %+v, with %+v", i.Steps, i.StillValid)
				}
			})
		})
	}
}
