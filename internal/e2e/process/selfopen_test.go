package process_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/seal/auto/autotest"
)

// All nodes lose power at once. They auto-unseal and serve again without anyone typing a share.
func TestNodesReturnWithoutCustodians(t *testing.T) {
	t.Parallel()
	t.Run("key file", func(t *testing.T) {
		t.Parallel()
		powerCut(t, testprocess.Options{Args: []string{"--unseal-key-file", autotest.KeyFile(t)}}, func() {})
	})
	t.Run("transit", func(t *testing.T) {
		t.Parallel()
		key := autotest.StartVault(t).NewKey(t)
		powerCut(t, testprocess.Options{Args: flagsOf("transit", key)}, func() { autotest.Must(t, key.Rotate()) })
	})
	t.Run("TPM", func(t *testing.T) {
		t.Parallel()
		tpms := []*autotest.TPM{autotest.StartTPM(t), autotest.StartTPM(t), autotest.StartTPM(t)}
		env := func(node int) []string {
			return []string{"CONCLAVE_UNSEAL_TPM_DEVICE=" + tpms[node].Socket, "CONCLAVE_UNSEAL_TPM_PCRS=0,7"}
		}
		powerCut(t, testprocess.Options{Env: env}, func() {
			for _, tpm := range tpms {
				autotest.Must(t, errors.Join(tpm.Kill(), tpm.Restart()))
			}
		})
	})
	t.Run("HSM", func(t *testing.T) {
		t.Parallel()
		hsms := []*autotest.HSM{autotest.NewHSM(t), autotest.NewHSM(t), autotest.NewHSM(t)} // SoftHSM does not share a token well
		path := autotest.BuildKeeper(t, "noclouds")
		var envs [][]string
		for _, hsm := range hsms {
			env := []string{hsm.Env, "PATH=" + path}
			for name, value := range hsm.NewKey(t).Values {
				env = append(env, "CONCLAVE_UNSEAL_PKCS11_"+strings.ToUpper(name)+"="+value)
			}
			envs = append(envs, env)
		}
		powerCut(t, testprocess.Options{Env: func(node int) []string { return envs[node] }}, func() {})
	})
}

func flagsOf(provider string, key autotest.Key) (flags []string) {
	for name, value := range key.Values {
		flags = append(flags, "--unseal-"+provider+"-"+strings.ReplaceAll(name, "_", "-"), value)
	}
	return flags
}

// powerCut kills three nodes at once, calls meanwhile, and starts them again.
func powerCut(t *testing.T, o testprocess.Options, meanwhile func()) {
	o.Nodes = 3
	c := startCluster(t, o)
	if _, err := clientOf(t, c).Secrets.Put(testwait.Context(t), "kept", client.Data{"v": client.Text("1")}, client.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		testwait.For(t, n.Name+" has a copy of the root key", func(context.Context) error {
			_, err := os.Stat(filepath.Join(n.DataDir, "unseal.json"))
			return err
		})
	}
	for _, n := range c.Nodes {
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	meanwhile()
	began := time.Now()
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	testwait.For(t, "the cluster writes", func(ctx context.Context) error {
		_, err := clientOf(t, c).Secrets.Put(ctx, "kept", client.Data{"v": client.Text("2")}, client.PutOptions{})
		return err
	})
	t.Logf("the first write is done %.1f s after the power came back", time.Since(began).Seconds())
	for _, n := range c.Nodes {
		testwait.For(t, n.Name+" reads", func(ctx context.Context) error {
			got, err := clientOf(t, c, n).Secrets.Get(ctx, "kept", client.GetOptions{})
			if err == nil && string(got.Data["v"].Reveal()) != "2" {
				err = errors.New("it reads an older version")
			}
			return err
		})
	}
}
