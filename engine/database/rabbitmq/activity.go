package rabbitmq

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/rotation"
)

// Activity implements database.Observer. It lists the tracked connections, which, unlike the statistics, are never late or disabled.
func (c *connection) Activity(ctx context.Context, name string) (a rotation.Activity, _ error) {
	const what = "listing connections"
	var connections []struct {
		Name string // CLIENT:PORT -> SERVER:PORT
	}
	err := c.call(ctx, what, http.MethodGet, "connections/username/"+url.PathEscape(name), nil, &connections)
	if errors.Is(err, errNoSuchUser) && c.Verify(ctx) == nil { // a wrong address gives the same response
		return a, rotation.CannotTell(system, "it does not list the connections of a user, which needs version 3.10")
	}
	if err != nil {
		return a, err
	}
	if connections == nil {
		return a, externalError(what+" failed: the response is not a list", nil)
	}
	for _, one := range connections {
		client, _, _ := strings.Cut(one.Name, " ")
		a.Sessions = append(a.Sessions, rotation.Session{ID: one.Name, Host: database.WithoutPort(client)})
	}
	return a, nil
}
