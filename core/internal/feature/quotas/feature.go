// Package quotas is the feature of rate limits and lease-count quotas. core/quotas enforces them.
package quotas

import (
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/quotas"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{quotaRoutes},
		Manifest: manifest.Manifest{
			Name:        "quotas",
			Credentials: []manifest.Credential{},
			Data: []manifest.Data{
				feature.Spaces("quotas", manifest.Access, txn.SpaceQuota),
				feature.Spaces("the usage of quotas", manifest.Content, txn.SpacePlace, txn.SpaceRate),
			},
			Routes:  manifest.Routes{manifest.Configures: {"quotas"}},
			Changes: manifest.Changes{Texts: []string{"quotas/rate-limit/+", "quotas/lease-count/+"}},
			Jobs:    []manifest.Job{},
			Paths: []manifest.Path{
				{Name: "the paths of quotas", OnMove: manifest.Rewritten, OnDisable: manifest.Named, Control: true,
					Moved: controls.Hook(moveQuotas), Disabled: controls.Hook(quotasOfMount), Converted: controls.Hook(moveQuotas)},
			},
		},
	}
}

// moveQuotas changes the path of a quota, which has only one.
func moveQuotas(k *controls.Check, c controls.MountChange) error {
	return k.EachQuota(func(kind quotas.QuotaKind, q *storev1.Quota) {
		switch {
		case len(c.Patterns(controls.QuotaPattern(q))) == 0, c.ForVersion2(q.Path):
		case strings.HasPrefix(q.Path+"/", c.Source()+"/"):
			q.Path, q.WrittenPath = c.Target()+q.Path[len(c.Source()):], ""
			k.Carry(func() error { _, err := k.Call.Quotas.PutQuota(kind, q); return err }, "quota", q.Name, "moves to %s", q.Path)
		default:
			k.Name("quota", q.Name, "%s does not cover %s: add a quota there", q.Path, c.Target())
		}
	})
}

func quotasOfMount(k *controls.Check, c controls.MountChange) error {
	return k.EachQuota(func(_ quotas.QuotaKind, q *storev1.Quota) {
		if c.NamedBy(q.Path) {
			k.Name("quota", q.Name, controls.Stays, q.Path)
		}
	})
}

// none is an empty response.
type none struct{}
