package main

import (
	"context"
	"encoding/json"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/museum"
)

// appSecret is in the response for secret/data/app/db, which the policy reader allows.
const appSecret = `{"data": {"password": "third"}}`

func (c *collector) createToken(name string, body object) {
	c.KeepToken(name, c.Write("root", "auth/token/create", body))
}

func (c *collector) tokens() {
	c.createToken("reader", object{"policies": "reader", "period": long, "display_name": "reader", "meta": object{"team": "payments"}})
	c.createToken("shut out", object{"policies": "reader,nothing", "period": long})
	c.createToken("batch", object{"policies": "reader", "type": "batch"})
	c.createToken("two uses", object{"policies": "reader", "num_uses": 2})
	c.Write("reader", "cubbyhole/mine", object{"note": "only the reader's"})
	c.Read("two uses", "secret/data/app/db")
	c.expect("batch", "secret/data/app/db", nil, appSecret)
	c.expect("two uses", "secret/data/app/db", nil, appSecret)
	c.expectRejected("two uses", "secret/data/app/db", nil, badToken)
}

func (c *collector) leases() {
	for _, job := range []string{"nightly", "hourly"} {
		c.expect("root", "sys/leases/renew", object{"lease_id": c.grantLease("jobs/"+job, client.Data{"host": client.Text(job)})}, `{}`)
	}
}

func (c *collector) grantLease(prefix string, data client.Data) (id string) {
	const ttl = 30 * 365 * 24 * time.Hour
	c.Do("root", func(ctx context.Context, root *client.Client) error {
		lease, err := root.Leases.Grant(ctx, client.LeaseRequest{Prefix: prefix, TTL: ttl, MaxTTL: ttl, Data: data, WriteOptions: client.WriteOptions{NoIdempotencyKey: true}})
		if err == nil {
			id = lease.ID
		}
		return err
	})
	return id
}

// quotas exhausts a rate limit and a lease count quota.
func (c *collector) quotas() {
	c.policy("limited", `path "old/limited" { capabilities = ["read"] }
path "auth/token/create/jobs" { capabilities = ["update"] }`)
	c.createToken("limited", object{"policies": "limited"})
	c.Read("limited", "old/limited")
	c.Write("limited", "auth/token/create/jobs", object{})
	c.expectRejected("limited", "old/limited", nil, string(client.ReasonQuota))
	c.expectRejected("limited", "auth/token/create/jobs", object{}, string(client.ReasonQuota))
}

// wrapping stores two kinds of responses: a wrapped one, and one for an idempotency key.
func (c *collector) wrapping() {
	c.Do("root", func(ctx context.Context, root *client.Client) error {
		response, err := root.Paths.Read(ctx, "old/plain", client.PathOptions{WrapTTL: 768 * time.Hour})
		if err == nil {
			c.Tokens["wrapped"] = response.Wrap.Token.Reveal()
		}
		return err
	})
	c.Exhibits = append(c.Exhibits, museum.Exhibit{As: "wrapped", Path: "sys/wrapping/unwrap", Body: object{}, Once: true,
		Answer: json.RawMessage(`{"value": "kept without versions"}`)})
	repeated := museum.Exhibit{As: "root", Path: "secret/data/once", Body: object{"data": object{"a": "1"}},
		IdempotencyKey: "written-only-once", Answer: json.RawMessage(`{"version": 1}`)}
	c.Send(repeated)
	c.Steps = append(c.Steps, repeated)
}
