package core

import (
	"fmt"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/idtoken"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
)

const clusterTokenTTL = 10 * time.Minute

// ClusterToken implements connection.TokenIssuer. It only reads. The subject must be KIND:NAME, which no role can produce.
func (t *mounted) ClusterToken(subject, audience string) (func() (string, error), error) {
	if !strings.Contains(subject, ":") || strings.HasPrefix(subject, idtoken.RolePrefix) {
		return nil, fmt.Errorf("signing an identity token: the subject %q could be a user's", subject)
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	m, _ := table.Find(mounts.IdentityPath)
	if m == nil || m.ID != mounts.IdentityID {
		return nil, engine.Invalid("another mount hides identity/, so the cluster cannot sign identity tokens: move that mount")
	}
	signer, err := idtoken.Open(t.in(m), idtoken.DefaultKey, audience)
	if err != nil {
		return nil, err
	}
	clock := t.WallClock
	now := t.Now()
	if clock == nil {
		clock = func() time.Time { return now }
	}
	return func() (string, error) { return signer.Sign(subject, clock(), clusterTokenTTL, nil) }, nil
}
