package main

import (
	"context"
	"crypto/rsa"
	"encoding/json"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/museum"
	"github.com/conclave-secrets/conclave/internal/testprocess"
)

// A collector fills a cluster, and notes in the Contents how tests can verify each record.
type collector struct {
	*museum.Session
	ctx      context.Context
	cluster  *testprocess.Cluster
	key      *rsa.PrivateKey // Contents.Key
	snapshot []byte          // the latest
}

// fill creates all records and stops the cluster.
func (c *collector) fill() {
	for _, stage := range []func(){
		c.awaitFeatureLevel, c.rekey, c.writeAll, c.secrets, c.tokens, c.leases, c.quotas, c.transit, c.database,
		c.trustKey, c.logins, c.passwords, c.suspensions, c.rules, c.approvals, c.partners, c.alerts, c.incidents,
		c.backupSchedule, c.usage, c.survey, c.membership, c.recordResponses, c.wrapping, c.mfa, c.checkMounts, c.stop,
	} {
		if c.Err() == nil {
			stage()
		}
	}
}

// The reasons for which recorded requests are rejected.
const (
	denied   = string(client.ReasonDenied)
	invalid  = string(client.ReasonInvalid)
	badToken = string(client.ReasonUnauthenticated)
)

// record adds reads as root whose responses must not change.
func (c *collector) record(paths ...string) {
	for _, path := range paths {
		c.Exhibits = append(c.Exhibits, museum.Exhibit{As: "root", Path: path})
	}
}

// expect adds a step whose response must contain the JSON in want. A nil body makes it a read.
func (c *collector) expect(as, path string, body object, want string) {
	c.Steps = append(c.Steps, museum.Exhibit{As: as, Path: path, Body: body, Answer: json.RawMessage(want)})
}

// expectRejected adds a step that must fail.
func (c *collector) expectRejected(as, path string, body object, reason string) {
	c.Steps = append(c.Steps, museum.Exhibit{As: as, Path: path, Body: body, Refused: reason})
}

// expectEventually adds a step that reads as root until the response contains want.
func (c *collector) expectEventually(path, want string) {
	c.Steps = append(c.Steps, museum.Exhibit{As: "root", Path: path, Answer: json.RawMessage(want), Await: true})
}

// awaitResponse reads as root until the response contains want.
func (c *collector) awaitResponse(path, want string) {
	c.Await(func() error { return c.Compare(museum.Exhibit{As: "root", Path: path, Answer: json.RawMessage(want)}) })
}

func (c *collector) delete(path string) {
	c.Do("root", func(ctx context.Context, root *client.Client) error {
		_, err := root.Paths.Delete(ctx, path, client.PathOptions{})
		return err
	})
}

func (c *collector) policy(name, text string) {
	c.Write("root", "sys/policies/acl/"+name, object{"policy": text})
}

func (c *collector) writeAll() {
	for _, w := range writes {
		c.Write("root", w.path, w.body)
	}
}
