package aws

import (
	"encoding/hex"
	"io"
	"time"

	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
)

// Any process on an instance can read its identity document, which never expires. So the first login stores a nonce that later
// logins must present. The record never expires either, or a copy of the document would become valid again.

// An instance is the record of one that has logged in.
type instance struct {
	instanceLogin
	Nonce string `json:"nonce_hash"`
}

// instanceLogin is what readers see of an instance.
type instanceLogin struct {
	Role    string    `json:"role"`
	Started time.Time `json:"pending_time"`
	Once    bool      `json:"disallow_reauthentication"`
}

var instances = engine.Records[instance]{What: "instance", Path: "identity-accesslist", Dir: "instance"}

type instanceName struct {
	Name string `path:"name" doc:"id of the instance"`
}

func instanceRoutes() []engine.Route {
	return []engine.Route{
		instances.ListAt(instances.Path),
		engine.OnRead(instances, "Read with which role an instance has logged in",
			func(_ *engine.Call, _ string, i *instance) (*instanceLogin, error) { return &i.instanceLogin, nil }),
		engine.OnDelete(instances, "Delete an instance's record, so that its next login may set a new nonce",
			func(*engine.Call, *instanceName, string, *instance) error { return nil }),
	}
}

// recordNonce checks the nonce of a known instance, or stores that of a new one. It returns the nonce if it generated one.
func recordNonce(c *engine.Call, who *machine, name string, r *role, sent *engine.Text) (drawn *loginResponse, _ error) {
	known, err := instances.Get(c, who.name)
	if err != nil {
		return nil, err
	}
	var nonce engine.Text
	engine.Set(&nonce, sent)
	if sent == nil && !r.Once {
		random := make([]byte, 16)
		if _, err := io.ReadFull(c.Rand, random); err != nil {
			return nil, err
		}
		// The nonce goes into the response data. As metadata it would appear in the audit log and in token lookups.
		drawn = &loginResponse{hex.EncodeToString(random)}
		nonce = engine.Text(drawn.Nonce)
	}
	now := &instance{Role: name, Started: who.started, Once: bool(r.Once) || nonce == ""}
	if now.Nonce, err = c.Hash(who.name + " " + string(nonce)); err != nil {
		return nil, err
	}
	if known != nil {
		switch {
		case known.Role != name:
			return nil, platform.Unfit("the instance has logged in with another role; identity-accesslist has it")
		case known.Once || bool(r.Once):
			return nil, platform.Unfit("the instance may log in only once; identity-accesslist has it")
		case now.Started.Before(known.Started):
			return nil, platform.Unfit("the document is older than one that the instance has shown before")
		// these are keyed hashes, so the comparison's timing reveals nothing
		case now.Nonce != known.Nonce && !(bool(r.Migration) && now.Started.After(known.Started)):
			return nil, platform.Unfit("the nonce is not that of the instance's first login")
		}
	}
	return drawn, instances.Put(c, who.name, now)
}
