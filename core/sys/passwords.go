package sys

import (
	"errors"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/password"
)

type writePasswordPolicy struct {
	policyName
	Policy engine.Text `json:"policy" limit:"1MiB" doc:"the policy, in HCL or JSON, or either in base64"`
}

type passwordPolicyText struct {
	Policy string `json:"policy"`
}

type generatedPassword struct {
	Password string `json:"password" secret:"true"`
}

// passwordRoutes are the routes of password policies.
func passwordRoutes() []engine.Route {
	const all, one = "policies/password", "policies/password/{name}"
	return engine.Each([]engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbList, Path: all, Summary: "List the password policies."}, listPasswordPolicies),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one, Summary: "Read a password policy."}, readPasswordPolicy),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one, Writes: true, Summary: "Write a password policy."}, putPasswordPolicy),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: one, Writes: true, Summary: "Delete a password policy."}, deletePasswordPolicy),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one + "/generate", Summary: "Generate a password from a policy."}, generatePassword),
	}, func(r *engine.Route) { r.AnyCase = true })
}

func listPasswordPolicies(c *core.Call, _ *struct{}) (*feature.Names, error) {
	names, err := c.Rights.PasswordPolicies()
	if err == nil && len(names) == 0 {
		err = &engine.NotFoundError{What: "password policies"}
	}
	return &feature.Names{Keys: names}, err
}

// passwordPolicy returns a password policy as it was written.
func passwordPolicy(c *core.Call, r *policyName) (string, error) {
	name, err := r.name()
	if err != nil {
		return "", err
	}
	text, ok, err := c.Rights.PasswordPolicyText(name)
	if err == nil && !ok {
		err = &engine.NotFoundError{What: "password policy"}
	}
	return text, err
}

func readPasswordPolicy(c *core.Call, r *policyName) (*passwordPolicyText, error) {
	text, err := passwordPolicy(c, r)
	return &passwordPolicyText{text}, err
}

func putPasswordPolicy(c *core.Call, r *writePasswordPolicy) (*none, error) {
	name, err := r.name()
	if err != nil {
		return nil, err
	}
	text := string(r.Policy)
	if strings.TrimSpace(text) == "" {
		return nil, engine.Invalid("'policy' parameter not supplied or empty")
	}
	text = unwrapped(text)
	p, err := parsedPassword(text)
	if err != nil {
		return nil, err
	}
	if err := c.Rights.CheckKeywords(levels.PasswordPolicy, p.Keywords()...); err != nil {
		return nil, err
	}
	// Weak policies from earlier releases keep working, because the rotations that use them depend on them.
	if p.Entropy() < password.MinEntropy {
		return nil,
			engine.Invalid("the policy's passwords could be guessed: they have %d bits of entropy, "+
				"and the minimum is %d. Raise length, or add characters",
				p.Entropy(), password.MinEntropy)
	}
	return nil, c.Rights.PutPasswordPolicy(name, text)
}

func parsedPassword(text string) (*password.Policy, error) {
	p, err := password.Parse(text)
	if errors.Is(err, password.ErrPolicy) {
		return nil, &engine.InvalidError{Why: err.Error()}
	}
	return p, err
}

func deletePasswordPolicy(c *core.Call, r *policyName) (*none, error) {
	name, err := r.name()
	if err != nil {
		return nil, err
	}
	return nil, c.Rights.DeletePasswordPolicy(name)
}

func generatePassword(c *core.Call, r *policyName) (*generatedPassword, error) {
	text, err := passwordPolicy(c, r)
	if err != nil {
		return nil, err
	}
	p, err := parsedPassword(text)
	if err != nil {
		return nil, err
	}
	made, err := p.Generate(c.Rand)
	if err != nil {
		return nil, err
	}
	return &generatedPassword{string(made.Expose())}, nil
}
