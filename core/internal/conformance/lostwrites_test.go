package conformance_test

import (
	"strings"
	"testing"
	"time"
)

// recoveredByHand has the features whose lost writes are only listed.
var recoveredByHand = map[string]bool{"cubbyhole/": true, "findings/": true, "identity/": true}

// The old site retires a credential in the writes that a promotion loses. After their recovery it does not work, and the one
// that was not retired is not revoked.
func TestRecoveryOfLostWrites(t *testing.T) {
	forAll(t, func(w *world) {
		w.setUp()
		first, second := w.obtain(), w.obtain()
		image := w.Snapshot()
		w.Advance(time.Second)
		retired := w.replace(first)
		spared := w.works(second)
		old := w.Promote(image)
		w.newLeader()
		w.adopt()
		list := w.Recover(old, true, w.path, w.path+"keys/orders/config") // transit retires a version with that setting
		w.settle()
		if strings.Contains(list, "cAnArY") || strings.HasPrefix(list, "failed ") {
			w.T.Errorf("the list is:\n%s", list)
		}
		byHand := recoveredByHand[w.entry.Path] && strings.HasPrefix(list, "manual other "+w.path)
		if retired && !byHand && w.works(first) || spared && !w.works(second) {
			w.T.Errorf("the retired credential works: %v; the other: %v; the list is:\n%s", w.works(first), w.works(second), list)
		}
	})
}

// Nothing that the promoted site has done since is reported as lost.
func TestRecoveryWithoutLostWrites(t *testing.T) {
	forAll(t, func(w *world) {
		w.setUp()
		first := w.obtain()
		old := w.Promote(w.Snapshot())
		w.adopt()
		w.replace(first)
		last := w.obtain()
		if list := w.Recover(old, true, w.path); list != "" || !w.works(last) {
			w.T.Errorf("the new credential works: %v; the list is:\n%s", w.works(last), list)
		}
	})
}

// The old site issues a credential and then suspends its holder, and both writes are lost. If that had revoked it, the recovery
// revokes it again, or asks the operator to.
func TestRecoveryOfALostSuspension(t *testing.T) {
	forAll(t, func(w *world) {
		w.setUp()
		image := w.Snapshot()
		w.Advance(time.Second)
		c := w.obtain()
		w.Write("sys/identity/off/"+w.suspect(), "")
		w.settle()
		revoked := !w.works(c)
		old := w.Promote(image)
		w.adopt()
		list := w.Recover(old, true)
		w.settle()
		w.wantLockedOut()
		if revoked && w.works(c) && !strings.HasPrefix(list, "explicit ") {
			w.T.Errorf("the credential works again; the list is:\n%s", list)
		}
	})
}
