package main

import (
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/internal/museum"
)

const honeytoken = "secret/data/app/admin"

// alerts has a user read a honeytoken, which raises an alert and suspends them.
func (c *collector) alerts() {
	c.Write("root", honeytoken, object{"data": object{"key": "unused"}})
	c.Write("root", "sys/alerts/honey", object{"secret_path": "secret/app/admin", "note": "a honeytoken"})
	c.Write("root", "sys/alerts/channels/pager", object{"url": museum.ProviderURL + "/alerts", "signing_key": museum.ProviderSecret})
	c.Write("root", "sys/alerts/freeze", object{"on": "honey", "limit": 3})
	c.user("eve", "reader")
	c.user("mallory", "reader") // see stop
	c.Read("eve", honeytoken)
	c.record("sys/alerts/honey", "sys/alerts/freeze", "sys/alerts/id/1", "sys/alerts/usual/people/eve")
	c.expect("root", "sys/alerts/id/1/acknowledge", object{"note": "seen"}, `{}`)
	c.expect("root", "sys/alerts/id/1", nil, `{"kind": "honey", "identity": "people/eve", "state": "acknowledged"}`)
}

// incidents leaves a closed incident and an open drill. A real open incident would prevent batches of usage records.
func (c *collector) incidents() {
	plan := func(drill bool) object {
		return object{"incident": object{"target": object{"kind": "secret", "name": "secret/elsewhere"}, "since": time.Now().UTC(), "drill": drill,
			"why": "found in a log", "steps": []object{{"kind": "replace", "target": "secret/elsewhere"}}}}
	}
	c.Write("root", "sys/incidents", plan(false))
	c.Write("root", "sys/incidents/1/steps/1", object{"state": "done", "note": "replaced"})
	c.Write("root", "sys/incidents/1/evidence", object{"evidence": object{"gaps": []string{"node3 did not respond"}}})
	c.Write("root", "sys/incidents/1/close", object{"note": "resolved"})
	c.Write("root", "sys/incidents", plan(true))
	c.record("sys/incidents/1", "sys/incidents/2")
	c.expect("root", "sys/incidents/2/close", object{}, `{}`)
	c.expect("root", "sys/incidents", plan(false), `{"id": 3}`)
}

// usage repeats enough reads for the node to store them in batches. Of two equal reads, the first ends up in the
// usage tables, and the second in a batch. The step that opens an incident makes
// the leader add them up.
func (c *collector) usage() {
	if left := time.Until(time.Now().Truncate(usage.Window).Add(usage.Window)); left < 3*time.Minute {
		time.Sleep(left) // batches last only until the end of their window
	}
	c.policy("many", `path "secret/data/many/*" { capabilities = ["read"] }`)
	readers := []string{"u1", "u2", "u3", "u4", "u5", "u6"}
	for _, name := range readers {
		c.user(name, "many")
	}
	readAll := func() {
		for _, name := range readers {
			for i := range manySecrets {
				c.Read(name, fmt.Sprintf("secret/data/many/%02d", i))
			}
		}
	}
	const report = "sys/insight/secret/secret/many/89"
	readAll()
	c.awaitResponse(report, `{"readers": {"rows": [{"who": "people/u6", "times": 1}]}}`)
	readAll()
	c.awaitRecord(usageBatch, 2*time.Second, 60)
	c.expectEventually(report, `{"readers": {"rows": [{"who": "people/u6", "times": 2}]}}`)
}

// survey makes the cluster large enough for the leader to store its inventory scan.
func (c *collector) survey() {
	for range 1000 {
		c.grantLease("bulk", nil)
	}
	c.Write("root", "sys/insight/survey", object{})
	c.awaitResponse("sys/insight/survey", `{"pending": false}`)
	c.expect("root", "sys/insight/summary", nil, `{"leases": 1005, "secrets": {"rotated": 2}}`)
}
