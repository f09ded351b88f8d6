package redis

import (
	"context"
	"strings"

	"github.com/gomodule/redigo/redis"

	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/rotation"
)

// Activity implements database.Observer.
func (c *connection) Activity(ctx context.Context, name string) (a rotation.Activity, _ error) {
	reply, err := c.do(ctx, "listing sessions", "CLIENT", "LIST")
	if code := codeOf(err); code == notAllowed || code == "ERR" { // some clouds remove the command
		return a, rotation.CannotTell(system, "the config's user cannot run CLIENT LIST: allow it +client|list")
	}
	if err != nil {
		return a, err
	}
	list, err := redis.String(reply, nil)
	if err != nil || !strings.Contains(list, " user=") { // it has at least this connection
		return a, externalError("listing sessions failed: the response is not a list of clients", nil)
	}
	for line := range strings.Lines(list) {
		client := map[string]string{}
		for field := range strings.FieldsSeq(line) {
			key, value, _ := strings.Cut(field, "=")
			client[key] = value
		}
		if client["user"] == name {
			a.Sessions = append(a.Sessions, rotation.Session{ID: client["id"], Application: client["name"], Host: database.WithoutPort(client["addr"])})
		}
	}
	return a, nil
}
