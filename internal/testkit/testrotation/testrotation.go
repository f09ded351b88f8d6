// Package testrotation prepares the states of rotations for tests that have no external system.
package testrotation

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

// Revoke changes the stored rotation at a path, as if it had just revoked an empty credential.
func Revoke(t testing.TB, store *enginetest.Store, at engine.Path) {
	t.Helper()
	tx := store.Begin(enginetest.Mount)
	var state map[string]json.RawMessage
	if found, err := engine.GetJSON(tx, at, &state); err != nil || !found {
		t.Fatalf("reading the rotation: found %t, %v", found, err)
	}
	state["revoked"] = json.RawMessage(`{"credential": {}, "until": "` + tx.Now().Add(time.Hour).Format(time.RFC3339) + `"}`)
	if state["current"] == nil {
		state["current"] = json.RawMessage("{}")
	}
	if err := engine.PutJSON(tx, at, state); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
}
