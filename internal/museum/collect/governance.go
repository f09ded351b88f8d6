package main

import (
	"github.com/conclave-secrets/conclave/internal/museum"
)

func (c *collector) rules() {
	c.Write("root", "sys/rules", object{"text": `rule "production" {
  paths      = ["secret/prod/*"]
  min_length = 20
  on_write   = "refuse"
}`})
	c.Write("root", "sys/rules/exceptions/production", object{"path": "secret/prod/erp", "reason": "vendor limit", "owner": "ada", "until": "90d"})
	c.record("sys/rules/rule/production")
	short := object{"data": object{"password": "short"}}
	c.expectRejected("root", "secret/data/prod/db", short, invalid)
	c.expect("root", "secret/data/prod/erp", short, `{"version": 1}`)
}

// approvals leaves temporary access that was granted, and a request that has one of its two approvals.
func (c *collector) approvals() {
	c.policy("controlled", `path "secret/data/elsewhere" {
  capabilities = ["read"]
  control_group = {
    factor "security" {
      identity {
        group_names = ["security"]
        approvals   = 2
      }
    }
  }
}`)
	c.user("gil", "controlled")
	c.user("hal", "")
	c.user("ivy", "")
	c.Write("root", "identity/group/name/security", object{"member_entity_ids": "hal,ivy"})
	c.Write("root", "sys/config/control-group", object{"max_ttl": "48h"})
	c.record("sys/config/control-group")

	controlled := museum.Exhibit{As: "gil", Path: "secret/data/elsewhere", Refused: denied}
	c.Fail(c.Compare(controlled))
	pending := object{"accessor": c.Field(c.Read("hal", "sys/control-group/requests"), "requests.0.accessor")}
	c.Write("hal", "sys/control-group/authorize", pending)
	c.Steps = append(c.Steps, controlled)
	c.expect("ivy", "sys/control-group/authorize", pending, `{"approved": true}`)
	c.expect("gil", controlled.Path, nil, `{"data": {"not": "for the reader"}}`)

	c.Write("root", "sys/control-group/offers/reader", object{"approvers": "security", "approvals": 1, "longest": "7d"})
	access := object{"policy": "reader", "reason": "on call", "until": "72h"}
	c.Write("hal", "sys/control-group/authorize", object{"accessor": c.Field(c.Write("gil", "sys/control-group/access", access), "accessor")})
	c.expect("gil", "secret/data/app/db", nil, appSecret)
	c.expect("ada", "sys/control-group/access", access, `{"approved": false}`)
}

func (c *collector) partners() {
	for _, name := range []string{"acme", "former"} {
		c.KeepToken(name, c.Write("root", "sys/partners/"+name, object{"paths": "secret/data/app/*", "until": "90d",
			"networks": "127.0.0.0/8", "rate": 1000, "purpose": "sends invoices", "sponsor": "ada"}))
		c.Read(name, "secret/data/app/db")
		c.record("sys/partners/" + name)
	}
	c.Write("root", "sys/partners/acme/review", object{})
	c.Write("root", "sys/partners/former/end", object{})
	c.expect("root", "sys/partners/former/report", nil, `{"reads": [{"times": 1}]}`)
	c.expect("acme", "secret/data/app/db", nil, appSecret)
	c.expectRejected("acme", "secret/data/elsewhere", nil, denied)
	c.expectRejected("former", "secret/data/app/db", nil, badToken)
}
