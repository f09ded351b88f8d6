package alerts

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/alert"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

func freezeRoutes() []engine.Route {
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "alerts/freeze", Summary: "Read which alerts suspend their identity automatically."}, readFreezeRule),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "alerts/freeze", Writes: true,
			Summary: "Set which alerts freeze their identity: it is suspended, and its tokens are revoked."}, writeFreezeRule),
	}
}

func readFreezeRule(c *core.Call, _ *struct{}) (*alerts.Rule, error) {
	return alerts.FreezeRule(c.Upkeep.Tx)
}

// freezeRuleRequest has the changes to the rule. A nil field changes nothing.
type freezeRuleRequest struct {
	On     *engine.Strings `json:"on" doc:"the kinds of alerts that freeze (suspend) their identity; empty: none"`
	Exempt *engine.Strings `json:"exempt" doc:"identities that are never frozen, such as userpass/ann; * matches any text"`
	Limit  *engine.Int     `json:"limit" doc:"maximum number of identities frozen in 24 hours; default 3"`
}

const maxExempt, maxLimit = 200, 100

// suspensionPath is the path for suspending identities. Whoever sets the rule must have permission on it.
const suspensionPath = "sys/identity/off/*"

func writeFreezeRule(c *core.Call, r *freezeRuleRequest) (*alerts.Rule, error) {
	rule, err := alerts.FreezeRule(c.Upkeep.Tx)
	if err != nil {
		return nil, err
	}
	if r.On != nil {
		rule.On = append([]string{}, *r.On...)
	}
	if r.Exempt != nil {
		rule.Exempt = append([]string{}, *r.Exempt...)
	}
	if r.Limit != nil {
		rule.Limit = int(min(max(*r.Limit, 0), maxLimit+1))
	}
	kinds := alert.FreezingKinds()
	switch {
	case len(rule.On) > len(kinds) || !sliceops.ContainsAll(kinds, rule.On):
		return nil, engine.Invalid("on accepts only the kinds %s", strings.Join(kinds, ", "))
	case len(rule.Exempt) > maxExempt || slices.ContainsFunc(rule.Exempt,
		func(who string) bool { return !strings.ContainsAny(who, "/*") || len(who) > maxNote }):
		return nil, engine.Invalid("exempt accepts at most %d identities, each with its auth mount, such as userpass/ann or kubernetes/*", maxExempt)
	case rule.Limit < 1 || rule.Limit > maxLimit:
		return nil, engine.Invalid("limit must be between 1 and %d", maxLimit)
	case len(rule.On) > 0 && !c.SudoAt(suspensionPath):
		return nil, &engine.DeniedError{Why: "the rule suspends identities, so it requires update and sudo on " + suspensionPath}
	}
	if slices.ContainsFunc(rule.On, func(kind string) bool { return kind != alerts.KindHoney }) {
		c.Warn("legitimate activity sometimes raises anomalies, so this rule will also freeze innocent users and services")
	}
	return rule, rule.Put(c.Upkeep.Tx)
}
