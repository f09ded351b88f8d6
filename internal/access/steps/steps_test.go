package steps

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"testing"
)

var errMissing, errRejected, errUncertain = errors.New("missing"), errors.New("rejected"), errors.New("uncertain")

// A store fails its nth write. An uncertain write takes effect.
type store struct {
	API
	records     map[string]bool
	failAt      int
	failure     error
	undeletable string
}

func (s *store) Read(path string, out any) error {
	if path == "sys/auth" {
		return json.Unmarshal([]byte(`{"token/": {"type": "token"}}`), out)
	}
	if !s.records[path] {
		return errMissing
	}
	return nil
}

func (s *store) Write(path string, _ map[string]any, _ any) (err error) {
	if s.failAt--; s.failAt == 0 {
		err = s.failure
	}
	if err != errRejected {
		s.records[path] = true
	}
	return err
}

func (s *store) Delete(path string) error {
	if path == s.undeletable {
		return errRejected
	}
	delete(s.records, path)
	return nil
}

func (*store) Missing(err error) bool   { return err == errMissing }
func (*store) Uncertain(err error) bool { return err == errUncertain }
func (s *store) Detached() API          { return s }

func change(t *Tx) error {
	if _, err := t.Mount("auth/oidc", map[string]any{"type": "oidc"}); err != nil {
		return err
	}
	return Run(t, func(t *Tx) error {
		for _, path := range []string{"old", "a", "b"} {
			if err := t.Ensure(path, nil); err != nil {
				return err
			}
		}
		return nil
	})
}

// Whichever write fails, and however, only what existed before remains.
func TestFailureUndoesEverything(t *testing.T) {
	for _, failure := range []error{errRejected, errUncertain} {
		for at := 1; at <= 3; at++ {
			s := &store{records: map[string]bool{"old": true}, failAt: at, failure: failure}
			if err := Run(s, change); err != failure || !slices.Equal(slices.Collect(maps.Keys(s.records)), []string{"old"}) {
				t.Errorf("write %d is %v: got %v, and %v remain", at, failure, err, s.records)
			}
		}
	}
}

func TestWhatRemainsIsNamed(t *testing.T) {
	s := &store{records: map[string]bool{}, undeletable: "a"}
	var left *UndoError
	if err := Try(s, change); !errors.As(err, &left) || !slices.Equal(left.Left, []string{"a"}) || len(s.records) != 1 {
		t.Errorf("got %v, and %v remain", err, s.records)
	}
}
