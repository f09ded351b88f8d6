package integration_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/backup"
	"github.com/conclave-secrets/conclave/backup/contents"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/internal/ledgertest"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// sharedSnapshot returns a snapshot of a new cluster with three shares and a threshold of two, and those shares.
func sharedSnapshot(t *testing.T) (file []byte, shares []string) {
	t.Helper()
	f, err := core.Found(rand.Reader, time.Now(), "n1", core.Catalog{}, 3, 2, nil)
	if err != nil {
		t.Fatal(err)
	}
	ledger := ledgertest.New(t)
	if r, err := ledger.Propose(t.Context(), f.Batch); err != nil || r.Code != fsm.Applied {
		t.Fatalf("founding: %+v, %v", r, err)
	}
	gate := core.NewGate(rand.Reader, core.Catalog{}, nil)
	for _, share := range f.Shares[:2] {
		if _, err := gate.Submit(f.Config, share, netip.Addr{}); err != nil {
			t.Fatal(err)
		}
	}
	barrier, err := gate.Barrier()
	if err != nil {
		t.Fatal(err)
	}
	state, err := ledger.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	err = contents.Write(&out, state, backup.Origin{Release: "test", TakenAt: time.Now()}, f.Config, barrier)
	if err := errors.Join(err, state.Close(), gate.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes(), f.Shares
}

// A snapshot can be unsealed only with a threshold of its cluster's shares. With too few, the error says how many are missing.
func TestSharesOfASnapshot(t *testing.T) {
	t.Parallel()
	file, own := sharedSnapshot(t)
	_, foreign := sharedSnapshot(t)
	f, err := contents.Read(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	if f.Conclave.Shares != 3 || f.Conclave.Threshold != 2 || f.Conclave.ClusterID != f.Config.Cluster.String() ||
		f.Conclave.Generation != f.Config.Generation {
		t.Errorf("the file says %+v", f.Conclave)
	}
	for name, c := range map[string]struct {
		shares []string
		reason conclavev1.Reason // 0: it unseals
	}{
		"two":                   {own[:2], 0},
		"two others":            {own[1:], 0},
		"all":                   {own, 0},
		"one of them twice":     {[]string{own[0], own[0], own[2]}, 0},
		"one":                   {own[:1], conclavev1.Reason_REASON_INVALID},
		"one, twice":            {[]string{own[0], own[0]}, conclavev1.Reason_REASON_INVALID},
		"none":                  {nil, conclavev1.Reason_REASON_INVALID},
		"one of another":        {[]string{own[0], foreign[0]}, conclavev1.Reason_REASON_SHARE_FOREIGN_CLUSTER},
		"one with a wrong sign": {[]string{own[0], "x" + own[1][1:]}, conclavev1.Reason_REASON_SHARE_GARBLED},
	} {
		values, err := contents.Open(rand.Reader, f, bytes.NewReader(file), c.shares)
		checked := contents.Check(rand.Reader, f.Config, f.Seal, c.shares)
		if c.reason != 0 {
			coretest.WantReason(t, err, c.reason)
			coretest.WantReason(t, checked, c.reason)
			if _, err := contents.Extract(rand.Reader, f, bytes.NewReader(file), c.shares, "secret", ""); err == nil {
				t.Errorf("%s: secrets can be extracted", name)
			}
		}
		if opens := c.reason == 0; (err == nil) != opens || (checked == nil) != opens || (values > 0) != opens {
			t.Errorf("%s: %d values open, %v, %v; want that it opens: %v", name, values, err, checked, opens)
		}
	}
	if _, err := contents.Open(rand.Reader, f, bytes.NewReader(file), own[:1]); err == nil ||
		!strings.Contains(err.Error(), "needs 2 unseal key shares, and 1 were given") {
		t.Errorf("with one share: %v", err)
	}
}

// again is a state that can be written several times.
type again []byte

func (a again) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(a)
	return int64(n), err
}

// An altered snapshot cannot be unsealed, even with matching checksums.
func TestAlteredSnapshotsDoNotOpen(t *testing.T) {
	t.Parallel()
	file, shares := sharedSnapshot(t)
	f, err := contents.Read(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	var forged bytes.Buffer
	_, _, err = backup.Read(bytes.NewReader(file), func(m backup.Manifest, state io.Reader) error {
		var raw bytes.Buffer
		if _, err := raw.ReadFrom(state); err != nil {
			return err
		}
		m.Conclave.Release = "forged"
		return backup.Write(&forged, m, again(raw.Bytes()), func([]byte) ([]byte, error) { return f.Seal.Sealed, nil })
	})
	if err != nil {
		t.Fatal(err)
	}
	other, err := contents.Read(bytes.NewReader(forged.Bytes()))
	if err != nil {
		t.Fatal(err)
	}
	var bad *backup.BadFileError
	if _, err := contents.Open(rand.Reader, other, bytes.NewReader(forged.Bytes()), shares); !errors.As(err, &bad) ||
		!strings.Contains(err.Error(), "was altered") {
		t.Errorf("opening it: %v", err)
	}
	if _, err := contents.Extract(rand.Reader, other, bytes.NewReader(forged.Bytes()), shares, "secret", ""); !errors.As(err, &bad) {
		t.Errorf("taking secrets out of it: %v", err)
	}
}
