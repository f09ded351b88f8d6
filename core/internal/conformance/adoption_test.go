package conformance_test

import (
	"strings"
	"testing"
)

// adoptionAlerts returns the open alerts of adoptions, one on each line.
func (w *world) adoptionAlerts() (text string) {
	w.T.Helper()
	for _, a := range w.Findings() {
		text += strings.Join(append(a.Paths, a.Sentence, a.Next), " ") + "\n"
	}
	if strings.Contains(text, "cAnArY") {
		w.T.Errorf("an alert has a credential:\n%s", text)
	}
	return text
}

func (w *world) adopt() {
	w.T.Helper()
	w.Adopt()
	w.settle()
}

// The original replaces a credential, and the copy lacks those writes. Its adoption reports that, or says that it cannot be found,
// and the newer credential still works.
func TestAdoptionReportsTheLostHistory(t *testing.T) {
	forAll(t, func(w *world) {
		w.setUp()
		first := w.obtain()
		image := w.Snapshot()
		w.replace(first)
		second := w.obtain()
		live := 0
		if w.live != nil {
			live = w.live()
		}
		w.LoseWritesAfter(image)
		w.newLeader()
		w.adopt()
		if w.content || w.ofToken || w.login != "" {
			w.skip("no external system knows the credential, so a lost history leaves nothing")
		}
		said := w.adoptionAlerts()
		if !strings.Contains(said, w.path) || strings.Contains(said, "is repeated until") {
			w.T.Errorf("the alerts say:\n%s", said)
		}
		if w.live != nil && (w.live() != live || !w.works(second)) {
			w.T.Errorf("the counterpart had %d credentials and has %d; the original's works: %v", live, w.live(), w.works(second))
		}
	})
}

// A copy that lacks nothing finds nothing, and continues.
func TestAdoptionOfACompleteCopy(t *testing.T) {
	forAll(t, func(w *world) {
		w.setUp()
		w.replace(w.obtain())
		last := w.obtain()
		w.BecomeCopy()
		w.adopt()
		for line := range strings.Lines(w.adoptionAlerts()) {
			if !strings.Contains(line, "Conclave cannot find") {
				w.T.Errorf("an alert says: %s", line)
			}
		}
		if !w.works(last) {
			w.T.Error("the credential no longer works")
		}
		w.replace(w.obtain())
	})
}

// Only the original knows a root credential that it has rotated.
func TestAdoptionReportsRotatedRootCredentials(t *testing.T) {
	rotations := map[string]string{"database/": "rotate-root/shop", "ldap/": "rotate-root", "aws/": "config/rotate-root"}
	forAll(t, func(w *world) {
		path, rotates := rotations[w.entry.Path]
		if !rotates {
			w.skip("the mount rotates no root credential")
		}
		w.setUp()
		image := w.Snapshot()
		w.must(w.do(write, path, ""))
		w.settle()
		w.LoseWritesAfter(image)
		w.newLeader()
		w.adopt()
		if said := w.adoptionAlerts(); !strings.Contains(said, "conclave api write m/config") {
			w.T.Errorf("the alerts say:\n%s", said)
		}
	})
}
