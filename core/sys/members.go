package sys

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

type revokedJoinTokens struct {
	Revoked int `json:"revoked" doc:"number of tokens revoked"`
}

// memberRoutes mostly serve only gRPC, through which nodes join.
func memberRoutes() []engine.Route {
	write := func(path string) engine.Route {
		return engine.Route{Verb: engine.VerbWrite, Path: path, Writes: true}
	}
	join, authority, adopt := write("members/join-token"), write("members/authority"), write("adopt")
	join.Unmetered, authority.Unmetered = true, true
	authority.Sudo, adopt.Sudo = true, true
	return []engine.Route{
		core.WithMethod(join, conclavev1.Operator_CreateJoinToken_FullMethodName, (*core.Call).CreateJoinToken,
			func(r *conclavev1.CreateJoinTokenResponse, c engine.Commit) {
				r.ExpiresAt = timestamppb.New(c.Time.Add(r.Ttl.AsDuration()))
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "members/join-tokens", Writes: true, Unmetered: true, Summary: "Revoke all join tokens."},
			func(c *core.Call, _ *struct{}) (*revokedJoinTokens, error) {
				revoked, err := c.RevokeJoinTokens()
				return &revokedJoinTokens{revoked}, err
			}),
		core.WithMethod(authority, conclavev1.Operator_RotateAuthority_FullMethodName, withCustodyTx((*custody.Tx).RotateAuthority), nil),
		core.WithMethod(adopt, conclavev1.Snapshots_Adopt_FullMethodName, (*core.Call).Adopt, nil),
	}
}
