package connection

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
)

type named struct {
	Name string `path:"name" doc:"name of the connection"`
}

// A User is a backend whose records can name connections.
type User interface {
	// UsesConnection reports whether a mount depends on a connection.
	UsesConnection(c *engine.Call, name string) (bool, error)
}

// Routes returns the routes below sys/connections. users names what depends on a connection, so that it cannot be deleted.
func Routes(users func(c *engine.Call, name string) ([]string, error)) []engine.Route {
	records := Records
	records.Check = checkWrite
	return append(records.Routes(engine.OnRead(records, "Read a connection", show),
		engine.OnDelete(records, "Remove a connection", func(c *engine.Call, _ *named, name string, _ *Connection) error {
			names, err := users(c, name)
			if err == nil && len(names) > 0 {
				err = invalid("the connection is in use by %.500s: delete or change that first", strings.Join(names, ", "))
			}
			return cmp.Or(err, c.DeleteRecord(engine.Path{IssuersDir, name}))
		})),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: Records.Path + "/{name}/use", Summary: "Test a connection",
			Description: "The capability update on this path also allows using the connection in syncs, rotators, scans and mounts."}, test))
}

// A View is a connection without its credential.
type View struct {
	Connection
	Stopped string `json:"stopped,omitempty" doc:"why it does nothing, and how to resume it"`
}

func show(c *engine.Call, name string, r *Connection) (*View, error) {
	r.SecretAccessKey, r.Token, r.Password = "", "", ""
	why, err := issued.WhyStopped(CheckRunning(c, name))
	return &View{*r, why}, err
}

// checkWrite also finds out the AWS account. A connection that fails is stored with a warning, because its service may be set up later.
func checkWrite(c *engine.Call, name string, r *Connection) error {
	old, err := Records.Get(c, name)
	if err != nil {
		return err
	}
	if err := r.Check(); err != nil {
		return err
	}
	moved := old == nil || old.URL != r.URL || old.Authority != r.Authority
	field, credential := r.Credential()
	switch {
	case old != nil && old.Type != r.Type:
		return invalid("the type of a connection cannot change: create another one")
	case (moved || old.Audience != r.Audience) && r.Audience != "" && r.URL != "" && !c.MaySudo():
		return &engine.DeniedError{Why: "the cluster's identity token would be sent to this url: that requires the capability sudo on this path"}
	case moved && old != nil && credential != "":
		if _, had := old.Credential(); had == credential && !c.MaySudo() {
			return &engine.DeniedError{Why: "the stored " + field + " would be sent to a new url: " +
				"send another one, or use a token with the capability sudo on this path"}
		}
	}
	if err := recordIssuers(c, name); err != nil {
		return err
	}
	if r.Account = ""; r.Type != AWS {
		return nil
	}
	who, err := identify(c, name, *r)
	if errors.As(err, new(*engine.OutsideError)) || errors.As(err, new(*engine.InvalidError)) {
		c.Warn("The connection is stored, but does not work yet: %v. Write it again when it does.", err)
		return nil
	} else if err == nil {
		r.Account = who.Account
	}
	return err
}

// TestRequest names the request of Driver.Identify in errors.
const TestRequest = "the test request"

// An Identity is the result of a test.
type Identity struct {
	Identity string `json:"identity" doc:"who the service takes the connection for"`
	Account  string `json:"account,omitempty" doc:"aws: the account's ID"`
}

func test(c *engine.Call, q *named) (*Identity, error) {
	name, r, err := Records.Need(c, q.Name, "there is no such connection")
	if err != nil {
		return nil, err
	}
	if err := CheckRunning(c, name); err != nil {
		return nil, err
	}
	return identify(c, name, *r)
}

func identify(c *engine.Call, name string, settings Connection) (*Identity, error) {
	client, err := settings.Open(c, subjectPrefix+name)
	if err != nil {
		return nil, err
	}
	driver, err := DriverAs[Driver](client, "be tested")
	if err != nil {
		return nil, err
	}
	return engine.Ask(c, settings, func(ctx context.Context, _ Connection) (*Identity, error) {
		defer client.Close()
		who, err := driver.Identify(ctx, client)
		return &who, err
	})
}
