package ldap

import (
	"context"

	"github.com/conclave-secrets/conclave/engine"
)

type testRequest struct {
	Name engine.Text `json:"username" doc:"a user to look up"`
}

type testResponse struct {
	Alias  string         `json:"alias" doc:"the name that the user's logins have"`
	Groups engine.Strings `json:"groups" doc:"the user's groups in the directory"`
}

// testConfig looks a user up as a renewal does. It takes no password, so it cannot bypass the lockout.
func (b *Backend) testConfig(c *engine.Call, q *testRequest) (*testResponse, error) {
	f, err := stored(c)
	name := canonicalName(string(q.Name))
	switch {
	case err != nil:
		return nil, err
	case f == nil:
		return nil, engine.Invalid("the auth method is not configured yet")
	case name == "":
		return nil, engine.Invalid("username is missing or invalid")
	}
	p, err := engine.Ask(c, recheck{f, name}, func(ctx context.Context, q recheck) (directoryUser, error) {
		p, err := b.recheckUser(ctx, q)
		if err != nil { // a failure is the result of the test, so clients must not retry it
			err = engine.Invalid("%s", err.Error())
		}
		return p, err
	})
	if err != nil {
		return nil, err
	}
	if p.refused != "" {
		return nil, engine.Invalid("%s", "the server responds, but this user could not log in: "+p.refused)
	}
	return &testResponse{lowerName(p.alias), p.groups}, nil
}
