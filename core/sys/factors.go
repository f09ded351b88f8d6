package sys

import (
	"errors"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/engine"
)

// factorRoutes let users verify and manage their own MFA factors. They need no policy rule, because the default policy of a
// cluster that an earlier release initialized has none for them. Administrators use identity/mfa.
func factorRoutes() []engine.Route {
	const own = "mfa/self/{method}"
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "mfa/validate", Writes: true, Open: true, Parallel: true,
			Summary: "Complete a login that requires MFA."}, validateFactor),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: core.ProvePath, Writes: true, Filtered: true, Parallel: true,
			Summary: "Verify a second factor, so that rules with mfa_methods accept the caller's token for some minutes."},
			func(c *core.Call, q *shownFactors) (*none, error) { return nil, counted(c, c.Factors.Prove(q.Shown)) }),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "mfa/self", Filtered: true, Summary: "List the caller's MFA factors."}, ownFactors),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: own + "/secret", Writes: true, Filtered: true, Parallel: true,
			Summary: "Generate a new TOTP secret for the caller. It becomes active with its first valid code."}, offerSecret),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: own + "/passkeys/{id}", Writes: true, Filtered: true,
			Summary: "Enrol a passkey of the caller."}, addPasskey),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: own + "/passkeys/{id}", Writes: true, Filtered: true,
			Summary: "Remove a passkey of the caller."}, removePasskey),
	}
}

type shownFactors struct {
	Shown factors.Shown `json:"mfa_payload" secret:"true" doc:"by the id or name of a method: a list with one code"`
}

type validateRequest struct {
	ID engine.Text `json:"mfa_request_id" secret:"true" doc:"from the login response"`
	shownFactors
}

// counted commits the failure count of a wrong factor before the request fails.
func counted(c *core.Call, err error) error {
	if errors.As(err, new(factors.Refusal)) {
		c.Refuse(err)
		return nil
	}
	return err
}

func validateFactor(c *core.Call, q *validateRequest) (*core.Auth, error) {
	made, err := c.Factors.Validate(c.Context, string(q.ID), q.Shown)
	if err != nil {
		return nil, counted(c, err)
	}
	return core.AuthOf(made), nil
}

type ownFactor struct {
	factors.Offer
	Proved  bool           `json:"proved" doc:"the token has verified it recently"`
	Origins engine.Strings `json:"passkey_origins"`
	Keys    []ownPasskey   `json:"passkeys"`
}

type ownPasskey struct {
	ID      string    `json:"id"`
	Name    string    `json:"name"`
	Created time.Time `json:"created"`
}

type ownFactorsResponse struct {
	Methods []ownFactor `json:"methods"`
}

func ownFactors(c *core.Call, _ *struct{}) (*ownFactorsResponse, error) {
	_, all, err := c.Factors.Own()
	if err != nil {
		return nil, err
	}
	out := &ownFactorsResponse{Methods: []ownFactor{}}
	for _, e := range all {
		one := ownFactor{Origins: e.Method.Origins, Keys: []ownPasskey{}}
		if one.Offer, err = c.Factors.OfferOf(e, c.Tokens.Who.Key); err != nil {
			return nil, err
		}
		if one.Proved, err = c.Factors.Proved(e.Method); err != nil {
			return nil, err
		}
		for _, k := range e.Passkeys {
			one.Keys = append(one.Keys, ownPasskey{k.ID, k.Name, k.Created})
		}
		out.Methods = append(out.Methods, one)
	}
	return out, nil
}

type ownMethod struct {
	Method string `path:"method" doc:"the id of the method, or its name"`
}

// changing returns the caller's enrolment if they may change it. A first enrolment requires a method that allows self-enrolment.
func (q ownMethod) changing(c *core.Call) (*factors.Enrolment, error) {
	rules, all, err := c.Factors.Own()
	if err != nil {
		return nil, err
	}
	if c.Tokens.Who.Token.ActsAs() == nil {
		return nil, &engine.DeniedError{Why: "permission denied: this token cannot change its creator's MFA factors: log in as that user"}
	}
	i := slices.IndexFunc(all, func(e *factors.Enrolment) bool { return e.Method == rules.Method(q.Method) })
	if i < 0 || !all[i].Enrolled() && !bool(all[i].Method.SelfEnrol) {
		return nil, engine.Invalid("there is no such method, or it does not allow self-enrolment")
	}
	return all[i], c.Factors.MayChange()
}

func offerSecret(c *core.Call, q *ownMethod) (*factors.Enrolling, error) {
	e, err := q.changing(c)
	if err != nil {
		return nil, err
	}
	if e.Offered, err = c.Factors.DrawSecret(e.Method); err != nil {
		return nil, err
	}
	out, err := e.Method.Enrolling(c.Tokens.Who.Token.Alias.Name, e.Offered)
	if err != nil {
		return out, err
	}
	return out, c.Factors.Save(e)
}

type passkeyPath struct {
	ownMethod
	ID string `path:"id" doc:"the id of the credential, in base64url"`
}

type passkeyRequest struct {
	passkeyPath
	Name engine.Text `json:"name" doc:"a label chosen by its owner"`
	Key  []byte      `json:"public_key" doc:"as getPublicKey() of a browser returns it, in base64"`
}

func addPasskey(c *core.Call, q *passkeyRequest) (*none, error) {
	e, err := q.changing(c)
	if err != nil {
		return nil, err
	}
	if err := e.AddPasskey(factors.Passkey{ID: q.ID, Name: string(q.Name), Key: q.Key, Created: c.Now().UTC()}); err != nil {
		return nil, err
	}
	return nil, c.Factors.Save(e)
}

func removePasskey(c *core.Call, q *passkeyPath) (*none, error) {
	e, err := q.changing(c)
	if err != nil {
		return nil, err
	}
	e.Passkeys = slices.DeleteFunc(e.Passkeys, func(k factors.Passkey) bool { return k.ID == q.ID })
	if !e.Enrolled() {
		return nil, engine.Invalid("this is your last second factor: add another one first")
	}
	return nil, c.Factors.Save(e)
}
