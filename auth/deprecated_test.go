package auth_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

func TestDeprecatedRecordHelpers(t *testing.T) {
	store := enginetest.NewStore(time.Unix(1, 0))
	at := func(name string) engine.Path { return engine.Path{"role", name} }
	tx := store.Begin("m")
	if err := errors.Join(engine.PutJSON(tx, at("a"), 1), engine.PutJSON(tx, at("b"), 2), engine.PutJSON(tx, at("c"), 3), tx.Commit()); err != nil {
		t.Fatal(err)
	}
	tx = store.Begin("m")
	if got, err := auth.List(tx, engine.Path{"role"}, auth.ListRequest{After: "a", Limit: 1}, "role"); err != nil || !slices.Equal(got.Keys, []string{"b"}) {
		t.Errorf("List: got %v, %v, want b", got, err)
	}
	if got, err := auth.List(tx, engine.Path{"user"}, auth.ListRequest{}, "user"); got != nil || !errors.As(err, new(*engine.NotFoundError)) {
		t.Errorf("List of nothing: got %v, %v, want a NotFoundError", got, err)
	}
	if name, got, err := auth.Named[int](tx, "role", "B", at); err != nil || name != "b" || got == nil || *got != 2 {
		t.Errorf("Named: got %q, %v, %v, want b and 2", name, got, err)
	}
	if _, got, err := auth.Named[int](tx, "role", "d", at); got != nil || err != nil {
		t.Errorf("Named of nothing: got %v, %v, want nil", got, err)
	}
}
