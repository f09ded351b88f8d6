package reviews

import (
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{Routes},
		Manifest: manifest.Manifest{
			Name:        "access reviews",
			Credentials: []manifest.Credential{},
			Data:        []manifest.Data{feature.Spaces("the decisions of reviewers", manifest.External, txn.SpaceReview)},
			Routes: manifest.Routes{
				manifest.Configures:                         {"access-review"},
				manifest.Configures | manifest.CallsMembers: {"access-review/revoke", "access-review/projects/+/revoke"},
			},
			Safeguards: safeguards(),
			Jobs:       []manifest.Job{},
			Paths:      []manifest.Path{{Name: "the confirmations of users and roles", OnMove: manifest.Follows, OnDisable: manifest.Unaffected}},
			Shortcuts:  []manifest.Shortcut{feature.Reports("access-review")},
		},
	}
}
