package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/museum"
)

// pause separates two responses by enough for a countdown to change. Log time lags by up to a second.
const pause = 2500 * time.Millisecond

// recordResponses sends each repeatable request twice, and records what both responses have in common.
func (c *collector) recordResponses() {
	c.Exhibits = slices.Concat(reads, c.Exhibits)
	for round := range 2 {
		time.Sleep(pause)
		c.Write("root", "old/tick", object{"round": round}) // advances log time
		for i := range c.Exhibits {
			c.recordResponse(&c.Exhibits[i])
		}
	}
}

func (c *collector) recordResponse(e *museum.Exhibit) {
	c.Do(e.As, func(ctx context.Context, cl *client.Client) error {
		got, refused, err := e.Ask(ctx, cl)
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w", e.Path, err)
		case refused != e.Refused:
			return fmt.Errorf("%s as %s: rejected with %q, want %q", e.Path, e.As, refused, e.Refused)
		case e.Answer != nil:
			got, err = museum.Steady(e.Answer, got)
		}
		e.Answer = got
		return err
	})
}

// reads are repeatable requests for the records that writes creates.
var reads = []museum.Exhibit{
	{As: "root", Path: "sys/mounts"},
	{As: "root", Path: "sys/auth"},
	{As: "root", Path: "sys/policies/acl", List: true},
	{As: "root", Path: "sys/policies/acl/reader"},
	{As: "root", Path: "sys/policies/password/short"},
	{As: "root", Path: "sys/quotas/rate-limit/machines"},
	{As: "root", Path: "secret/data/app/db"},
	{As: "root", Path: "secret/data/app/db", Options: map[string][]string{"version": {"1"}}},
	{As: "root", Path: "secret/metadata/app/db"},
	{As: "root", Path: "secret/metadata/app/destroyed"},
	{As: "root", Path: "secret/metadata/app", List: true},
	{As: "root", Path: "secret/metadata/many", List: true},
	{As: "root", Path: "secret/data/many/89"},
	{As: "root", Path: "secret/data/app/Grüße 東京"},
	{As: "root", Path: "secret/rotators/app/db"},
	{As: "root", Path: "secret/rotation/app/db"},
	{As: "root", Path: "team-a/data/deep/er/and/deeper"},
	{As: "root", Path: "old/plain"},
	{As: "root", Path: "findings/finding/git:shop/3fa94c1b7d20e6a5"},
	{As: "root", Path: "findings/search"},
	{As: "root", Path: "findings/finding/git:shop/9b01cc270a44d1f8"},
	{As: "root", Path: "auth/people/users/ada"},
	{As: "root", Path: "auth/machines/login", Body: object{"role_id": "batch-of-the-museum", "secret_id": "secret-of-the-museum"}},
	{As: "root", Path: "sys/identity/off", List: true},
	{As: "root", Path: "auth/directory/config"},
	{As: "root", Path: "auth/directory/groups/developers"},
	{As: "root", Path: "auth/directory/users/ada"},
	{As: "root", Path: "auth/hosts/certs/web"},
	{As: "root", Path: "auth/company/config"},
	{As: "root", Path: "auth/company/role/staff"},
	{As: "root", Path: "auth/pods/config"},
	{As: "root", Path: "auth/pods/role/web"},
	{As: "root", Path: "auth/amazon/config/client"},
	{As: "root", Path: "auth/amazon/role/vm"},
	{As: "root", Path: "auth/google/role/web"},
	{As: "root", Path: "auth/microsoft/role/web"},
	{As: "root", Path: "identity/entity/name/cy"},
	{As: "root", Path: "identity/group/name/readers"},
	{As: "root", Path: "identity/group/name/developers"},
	{As: "root", Path: "identity/mfa/method/totp/app"},
	{As: "root", Path: "identity/mfa/login-enforcement/cy"},
	{As: "root", Path: "auth/services/config"},
	{As: "root", Path: "auth/services/role/build"},
	{As: "root", Path: "auth/token/roles/jobs"},
	{As: "root", Path: "secret/config"},
	{As: "root", Path: "sys/quotas/lease-count/jobs"},
	{As: "root", Path: "sys/quotas/config"},
	{As: "root", Path: "sys/match/config"},
	{As: "root", Path: "sys/rotate/config"},
	{As: "root", Path: "sys/key-status"},
	{As: "root", Path: "sys/storage/raft/snapshot-auto/config/yearly"},
	{As: "root", Path: "sys/storage/raft/snapshot-auto/status/yearly"},
	{As: "root", Path: "database/config/shop"},
	{As: "root", Path: "database/roles/reporting"},
	{As: "root", Path: "database/static-roles/owner"},
	{As: "root", Path: "database/static-creds/owner"},
	{As: "root", Path: "database/rotation/owner"},
	{As: "root", Path: "sys/leases/lookup/database/creds/reporting", List: true},
	{As: "root", Path: "sys/audit/search", Options: map[string][]string{"path": {"secret/data/app/db"}, "operation": {"create"}}, Node: "node1"},
	{As: "root", Path: "auth/machines/role/batch"},
	{As: "root", Path: "auth/machines/role/batch/role-id"},
	{As: "root", Path: "sys/leases/lookup/jobs", List: true},
	{As: "root", Path: "sys/leases/lookup/jobs/nightly", List: true},
	{As: "root", Path: "auth/hosts/config"},
	{As: "root", Path: "auth/hosts/crls/revoked"},
	{As: "root", Path: "auth/amazon/config/identity"},
	{As: "root", Path: "auth/amazon/identity-accesslist/i-7"},
	{As: "root", Path: "auth/google/config"},
	{As: "root", Path: "auth/microsoft/config"},
	{As: "root", Path: "sys/config/auditing/request-headers"},
	{As: "root", Path: "sys/insight/owners"},
	{As: "root", Path: "sys/config/names", Node: "node1"},
	{As: "root", Path: "sys/rewrap", Node: "node1"},
	{As: "root", Path: "sys/version-history", List: true, Node: "node1"},
	{As: "reader", Path: "secret/data/app/db"},
	{As: "reader", Path: "secret/data/elsewhere", Refused: denied},
	{As: "reader", Path: "auth/token/lookup-self"},
	{As: "reader", Path: "cubbyhole/mine"},
	{As: "shut out", Path: "secret/data/app/db", Refused: denied},
	{As: "ada", Path: "secret/data/app/db"},
	{As: "ada", Path: "auth/token/lookup-self"},
}
