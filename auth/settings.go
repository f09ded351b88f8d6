package auth

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
)

// TokenFields are the fields of a request that set the properties of a role's tokens. All auth methods share
// them, with their older names. Embed them in a request. A nil field was not sent and changes nothing. If both
// names of a field were sent, the newer one counts.
type TokenFields struct {
	Policies        *engine.Strings  `json:"token_policies" doc:"policies of the tokens"`
	TTL             *engine.Duration `json:"token_ttl" doc:"time to live; 0: the mount's default"`
	MaxTTL          *engine.Duration `json:"token_max_ttl" doc:"maximum TTL, including renewals; 0: the mount's maximum"`
	ExplicitMaxTTL  *engine.Duration `json:"token_explicit_max_ttl" doc:"time to live that no renewal can exceed, whatever the mount's settings"`
	Period          *engine.Duration `json:"token_period" doc:"TTL that each renewal resets, without a maximum"`
	BoundCIDRs      *engine.Strings  `json:"token_bound_cidrs" doc:"addresses that may log in and use the tokens"`
	BoundToLogin    *engine.Bool     `json:"token_strictly_bind_ip" doc:"only the address that logged in may use the token"`
	NoDefaultPolicy *engine.Bool     `json:"token_no_default_policy" doc:"leave out the policy named default"`
	NumUses         *engine.Int      `json:"token_num_uses" doc:"how often a token may be used; 0: without limit"`
	Type            *engine.Text     `json:"token_type" doc:"service, batch or default"`
	AliasMetadata   *Metadata        `json:"alias_metadata" doc:"metadata of the user for templates in policies"`
	PoliciesBefore  *engine.Strings  `json:"token_policies_before" doc:"write only if these are the current policies (check-and-set)"`

	OldPolicies   *engine.Strings  `json:"policies" doc:"older name of token_policies"`
	OldTTL        *engine.Duration `json:"ttl" doc:"older name of token_ttl"`
	OldMaxTTL     *engine.Duration `json:"max_ttl" doc:"older name of token_max_ttl"`
	OldPeriod     *engine.Duration `json:"period" doc:"older name of token_period"`
	OldBoundCIDRs *engine.Strings  `json:"bound_cidrs" doc:"older name of token_bound_cidrs"`
	OldNumUses    *engine.Int      `json:"num_uses" doc:"older name of token_num_uses"`
}

// maxPolicies limits the policies of a role, because each token carries their names.
const maxPolicies = 256

// Apply copies the sent fields into s, and validates the result. After an error, an engine.InvalidError, s must not be used.
func (f *TokenFields) Apply(s *engine.TokenSettings) error {
	if err := f.expected(s); err != nil {
		return err
	}
	setRenamed(&s.Policies, &s.OldPolicies, f.OldPolicies, f.Policies)
	setRenamed(&s.TTL, &s.OldTTL, f.OldTTL, f.TTL)
	setRenamed(&s.MaxTTL, &s.OldMaxTTL, f.OldMaxTTL, f.MaxTTL)
	engine.Set(&s.ExplicitMaxTTL, f.ExplicitMaxTTL)
	setRenamed(&s.Period, &s.OldPeriod, f.OldPeriod, f.Period)
	setRenamed(&s.BoundCIDRs, &s.OldBoundCIDRs, f.OldBoundCIDRs, f.BoundCIDRs)
	engine.Set(&s.BoundToLogin, f.BoundToLogin)
	engine.Set(&s.NoDefaultPolicy, f.NoDefaultPolicy)
	setRenamed(&s.NumUses, &s.OldNumUses, f.OldNumUses, f.NumUses)
	engine.Set((*engine.Text)(&s.Type), f.Type)
	engine.Set((*Metadata)(&s.AliasMetadata), f.AliasMetadata)
	return normalize(s)
}

// expected checks that the policies have not changed since the caller read them. For a new role, see MayCreate.
func (f *TokenFields) expected(s *engine.TokenSettings) error {
	if f.PoliciesBefore == nil {
		return nil
	}
	before, err := FoldPolicies(*f.PoliciesBefore)
	if err != nil {
		return err
	}
	now, err := FoldPolicies(s.Policies)
	if err == nil && !slices.Equal(before, now) {
		err = errChanged()
	}
	return err
}

