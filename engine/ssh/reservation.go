package ssh

import (
	"bytes"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/reserved"
)

// A reservation keeps config/ca for a CA key that a migration could not copy. It applies while the mount has no CA key, and
// adding one deletes it.
type reservation struct {
	Source engine.Text `json:"source" doc:"URL of the mount that has the CA key"`
	Public engine.Text `json:"public_key" doc:"public key of that CA"`
}

const reservationRoute = "config/reservation"

var reservationPath = engine.Path{"reservation"}

func reservationRoutes() []engine.Route {
	route := func(verb engine.Verb, summary string) engine.Route {
		return engine.Route{Verb: verb, Path: reservationRoute, Writes: verb != engine.VerbRead, Summary: summary}
	}
	return []engine.Route{
		engine.NewRoute(route(engine.VerbRead, "read where the mount's CA key has stayed"), func(c *engine.Call, _ *struct{}) (*reservation, error) {
			r, err := loadReservation(c)
			if err == nil && r == nil {
				err = &engine.NotFoundError{What: "reservation"}
			}
			return r, err
		}),
		engine.NewRoute(route(engine.VerbWrite, "reserve config/ca for a CA key that a migration could not copy"), reserve),
		engine.NewRoute(route(engine.VerbDelete, "release config/ca, so that it accepts any CA key"), func(c *engine.Call, _ *struct{}) (*struct{}, error) {
			return nil, release(c)
		}),
	}
}

// loadReservation returns nil if there is none.
func loadReservation(c *engine.Call) (*reservation, error) {
	r := new(reservation)
	if found, err := engine.GetJSON(c, reservationPath, r); err != nil || !found {
		return nil, err
	}
	return r, nil
}

func reserve(c *engine.Call, q *reservation) (*struct{}, error) {
	source, err := reserved.ParseSource(q.Source)
	if err != nil {
		return nil, err
	}
	public, err := parsePublicKey(string(q.Public))
	if err != nil {
		return nil, err
	}
	return nil, put(c, reservationPath, reservation{engine.Text(source), engine.Text(bytes.TrimSpace(ssh.MarshalAuthorizedKey(public)))})
}

func release(c *engine.Call) error {
	if r, err := loadReservation(c); err != nil || r == nil {
		return err
	}
	return c.DeleteRecord(reservationPath)
}

// checkUnreserved fails if there is a reservation, unless the request imports the key that it is for.
func checkUnreserved(c *engine.Call, q *caRequest) error {
	r, err := loadReservation(c)
	if err != nil || r == nil {
		return err
	}
	if public, err := parsePublicKey(string(r.Public)); err != nil || q.imports(issuerID(public)) {
		return err
	}
	return reserved.Error(c, "the mount's CA", string(r.Source), "import that key, or add a new one with 'conclave ssh issuer create' and let hosts trust both",
		reservationRoute)
}
