package sys

import (
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal/shamir"
)

const (
	rootToken = conclavev1.CeremonyKind_CEREMONY_KIND_ROOT_TOKEN
	rekey     = conclavev1.CeremonyKind_CEREMONY_KIND_REKEY
)

type beginRootToken struct {
	OTP    string `json:"otp" secret:"true" doc:"a one-time password of 28 characters that encodes the token; generated if neither otp nor pgp_key is given"`
	PGPKey string `json:"pgp_key" limit:"1MiB" doc:"a PGP public key, in base64, to which the token is encrypted"`
}

type submitShare struct {
	Key   string `json:"key" secret:"true" doc:"a key share"`
	Nonce string `json:"nonce" doc:"the nonce of the attempt that the share is for"`
}

type cancelCeremony struct {
	Key string `json:"key" secret:"true" doc:"a key share; required once a share has been submitted, unless the token has sudo"`
}

type rootTokenStatus struct {
	Nonce            string `json:"nonce"`
	Started          bool   `json:"started"`
	Progress         int    `json:"progress" doc:"number of shares submitted"`
	Required         uint32 `json:"required" doc:"number of shares required"`
	Complete         bool   `json:"complete"`
	EncodedToken     string `json:"encoded_token" secret:"true" doc:"the token in base64, after XOR with the one-time password, or encrypted"`
	EncodedRootToken string `json:"encoded_root_token" secret:"true" doc:"same as encoded_token"`
	PGPFingerprint   string `json:"pgp_fingerprint"`
	OTP              string `json:"otp" secret:"true" doc:"returned once, to the caller who started the attempt"`
	OTPLength        uint32 `json:"otp_length"`
}

func formatRootToken(s *conclavev1.CeremonyStatus, err error) (*rootTokenStatus, error) {
	if err != nil {
		return nil, settled(err)
	}
	out := &rootTokenStatus{Nonce: s.Nonce, Started: s.Started, Progress: len(s.Shown), Required: s.Required, Complete: s.Complete,
		EncodedToken: s.EncodedToken, OTP: s.Otp, OTPLength: s.OtpLength}
	if len(s.Recipients) > 0 {
		out.PGPFingerprint = s.Recipients[0]
		if s.EncodedToken != "" {
			_, encoded := shamir.EncodeKeys([]string{s.EncodedToken})
			out.EncodedToken = encoded[0]
		}
	}
	out.EncodedRootToken = out.EncodedToken
	return out, nil
}

// settled replaces a conflict with an error that clients do not retry automatically.
func settled(err error) error {
	var e *core.Error
	if errors.As(err, &e) && e.Reason == conclavev1.Reason_REASON_CONFLICT {
		return &engine.InvalidError{Why: e.Message + "; " + e.Hint}
	}
	return err
}

type beginRekey struct {
	Shares       engine.Int     `json:"secret_shares" doc:"number of new shares; default: the current number"`
	Threshold    engine.Int     `json:"secret_threshold" doc:"number of new shares required to unseal; default: the current threshold"`
	PGPKeys      engine.Strings `json:"pgp_keys" doc:"one PGP public key for each share, in base64"`
	Verification engine.Bool    `json:"require_verification" doc:"keep the old shares valid until the new ones are verified, in case the response is lost"`
	Backup       engine.Bool    `json:"backup" doc:"must be false: the new shares are never stored"`
	GoBackup     engine.Bool    `json:"Backup" doc:"the same, as Vault's Go client spells it"`
	Stored       engine.Int     `json:"stored_shares" doc:"must be 0"`
}

type rekeyStatus struct {
	Nonce                string   `json:"nonce"`
	Started              bool     `json:"started"`
	T                    uint32   `json:"t" doc:"number of new shares required to unseal"`
	N                    uint32   `json:"n" doc:"how many new shares there will be"`
	Progress             int      `json:"progress" doc:"number of shares submitted"`
	Required             uint32   `json:"required" doc:"number of shares required"`
	Complete             bool     `json:"complete,omitempty"`
	Keys                 []string `json:"keys,omitempty" secret:"true" doc:"the new shares, in hex"`
	KeysBase64           []string `json:"keys_base64,omitempty" secret:"true" doc:"the new shares, in base64"`
	PGPFingerprints      []string `json:"pgp_fingerprints"`
	Backup               bool     `json:"backup"`
	VerificationRequired bool     `json:"verification_required"`
	VerificationNonce    string   `json:"verification_nonce,omitempty"`
	Warnings             []string `json:"warnings,omitempty" doc:"nodes that did not get the new root key"`
}

