package server

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/seal/auto/autotest"
)

// A rekey is rejected while a node's provider fails, and names that node. When it succeeds, the disk of each running node already
// has the new root key, and the result names the node that is down.
func TestRekeyWithAutoUnseal(t *testing.T) {
	t.Parallel()
	keyFile, otherFile := autotest.KeyFile(t), autotest.KeyFile(t)
	f := foundClusterWith(t, Config{NodeName: "first", Unseal: UnsealConfig{KeyFile: keyFile}})
	second := f.joinWith(Config{NodeName: "second", Unseal: UnsealConfig{KeyFile: otherFile}})
	f.unseal(second)
	failing, _ := second.identityAndMember()
	down := f.join()
	f.unseal(down)
	id, _ := down.identityAndMember()
	autotest.Must(t, down.Close())
	_, leader := f.first.identityAndMember()
	testwait.For(t, "reaching the feature level", func(context.Context) error {
		if leader.machine.FeatureLevel() < fsm.LevelHandover {
			return errNotYet
		}
		return nil
	})

	// New shares that wait for verification are not stored under the old data key, so they cannot be wrapped.
	operator := f.client(f.first, "").Operator
	began, err := operator.Begin(f.ctx, client.MakeShares, client.Terms{})
	autotest.Must(t, err)
	body, err := json.Marshal(map[string]string{"nonce": began.Nonce, "key": f.made.Shares[0]})
	autotest.Must(t, err)
	if code := f.send(f.first, http.MethodPut, "sys/rotate/root/update", string(body), "X-Vault-Wrap-TTL", "1m"); code != http.StatusBadRequest {
		t.Fatalf("wrapping new shares: %d", code)
	}
	made, err := operator.Agree(f.ctx, began, client.NewShare(f.made.Shares[0]))
	autotest.Must(t, err)

	autotest.Must(t, os.Rename(otherFile, otherFile+".away"))
	_, err = operator.Agree(f.ctx, made, made.Shares[0])
	autotest.Refused(t, err, "old shares are still valid", "unseal.key_file", failing.NodeID)
	autotest.Must(t, os.Rename(otherFile+".away", otherFile))
	done, err := operator.Agree(f.ctx, made, made.Shares[0])
	autotest.Must(t, err)
	disks := map[*Node][]byte{} // as a power cut would leave them
	for _, n := range []*Node{f.first, second} {
		disks[n], err = os.ReadFile(filepath.Join(n.cfg.DataDir, copyFile))
		autotest.Must(t, err)
	}
	if !done.Complete || len(done.Warnings) != 1 || !strings.Contains(done.Warnings[0], id.NodeID) {
		t.Errorf("complete: %v, warnings: %q, want one for %s", done.Complete, done.Warnings, id.NodeID)
	}

	for n, disk := range disks {
		autotest.Must(t, n.Close())
		autotest.Must(t, os.WriteFile(filepath.Join(n.cfg.DataDir, copyFile), disk, 0o600))
	}
	var again []*Node
	for n := range disks {
		cfg := restarted(n)
		cfg.Unseal = n.cfg.Unseal
		again = append(again, startNode(t, cfg))
	}
	for _, n := range again {
		_, m := n.identityAndMember()
		testwait.For(t, "auto-unsealing with the new root key", func(context.Context) error {
			barrier, err := m.gate.Barrier()
			if err != nil {
				return err
			}
			if generation, _ := barrier.Generation(); generation != 2 {
				return errNotYet
			}
			return nil
		})
	}
}
