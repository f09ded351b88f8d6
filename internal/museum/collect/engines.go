package main

import (
	"encoding/json"
	"fmt"
	"net/url"

	"github.com/conclave-secrets/conclave/internal/museum"
	"github.com/conclave-secrets/conclave/internal/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testserver"
)

// manySecrets makes the Raft log longer than the distance between two snapshots.
const manySecrets = 90

func (c *collector) secrets() {
	for i := range manySecrets {
		c.Write("root", fmt.Sprintf("secret/data/many/%02d", i), object{"data": object{"n": fmt.Sprint(i)}})
		if i%30 == 0 { // values under several data keys
			c.Write("root", "sys/rotate", object{})
		}
	}
	c.expect("root", "secret/undelete/app/db", object{"versions": []int{2}}, `{}`)
	c.Steps = append(c.Steps, museum.Exhibit{As: "root", Path: "secret/data/app/db", Options: url.Values{"version": {"2"}},
		Answer: json.RawMessage(`{"data": {"password": "second"}}`)})
	c.expect("root", "sys/policies/password/short/generate", nil, `{}`)
	c.expect("root", "findings/report/git:shop", object{"complete": true, "findings": []object{}}, `{}`)
	c.expect("root", "findings/finding/git:shop/9b01cc270a44d1f8", nil, `{"state": "gone"}`)
}

// transit encrypts with two versions of each key type.
func (c *collector) transit() {
	for _, key := range []string{"aes128-gcm96", "aes256-gcm96", "chacha20-poly1305"} {
		c.Write("root", "transit/keys/"+key, object{"type": key})
		c.Write("root", "transit/keys/"+key+"/rotate", object{})
		c.record("transit/keys/" + key)
		for version := 1; version <= 2; version++ {
			made := c.Write("root", "transit/encrypt/"+key, object{"plaintext": "dHdvIHRlYXBvdHM=", "associated_data": "cm93IDc=", "key_version": version})
			c.expect("root", "transit/decrypt/"+key, object{"ciphertext": c.Field(made, "ciphertext"), "associated_data": "cm93IDc="}, `{"plaintext": "dHdvIHRlYXBvdHM="}`)
		}
	}
}

const createUser = `CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'`

// database creates a dynamic user, and a static role that alternates between two users. Those come from a second
// mount, whose config is then deleted and so remains only to revoke them.
func (c *collector) database() {
	server, err := testpostgres.In(testserver.Loopback(), museum.DatabasePort)
	if c.Fail(err); err != nil {
		return
	}
	defer func() { c.Fail(server.Stop()) }()
	for mount, role := range map[string]string{"database": "reporting", "crew": "member"} {
		c.Write("root", "sys/mounts/"+mount, object{"type": "database", "config": object{"max_lease_ttl": long}})
		c.Write("root", mount+"/config/shop", object{"plugin_name": "postgresql-database-plugin", "connection_url": server.URL("postgres"),
			"username": testpostgres.Superuser, "password": server.Password, "allowed_roles": "*"})
		c.Write("root", mount+"/roles/"+role, object{"db_name": "shop", "default_ttl": long, "max_ttl": long, "creation_statements": createUser})
	}
	c.Values["database password"] = server.Password
	c.Values["dynamic user"] = c.Field(c.Read("root", "database/creds/reporting"), "username")
	c.Values["first static user"] = c.Field(c.Read("root", "crew/creds/member"), "username")
	c.Values["second static user"] = c.Field(c.Read("root", "crew/creds/member"), "username")
	c.Write("root", "database/static-roles/owner", object{"db_name": "shop", "username": c.Values["first static user"],
		"second_username": c.Values["second static user"], "rotation_period": long, "grace_period": "1h"})
	c.Write("root", "database/rotate-role/owner", object{})
	c.delete("crew/config/shop")
}
