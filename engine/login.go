package engine

import "time"

// Login is what an auth method knows about a user who logs in.
type Login struct {
	DisplayName string
	Alias       string            // name of the user, unique in the mount
	Metadata    map[string]string // shown with the token and in the audit log
	// Vouched is the metadata that templates of policies may use, together with the AliasMetadata of Token.
	// Nil: Metadata, which the bearer must not be able to choose then.
	Vouched map[string]string `json:",omitempty"`
	Token   TokenSettings
	// By is the name of the user or role, by which Call.EndTokens ends the token. Empty: nothing does.
	By string
	// Groups are the names of the groups that the provider has the user in. Those with an alias at this mount give their
	// policies to the token. From Standing, nil says that the provider was not asked again.
	Groups []string `json:",omitzero"`
	// Shared, if set, has logins that ask for the same in all fields get one token, so that leases do not pile up. Put into it
	// whatever else must keep two callers apart.
	Shared string `json:",omitempty"`
	// Email is the address that an identity provider reports. It finds and suspends the user, and grants nothing.
	Email string `json:",omitempty"`
	// Issuers says who issued the credential of the login, if the cluster did. It is opaque to the auth method.
	Issuers []byte `json:",omitempty"`
}

// A Folder is an auth method for which names have several spellings, as in capitals. Aliases that administrators write for its users
// and groups are stored as Fold returns them, which must be as its logins spell them.
type Folder interface{ Fold(name string) string }

// TokenSettings are the settings of tokens that a role or a login makes: the fields that all auth methods have
// under the same names (token_policies, …).
type TokenSettings struct {
	Policies        Strings  `json:"token_policies" doc:"policies of the tokens"`
	TTL             Duration `json:"token_ttl" doc:"time to live; 0: the mount's default"`
	MaxTTL          Duration `json:"token_max_ttl" doc:"time to live with all renewals; 0: the mount's maximum"`
	ExplicitMaxTTL  Duration `json:"token_explicit_max_ttl" doc:"time to live that no renewal can exceed, whatever the mount's settings"`
	Period          Duration `json:"token_period" doc:"time to live that each renewal sets again, without a maximum"`
	BoundCIDRs      Strings  `json:"token_bound_cidrs" doc:"addresses that may use the tokens"`
	BoundToLogin    Bool     `json:"token_strictly_bind_ip,omitempty" doc:"only the address that logged in may use the token"`
	NoDefaultPolicy Bool     `json:"token_no_default_policy" doc:"leave out the policy named default"`
	NumUses         Int      `json:"token_num_uses" doc:"how often a token may be used; 0: without limit"`
	Type            string   `json:"token_type" doc:"service, batch or default"`
	AliasMetadata   Map      `json:"alias_metadata,omitempty" doc:"metadata of the user for templates in policies"`
	OldTokenSettings
}

// OldTokenSettings are the settings that were written under their older names, because clients that write these
// also read them. Nil: the field was last written under its newer name, or never.
type OldTokenSettings struct {
	OldPolicies   *Strings  `json:"policies,omitempty" doc:"older name of token_policies, if it was written"`
	OldTTL        *Duration `json:"ttl,omitempty" doc:"older name of token_ttl, if it was written"`
	OldMaxTTL     *Duration `json:"max_ttl,omitempty" doc:"older name of token_max_ttl, if it was written"`
	OldPeriod     *Duration `json:"period,omitempty" doc:"older name of token_period, if it was written"`
	OldBoundCIDRs *Strings  `json:"bound_cidrs,omitempty" doc:"older name of token_bound_cidrs, if it was written"`
	OldNumUses    *Int      `json:"num_uses,omitempty" doc:"older name of token_num_uses, if it was written"`
}

// Login asks for a token. Its record, lease and accessor become part of the transaction.
func (c *Call) Login(l Login) { c.answer.Login = &l }

// Gives says that the answer has a credential which was drawn for it, and which is good as long as there is a record at
// p. If the request comes again after that, under its idempotency key, it is carried out again and brings a new one.
func (c *Call) Gives(p Path) { c.answer.Gives = p }

// EndTokens ends the tokens of all logins with this Login.By, with what they own. It does not end tokens of
// later logins, nor those made by nodes whose release has no Login.By yet.
func (c *Call) EndTokens(by string) { c.answer.EndTokens = append(c.answer.EndTokens, by) }

// Refuse makes the request fail with err, but only after the staged changes and wake-ups are
// committed. It is for refusals that must leave a trace, such as failed logins, which are counted.
// The handler returns no error then. If it has staged nothing, it returns err instead.
func (c *Call) Refuse(err error) { c.answer.Refusal = err }

// A Renewer is an auth method that core asks when one of its tokens is renewed: the user or role
// of the login may be gone by now, or have fewer rights.
type Renewer interface {
	// Standing returns what a login of the bearer would ask for now, an InvalidError if there
	// would be none, and nil if the token rests on nothing that could change.
	// It may call Ask, as a handler does. If the other system does not answer, it returns an error that is no
	// InvalidError: the renewal then fails, and the bearer may try again.
	Standing(c *Call, b Bearer) (*Login, error)
}

// A Bearer is the holder of a token that is renewed: what the login said, and what the token has.
type Bearer struct {
	Alias    string
	Metadata map[string]string
	Since    time.Time // when the token was made
	Role     string    // role of the token store that made the token; empty: none
	Policies Strings
}

// TellOfTokens has the answer warn of the tokens that logins by a name have given, if any are alive.
func (c *Call) TellOfTokens(by string) { c.answer.TellOf = append(c.answer.TellOf, by) }
