package server

import (
	"errors"
	"testing"

	"github.com/conclave-secrets/conclave/client"
)

func TestHandleKeepsItsValuesWhenAnEnvironmentLosesAllSecrets(t *testing.T) {
	f, c := typedCluster(t)
	ctx := t.Context()
	f.write("sys/projects/shop", fields{"environments": "staging"})
	h := got(c.Environments.Open(ctx, "shop", "staging"))(t)
	defer h.Close()
	after := func(change func()) {
		changed := h.Changed()
		change()
		<-changed
	}
	after(func() { f.write("secret/data/shop/staging/db", fields{"data": fields{"host": "db"}}) })
	after(func() { got(c.Paths.Delete(ctx, "secret/metadata/shop/staging/db", client.PathOptions{}))(t) })
	if !errors.Is(h.Err(), client.ErrNotFound) || string(h.Value()["HOST"].Reveal()) != "db" {
		t.Fatalf("without secrets, the handle has %d variables and the error %v", len(h.Value()), h.Err())
	}
	after(func() {
		got(c.Environments.Change(ctx, "shop", "staging", client.VariableChange{Set: client.Data{"A": client.Text("1")}}))(t)
	})
	after(func() {
		got(c.Environments.Change(ctx, "shop", "staging", client.VariableChange{Unset: []string{"A"}}))(t)
	})
	if h.Err() != nil || len(h.Value()) > 0 {
		t.Fatalf("after the last variable was unset, the handle has %d variables and the error %v", len(h.Value()), h.Err())
	}
}