// MayCreate rejects a request with token_policies_before if the role or user does not exist: it was deleted, and must not be
// recreated.
func (f *TokenFields) MayCreate() error {
	if f.PoliciesBefore == nil {
		return nil
	}
	return errChanged()
}

func errChanged() error { return &engine.CheckAndSetError{What: "the policies"} }

// setRenamed is engine.Set for a field with two names. shown is the value that readers see under the older
// name. It is nil unless the field was last written under that name.
func setRenamed[T any](to *T, shown **T, older, newer *T) {
	engine.Set(to, older, newer)
	switch {
	case newer != nil:
		*shown = nil
	case older != nil:
		*shown = older
	}
}

func normalize(s *engine.TokenSettings) (err error) {
	if s.Policies, err = FoldPolicies(s.Policies); err != nil {
		return err
	}
	if s.BoundCIDRs, err = ParseRanges("token_bound_cidrs", s.BoundCIDRs); err != nil {
		return err
	}
	if err := Metadata(s.AliasMetadata).Check(); err != nil {
		return err
	}
	invalid := func(why string) error { return &engine.InvalidError{Why: why} }
	switch {
	case s.NumUses < 0:
		return invalid("the field \"token_num_uses\" is negative")
	case s.MaxTTL > 0 && s.TTL > s.MaxTTL:
		return invalid("token_ttl is longer than token_max_ttl")
	case s.Period > 0 && s.ExplicitMaxTTL > 0 && s.Period > s.ExplicitMaxTTL:
		return invalid("token_period is longer than token_explicit_max_ttl")
	}
	switch s.Type {
	case "", "default", "service", "default-service", "default-batch":
	case "batch":
		if s.Period > 0 || s.NumUses > 0 {
			return invalid("a batch token has neither a period nor a number of uses")
		}
	default:
		return invalid("the field \"token_type\" must be service, batch or default")
	}
	return nil
}

// FoldPolicies returns the names of policies as they are stored: in lower case, sorted, without duplicates. It
// refuses "root", because no login may give that policy.
func FoldPolicies(names []string) (engine.Strings, error) {
	if len(names) > maxPolicies {
		return nil, engine.Invalid("there are more than 256 policies")
	}
	folded := make(engine.Strings, 0, len(names))
	for _, name := range names {
		name, err := FoldPolicy(name)
		if err != nil {
			return nil, err
		}
		if name == "root" {
			return nil, engine.Invalid("an auth method cannot grant the root policy")
		}
		folded = append(folded, name)
	}
	slices.Sort(folded)
	return slices.Compact(folded), nil
}

// FoldPolicy checks the name of a policy in a request, and returns it in lower case. It rejects semicolons, because users mistake
// them for separators.
func FoldPolicy(name string) (string, error) {
	name = strings.ToLower(strings.TrimSpace(name))
	if _, err := engine.ParsePath(name, 256); err != nil {
		return "", &engine.InvalidError{Why: "the name of a policy " + strings.TrimPrefix(err.Error(), "path ")}
	}
	if strings.Contains(name, ";") {
		return "", engine.Invalid("the name of a policy has a semicolon; separate names with commas")
	}
	return name, nil
}

// Shown returns the settings for a response: always with a token type, and with the deprecated field names that are in use.
func Shown(s engine.TokenSettings) engine.TokenSettings {
	if s.Type == "" {
		s.Type = "default"
	}
	s.BoundCIDRs = ShownRanges(s.BoundCIDRs)
	showRenamed(&s.OldPolicies, s.Policies)
	showRenamed(&s.OldTTL, s.TTL)
	showRenamed(&s.OldMaxTTL, s.MaxTTL)
	showRenamed(&s.OldPeriod, s.Period)
	showRenamed(&s.OldBoundCIDRs, s.BoundCIDRs)
	showRenamed(&s.OldNumUses, s.NumUses)
	return s
}

// showRenamed shows the present value of a setting under its older name, too, if that is in use.
func showRenamed[T any](shown **T, now T) {
	if *shown != nil {
		*shown = &now
	}
}
