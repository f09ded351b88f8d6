package core_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

func dataChanges(o *coretest.Harness, image []byte, options core.RestoreOptions) (lines []string) {
	o.T.Helper()
	done, err := o.RestoreAndReport(o.Root, image, options)
	if err != nil {
		o.T.Fatal(err)
	}
	for _, c := range done.DataChanges {
		lines = append(lines, c.Kind+" "+c.Name+": "+c.Detail)
	}
	return lines
}

func TestRestoreCountsLosses(t *testing.T) {
	t.Parallel()
	o := coretest.NewUsage(t)
	o.PutSecret("unchanged", "1")
	o.PutSecret("changed", "1")
	image := o.Snapshot()
	for _, name := range []string{"changed", "changed", "new", "newer"} {
		o.PutSecret(name, "2")
	}
	o.Write("sys/mounts/team", `{"type": "kv"}`)
	o.Write("team/app", `{"key": "1"}`)
	o.PutPolicy("app", coretest.ReadAppPolicy)

	content := []string{"mount team/: is newer than the snapshot, and is removed",
		"secret secret/: changed since the snapshot, and rolled back: 1", "secret secret/: newer than the snapshot, and lost: 2",
		"secret team/: newer than the snapshot, and lost: 1"}
	for keepAccess, want := range map[bool][]string{
		true:  content,
		false: slices.Insert(slices.Clone(content), 1, "policy cluster: newer than the snapshot, and lost: 1"),
	} {
		if got := dataChanges(o.Harness, image, core.RestoreOptions{DryRun: true, KeepAccess: keepAccess}); !slices.Equal(got, want) {
			t.Errorf("keeping access: %v\n%s", keepAccess, strings.Join(got, "\n"))
		}
	}
}

// While a node of 0.4.0 is a member, a restore cannot keep secrets. A newer mount then keeps its rotator, which writes its password again.
func TestRestoreKeepsARotatedPasswordAtLevel8(t *testing.T) {
	t.Parallel()
	o := coretest.Usage{Harness: coretest.New(t)}
	o.State().Apply(fsm.Operation{Kind: fsm.OpSetFeatureLevel, Number: fsm.LevelRevocation})
	vendor := &coretest.Vendor{Passwords: []string{"first"}}
	server := httptest.NewServer(vendor)
	t.Cleanup(server.Close)
	o.Must(o.Root, engine.VerbDelete, "sys/mounts/secret", "")
	image := o.Snapshot()
	o.Write("sys/mounts/secret", `{"type": "kv", "options": {"version": "2"}}`)
	o.Write("secret/data/app/api", `{"data": {"user": "billing", "key": "first"}}`)
	o.Write("secret/rotators/app/api", fmt.Sprintf(`{"url": %q, "username": "conclave", "password": "Hook0password", "fields": "key", "rotation_period": "240h"}`,
		server.URL))
	o.Write("secret/rotate/app/api", `{"now": true}`)
	key := coretest.Data(t, o.Must(o.Root, engine.VerbRead, "secret/data/app/api", ""))["data"].(map[string]any)["key"].(string)

	if got := dataChanges(o.Harness, image, core.RestoreOptions{}); !slices.Equal(got, []string{"secret secret/: newer than the snapshot, and lost: 1"}) {
		t.Errorf("the restore says %q", got)
	}
	o.StartRevoker()
	testwait.For(t, "reading the secret", func(context.Context) error {
		o.Advance(time.Millisecond)
		reply, err := o.Send(o.Root, engine.VerbRead, "secret/data/app/api", "")
		if err != nil {
			return err
		}
		coretest.WantText(t, coretest.DataJSON(t, reply), key)
		return nil
	})
}
