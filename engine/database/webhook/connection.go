package webhook

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/connection/hookuse"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/rotation"
)

// connection implements database.Connection and database.Overlapper.
type connection struct{ hook *reach.Hook }

var _ database.Overlapper = (*connection)(nil)

// A request is the body of a request to the service.
type request struct {
	Action     string     `json:"action"`
	Name       string     `json:"name,omitempty"`
	Current    string     `json:"current,omitempty"`
	Password   string     `json:"password,omitempty"`
	Until      *time.Time `json:"until,omitempty"`
	Statements []string   `json:"statements,omitempty"`
	Prefix     string     `json:"prefix,omitempty"`
	After      string     `json:"after,omitempty"`
}

// Close implements database.Connection.
func (c *connection) Close() { c.hook.Close() }

func (c *connection) call(ctx context.Context, q request, answer any) error {
	return c.hook.Ask(ctx, q.Action, q, answer)
}

// about sends a request about a user.
func (c *connection) about(ctx context.Context, q request) error {
	if err := database.CheckUser(q.Name); err != nil {
		return err
	}
	return c.call(ctx, q, nil)
}

// Verify implements database.Connection.
func (c *connection) Verify(ctx context.Context) error {
	return c.call(ctx, request{Action: "verify"}, nil)
}

// Create implements database.Connection.
func (c *connection) Create(ctx context.Context, a database.Account) error {
	return c.about(ctx, request{Action: "create", Name: a.Name, Password: string(a.Password.Expose()), Until: &a.Until, Statements: a.Statements})
}

// Renew implements database.Connection.
func (c *connection) Renew(ctx context.Context, name string, until time.Time, statements []string) error {
	return c.about(ctx, request{Action: "renew", Name: name, Until: &until, Statements: statements})
}

// Drop implements database.Connection.
func (c *connection) Drop(ctx context.Context, name string, statements []string) error {
	return c.about(ctx, request{Action: "drop", Name: name, Statements: statements})
}

// SetPassword implements database.Connection.
func (c *connection) SetPassword(ctx context.Context, name string, next redact.Bytes, statements []string) error {
	return c.about(ctx, request{Action: "set_password", Name: name, Password: string(next.Expose()), Statements: statements})
}

// Overlaps implements database.Overlapper. A service that cannot do this says so when it gets add_password.
func (*connection) Overlaps(context.Context) (bool, error) { return true, nil }

// AddPassword implements database.Overlapper.
func (c *connection) AddPassword(ctx context.Context, name string, current, next redact.Bytes) error {
	return c.about(ctx, request{Action: "add_password", Name: name, Current: string(current.Expose()), Password: string(next.Expose())})
}

// Names implements database.Connection.
func (c *connection) Names(ctx context.Context, prefix string, visit func(string) error) error {
	return database.InPages(func(after string) ([]string, error) {
		var page struct {
			Names []string `json:"names"`
		}
		err := c.call(ctx, request{Action: "names", Prefix: prefix, After: after}, &page)
		return page.Names, err
	}, visit)
}

// Activity implements database.Observer.
func (c *connection) Activity(ctx context.Context, name string) (rotation.Activity, error) {
	return hookuse.Ask(ctx, c.hook, request{Action: hookuse.Action, Name: name})
}
