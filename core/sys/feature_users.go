package sys

import (
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func identityFeature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{identityRoutes, factorRoutes, invitationRoutes},
		Manifest: manifest.Manifest{
			Name:        "users, MFA and suspensions",
			Credentials: []manifest.Credential{manifest.LoginToken("mfa/validate")},
			Data: []manifest.Data{
				feature.Spaces("entities", manifest.Access, txn.SpaceEntity),
				feature.Spaces("groups", manifest.Access, txn.SpaceGroup),
				feature.Spaces("MFA methods and enrollments", manifest.Access, txn.SpaceFactor),
				feature.Spaces("used MFA codes", manifest.External, txn.SpaceSpent),
				feature.Spaces("suspensions and revocations", manifest.External, txn.SpaceOff, txn.SpaceEnded, txn.SpaceRevoked),
			},
			Changes: manifest.Changes{Harmless: []string{"mfa/validate", "mfa/prove", "invitations/mail"}},
			Routes: manifest.Routes{
				manifest.Configures:              {"identity", "mfa/self"},
				manifest.Issues | manifest.Calls: {"mfa/validate"},
				manifest.Other:                   {"mfa/prove"},
				manifest.Other | manifest.Calls:  {"invitations"},
			},
			Safeguards: userSafeguards(),
			Jobs:       []manifest.Job{},
			Paths: []manifest.Path{
				{Name: "MFA enforcements, and the aliases of entities and groups", OnMove: manifest.Follows, OnDisable: manifest.Named, Control: true,
					Disabled: controls.Hook(controls.UsersOfMount)},
				{Name: "MFA enforcements for a deleted auth method at the new path", OnMove: manifest.Rewritten, OnDisable: manifest.Unaffected, Control: true,
					Moved: controls.Hook(controls.Rebind)},
			},
			Shortcuts: []manifest.Shortcut{
				feature.Reports("read identity/off"),
				{Routes: []string{"invitations/mail"}, Of: func(_ *engine.Call, request any) ([]manifest.Operation, error) {
					return []manifest.Operation{{Verb: engine.VerbWrite, Path: "alerts/channels/" + string(request.(*mailRequest).Channel) + "/test"}}, nil
				}},
				{Routes: []string{"write identity/off"}, Scope: manifest.UnlessNamed,
					Operations: []manifest.Operation{{Verb: engine.VerbWrite, Path: "/auth/token/revoke-accessor", Parameters: map[string]any{"accessor": manifest.AnyValue{}}}}},
				{Routes: []string{"write identity/off"}, Of: core.Operations(certificateRevocations)},
			},
		},
	}
}

func (f issuedFields) revokesServices() bool { return bool(f.Services) }

// certificateRevocations returns the operations of a request that also revokes service credentials, at each mount with a CA.
func certificateRevocations(c *core.Call, request any) (all []manifest.Operation, _ error) {
	if r, has := request.(interface{ revokesServices() bool }); !has || !r.revokesServices() {
		return nil, nil
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	for _, m := range table.ByPath {
		if m.Manifest.CA != nil || m.Manifest.Signer != nil {
			all = append(all, manifest.Operation{Verb: engine.VerbWrite, Path: "/" + m.Path + "revoke",
				Parameters: map[string]any{"serial_number": manifest.AnyValue{}}})
		}
	}
	return all, nil
}
