package server

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

func TestTheAuditLogSaysWhoUnsealed(t *testing.T) {
	t.Parallel()
	n := startNode(t, withLogins(Config{NodeName: "one"}))
	f := &testCluster{t: t, ctx: testwait.Context(t)}
	f.made = got(n.Init(f.ctx, &conclavev1.InitRequest{Shares: 4, Threshold: 2, Holders: []string{"ann", "bob", "cat", "dan"}}))(t)
	shares, caller := f.made.Shares, core.Caller{Address: netip.MustParseAddr("192.0.2.7")}
	wrong := &conclavev1.UnsealRequest{Share: shares[3][:len(shares[3])-1]}
	for range 100_000 {
		if _, err := n.Unseal(f.ctx, caller, wrong); err == nil {
			t.Fatal("a wrong share was accepted")
		}
	}
	if r := got(n.Unseal(f.ctx, caller, &conclavev1.UnsealRequest{CheckShare: shares[2]}))(t); r.ShareIndex != 3 || len(r.ShareIndexes) > 0 {
		t.Errorf("a check returns %v", r)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	journal := string(got(os.ReadFile(filepath.Join(n.cfg.DataDir, sharesFile)))(t))
	if len(journal) > 2000 || strings.Contains(journal, "dan") || strings.Contains(journal, wrong.Share[30:45]) {
		t.Errorf("the journal is %.3000s", journal)
	}

	again := restarted(n)
	again.NodeName = n.cfg.NodeName
	n = startNode(t, again)
	for i, share := range shares[:3] {
		testwait.For(t, "a share", func(ctx context.Context) error {
			r, err := n.Unseal(ctx, caller, &conclavev1.UnsealRequest{Share: share})
			if r.GetShareNotNeeded() != (i == 2) {
				t.Errorf("share %d: %v", i+1, r)
			}
			return err
		})
	}
	if r := got(n.Unseal(f.ctx, caller, wrong))(t); r.ShareProblem == "" || r.ShareIndex != 0 {
		t.Errorf("an unsealed node answers a wrong share with %v", r)
	}
	c := f.client(n, f.made.RootToken)
	if _, err := c.Operator.Begin(f.ctx, client.MakeRootToken, client.Terms{Share: client.NewShare(wrong.Share)}); !errors.Is(err, client.ErrShare) {
		t.Errorf("got %v", err)
	}
	got(c.Operator.Begin(f.ctx, client.MakeRootToken, client.Terms{Share: client.NewShare(shares[1])}))(t)
	var log string
	for _, r := range got(n.member.gate.Recorder().(*audit.Log).Find(f.ctx, audit.Filter{Event: "seal", Limit: 100}, false))(t).Records {
		log += r.Events[0].Actor + " " + fmt.Sprint(r.Events) + "\n"
	}
	for _, want := range []string{"initialised the cluster on one; share 1: ann", "wrong key share on one; labelled as share 4: dan", "100000 times",
		"wrong key share on sys/generate-root", "share 2: bob; progress: 1 of 2",
		"key-holder/cat [checked", "key-holder/ann [entered a valid", "unsealed one; share 1: ann; share 2: bob; from: 192.0.2.7; time: 2"} {
		if !strings.Contains(log, want) {
			t.Errorf("want %q in\n%s", want, log)
		}
	}
	testwait.For(t, "the times of the valid shares", func(ctx context.Context) error {
		var h sharelog.Holders
		err := got(c.Paths.Read(ctx, sharelog.HoldersPath, client.PathOptions{}))(t).Decode(&h)
		if slices.IndexFunc(h.All, func(h sharelog.Holder) bool { return h.Checked.IsZero() }) != 3 {
			return fmt.Errorf("got %v: %v", h, err)
		}
		return err
	})
}

func TestADamagedJournalDoesNotPreventUnsealing(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	if err := errors.Join(f.first.Close(), writePrivate(f.first.cfg.DataDir, sharesFile, []byte("[{"))); err != nil {
		t.Fatal(err)
	}
	f.unseal(startNode(t, restarted(f.first)))
}
