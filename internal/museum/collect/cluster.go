package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/museum"
)

// awaitFeatureLevel waits for the release's level. Until then the cluster writes older formats.
func (c *collector) awaitFeatureLevel() {
	c.Do("root", func(ctx context.Context, root *client.Client) error {
		members, _, err := root.Operator.Members(ctx)
		if err != nil {
			return err
		}
		c.Await(func() error {
			s, err := root.Status(ctx)
			if err == nil && s.FeatureLevel != members[0].FeatureLevel {
				return fmt.Errorf("the feature level is still %d", s.FeatureLevel)
			}
			return err
		})
		return nil
	})
}

// rekey replaces the three unseal key shares by five, and re-encrypts what is stored so far.
func (c *collector) rekey() {
	c.Do("root", func(ctx context.Context, root *client.Client) error {
		a, err := root.Operator.Begin(ctx, client.MakeShares, client.Terms{Share: c.cluster.Shares[0], NewShares: 5, NewThreshold: 2})
		if err == nil {
			a, err = root.Operator.Agree(ctx, a, c.cluster.Shares[1])
		}
		c.cluster.Shares = a.Shares
		for _, share := range c.cluster.Shares {
			c.Shares = append(c.Shares, share.Reveal())
			if err == nil && !a.Complete {
				a, err = root.Operator.Agree(ctx, a, share)
			}
		}
		return err
	})
	c.Write("root", "sys/rewrap", object{})
}

// membership allows peer unseal, and leaves a join token, a CA rotation and a root token generation unfinished.
func (c *collector) membership() {
	c.Do("root", func(ctx context.Context, root *client.Client) error {
		first := client.Terms{Share: c.cluster.Shares[0]}
		a, err := root.Operator.Begin(ctx, client.AllowPeerUnseal, first)
		if err != nil {
			return err
		}
		_, err1 := root.Operator.Agree(ctx, a, c.cluster.Shares[1])
		generation, err2 := root.Operator.Begin(ctx, client.MakeRootToken, first)
		_, err3 := root.Operator.BeginAuthority(ctx)
		join, err4 := root.Operator.CreateJoinToken(ctx, time.Hour)
		c.Values["root token OTP"], c.Values["join token"] = generation.OneTimePassword.Reveal(), join.Token.Reveal()
		return errors.Join(err1, err2, err3, err4)
	})
	c.Steps = append(c.Steps, museum.Exhibit{As: "root", Path: "sys/peer-unseal", Node: "node1", Answer: json.RawMessage(`{"enabled": true, "terms": {"within": 604800}}`)})
}

// backupSchedule takes one snapshot now; the next is never due. Its directory is fixed because the fixture stores it.
func (c *collector) backupSchedule() {
	const dir = "/var/tmp/conclave-fixture-backups"
	if c.Fail(os.Mkdir(dir, 0o700)); c.Err() != nil {
		return
	}
	c.Write("root", "sys/storage/raft/snapshot-auto/config/yearly", object{"interval": long, "storage_type": "local", "path_prefix": dir})
	c.Await(func() error {
		var status struct {
			URL string `json:"last_snapshot_url"`
		}
		if c.Fail(c.Read("root", "sys/storage/raft/snapshot-auto/status/yearly").Decode(&status)); status.URL == "" {
			return errors.New("the schedule has taken no snapshot")
		}
		return nil
	})
	c.Fail(os.RemoveAll(dir))
}

// stop shuts the last node down, which commits a honeytoken read to the usage journal, and kills the others before
// the leader processes it. So the release that opens the fixture must raise the alert.
func (c *collector) stop() {
	last := c.cluster.Nodes[museum.Nodes-1]
	s := museum.NewSession(c.ctx, c.Contents, c.cluster, last, nil)
	s.Read("mallory", honeytoken)
	c.Fail(s.Close())
	c.expectEventually("sys/alerts/search", `{"alerts": [{"kind": "honey", "identity": "people/mallory"}]}`)
	c.Fail(last.Signal(syscall.SIGTERM))
	c.awaitRecord(usageJournal, 0, 100)
	c.Fail(errors.Join(c.cluster.Nodes[0].Kill(), c.cluster.Nodes[1].Kill()))
	<-last.Exited()
	if absent := c.absentRecords(); len(absent) > 0 {
		c.Fail(fmt.Errorf("the fixture has no record of: %s", strings.Join(absent, ", ")))
	}
}

func (c *collector) saveSnapshot() {
	c.Do("root", func(ctx context.Context, root *client.Client) error {
		var file bytes.Buffer
		_, err := root.Snapshots.Save(ctx, &file)
		c.snapshot = file.Bytes()
		return err
	})
}