// formatRekey describes the part of a rekey that uses the old shares. It is complete when the new shares were
// handed out.
func formatRekey(s *conclavev1.CeremonyStatus, err error) (*rekeyStatus, error) {
	if err != nil {
		return nil, settled(err)
	}
	out := &rekeyStatus{Nonce: s.Nonce, Started: s.Started, T: s.NewThreshold, N: s.NewShares, Progress: len(s.Shown), Required: s.Required,
		Complete: len(s.Shares) > 0, PGPFingerprints: s.Recipients, VerificationRequired: s.Verify, Warnings: s.Warnings}
	out.Keys, out.KeysBase64 = shamir.EncodeKeys(s.Shares)
	if s.Verifying {
		out.VerificationNonce = s.Nonce
	}
	return out, nil
}

type verificationStatus struct {
	Nonce    string   `json:"nonce"`
	Started  bool     `json:"started"`
	T        uint32   `json:"t" doc:"the threshold of the new shares"`
	N        uint32   `json:"n" doc:"the number of new shares"`
	Progress int      `json:"progress" doc:"how many of them were submitted"`
	Complete bool     `json:"complete,omitempty"`
	Warnings []string `json:"warnings,omitempty" doc:"nodes that did not get the new root key"`
}

func formatVerification(s *conclavev1.CeremonyStatus, err error) (*verificationStatus, error) {
	switch {
	case err != nil:
		return nil, settled(err)
	case !s.Verifying:
		return nil, errNoVerification
	}
	return &verificationStatus{Nonce: s.Nonce, Started: true, T: s.NewThreshold, N: s.NewShares, Progress: len(s.Shown), Complete: s.Complete,
		Warnings: s.Warnings}, nil
}

var errNoVerification = &engine.InvalidError{Why: "no rekey verification is in progress"}

// steps makes the route of an attempt also serve the typed requests for all its steps. A typed request names the kind of ceremony
// itself, and every step is audited under the attempt's path.
func steps(r engine.Route) engine.Route {
	switch r.Verb {
	case engine.VerbWrite:
		r = core.WithMethod(r, conclavev1.Operator_BeginCeremony_FullMethodName, withCustodyTx((*custody.Tx).BeginCeremony), nil)
		return core.WithMethod(r, conclavev1.Operator_GiveCeremonyShare_FullMethodName, withCustodyTx((*custody.Tx).GiveCeremonyShare), nil)
	case engine.VerbDelete:
		return core.WithMethod(r, conclavev1.Operator_CancelCeremony_FullMethodName, withCustodyTx((*custody.Tx).CancelCeremony), nil)
	}
	return core.WithMethod(r, conclavev1.Operator_GetCeremony_FullMethodName, withCustodyTx((*custody.Tx).GetCeremony), nil)
}

// ceremonyRoutes need no token, because the root token may be what was lost. The key shares authenticate the caller. Vault and
// OpenBao have the same routes at different paths.
func ceremonyRoutes() []engine.Route {
	var all []engine.Route
	bare := func(r *engine.Route) { r.Form = engine.Bare }
	all = append(all, engine.Each(rootTokenRoutes("generate-root"), bare)...)
	all = append(all, rootTokenRoutes("generate-root-token")...)
	all = append(all, engine.Each(rekeyRoutes("rekey"), bare)...)
	return append(all, engine.Each(rekeyRoutes("rotate/root"), atTop)...)
}

func rootTokenRoutes(path string) []engine.Route {
	attempt, update := path+"/attempt", path+"/update"
	return []engine.Route{
		steps(core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: attempt, Open: true, Summary: "Read the progress of root token generation."},
			func(c *core.Call, _ *struct{}) (*rootTokenStatus, error) {
				return formatRootToken(c.Custody.GetCeremony(&conclavev1.GetCeremonyRequest{Kind: rootToken}))
			})),
		steps(core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: attempt, Open: true, Writes: true, Summary: "Start generating a root token."},
			func(c *core.Call, r *beginRootToken) (*rootTokenStatus, error) {
				begin := &conclavev1.BeginCeremonyRequest{Kind: rootToken, Otp: r.OTP}
				if r.PGPKey != "" {
					begin.Recipients = []string{r.PGPKey}
				}
				return formatRootToken(c.Custody.BeginCeremony(begin))
			})),
		steps(core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: attempt, Open: true, Writes: true, Summary: "Cancel root token generation."},
			cancelling(rootToken))),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: update, Open: true, Writes: true, Summary: "Submit a key share for root token generation."},
			func(c *core.Call, r *submitShare) (*rootTokenStatus, error) {
				return formatRootToken(r.submit(c, rootToken))
			}),
	}
}

func rekeyRoutes(path string) []engine.Route {
	begin, update, verify, backup := path+"/init", path+"/update", path+"/verify", path+"/backup"
	return []engine.Route{
		steps(core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: begin, Open: true, Summary: "Read the progress of a rekey."},
			func(c *core.Call, _ *struct{}) (*rekeyStatus, error) { return formatRekey(getRekey(c)) })),
		steps(core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: begin, Open: true, Writes: true,
			Summary: "Start a rekey, which generates new key shares."}, newRekey)),
		steps(core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: begin, Open: true, Writes: true, Summary: "Cancel a rekey."}, cancelling(rekey))),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: update, Open: true, Writes: true, Summary: "Submit a key share for a rekey."}, updateRekey),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: verify, Open: true, Summary: "Read the progress of verifying the new shares."},
			func(c *core.Call, _ *struct{}) (*verificationStatus, error) { return formatVerification(getRekey(c)) }),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: verify, Open: true, Writes: true,
			Summary: "Submit a new share, to verify that its key holder has it."}, verifyRekey),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: verify, Open: true, Writes: true, Summary: "Restart the verification of the new shares."},
			func(c *core.Call, _ *struct{}) (*verificationStatus, error) {
				return formatVerification(c.Custody.RestartVerification())
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: backup, Sudo: true, Summary: "Report that no backup of the shares is stored."},
			func(*core.Call, *struct{}) (*none, error) {
				return nil, &engine.InvalidError{Why: "no backed-up keys found: new shares are returned once, " +
					"when the last old share is submitted, and are never stored"}
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: backup, Sudo: true, Summary: "No effect: no backup of the shares is stored."},
			func(*core.Call, *struct{}) (*none, error) { return nil, nil }),
	}
}

func cancelling(kind conclavev1.CeremonyKind) func(*core.Call, *cancelCeremony) (*none, error) {
	return func(c *core.Call, r *cancelCeremony) (*none, error) {
		_, err := c.Custody.CancelCeremony(&conclavev1.CancelCeremonyRequest{Kind: kind, Share: r.Key})
		return nil, err
	}
}

func (r *submitShare) submit(c *core.Call, kind conclavev1.CeremonyKind) (*conclavev1.CeremonyStatus, error) {
	if r.Key == "" {
		return nil, engine.Invalid("'key' must be specified in request body as JSON")
	}
	return c.Custody.GiveCeremonyShare(&conclavev1.GiveCeremonyShareRequest{Kind: kind, Nonce: r.Nonce, Share: r.Key})
}

func getRekey(c *core.Call) (*conclavev1.CeremonyStatus, error) {
	return c.Custody.GetCeremony(&conclavev1.GetCeremonyRequest{Kind: rekey})
}

func newRekey(c *core.Call, r *beginRekey) (*rekeyStatus, error) {
	switch {
	case bool(r.Backup || r.GoBackup):
		return nil, engine.Invalid("no backup of the new shares is stored: distribute them from the response")
	case r.Stored != 0:
		return nil, engine.Invalid("stored keys are not supported by the current seal type")
	case r.Shares < 0 || r.Shares > shamir.MaxShares || r.Threshold < 0 || r.Threshold > shamir.MaxShares:
		return nil, engine.Invalid("secret_shares and secret_threshold must be from 1 to 255")
	}
	return formatRekey(c.Custody.BeginCeremony(&conclavev1.BeginCeremonyRequest{Kind: rekey, NewShares: uint32(r.Shares), NewThreshold: uint32(r.Threshold),
		Recipients: r.PGPKeys, SkipVerification: !bool(r.Verification)}))
}

// updateRekey takes old shares, and verifyRekey takes new ones.
func updateRekey(c *core.Call, r *submitShare) (*rekeyStatus, error) {
	now, err := getRekey(c)
	if err == nil && now.Verifying {
		return nil, engine.Invalid("the new shares were already returned; submit them for verification")
	}
	if err != nil {
		return nil, err
	}
	return formatRekey(r.submit(c, rekey))
}

func verifyRekey(c *core.Call, r *submitShare) (*verificationStatus, error) {
	now, err := getRekey(c)
	if err != nil {
		return nil, err
	}
	if !now.Verifying {
		return nil, errNoVerification
	}
	return formatVerification(r.submit(c, rekey))
}

// withCustodyTx adapts a method of custody.Tx to a handler of typed requests.
func withCustodyTx[Req, Resp proto.Message](handle func(*custody.Tx, Req) (Resp, error)) func(*core.Call, Req) (Resp, error) {
	return func(c *core.Call, r Req) (Resp, error) { return handle(&c.Custody, r) }
}
