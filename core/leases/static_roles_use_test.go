package leases_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// awaitText lets the cluster's time pass, a second at a time, until a response has a text.
func awaitText(b *coretest.Postgres, path, text string) {
	b.T.Helper()
	testwait.Contains(b.T, path, text, func() string {
		b.State().Advance(time.Second)
		return coretest.DataJSON(b.T, b.Must(b.Root, engine.VerbRead, path, ""))
	})
}

// An application has fetched the new password, but has not reloaded. PostgreSQL lists its session.
func TestStaticRoleWaitsForTheSessionOfTheOldUser(t *testing.T) {
	t.Parallel()
	b := coretest.NewStaticRole(t, map[string]any{"grace_period": "4s", "wait_for_readers": "20h"})
	b.RaiseLevel()
	b.StartRevoker()
	old := b.ReadStatic()
	session := b.Server.Session(t, old.Username, old.Password)
	if _, err := session.Exec(t.Context(), "SET application_name = 'shop'"); err != nil {
		t.Fatal(err)
	}
	b.Must(b.Root, engine.VerbWrite, "db/rotate-role/app", "")
	b.ReadStatic()
	awaitText(b, "db/rotation/app", "It was used by shop at 127.0.0.1 (1 session kept open)")
	b.WantLogin(old.User(), true)
	if err := session.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitText(b, "db/rotation/app", `"step":"idle"`)
	b.WantLogin(old.User(), false)
}

// A job that is between two sessions at the last check has still used the password.
func TestStaticRoleAlertsOfAnIntermittentClient(t *testing.T) {
	t.Parallel()
	b := coretest.NewStaticRole(t, map[string]any{"grace_period": "1h"})
	b.RaiseLevel()
	b.StartRevoker()
	old := b.ReadStatic()
	session := b.Server.Session(t, old.Username, old.Password)
	b.Must(b.Root, engine.VerbWrite, "db/rotate-role/app", "")
	b.State().Advance(45 * time.Minute)
	awaitText(b, "db/rotation/app", `"previous_use":{"state":"in-use"`)
	if err := session.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.State().Advance(time.Minute)
	awaitText(b, "db/rotation/app", `"previous_use":{"state":"quiet"`)
	b.State().Advance(15 * time.Minute)
	awaitText(b, "sys/alerts/search", "has revoked the previous credential while it was in use by 127.0.0.1 (last seen")
}

func TestDeletingAStaticRoleWarnsOfUse(t *testing.T) {
	t.Parallel()
	b := coretest.NewStaticRole(t, nil)
	b.RaiseLevel()
	b.StartRevoker()
	old := b.ReadStatic()
	b.Server.Session(t, old.Username, old.Password)
	b.Must(b.Root, engine.VerbWrite, "db/rotate-role/app", "")
	b.State().Advance(time.Minute)
	awaitText(b, "db/rotation/app", `"previous_use":{"state":"in-use"`)
	coretest.WantText(t, fmt.Sprint(b.Must(b.Root, engine.VerbDelete, "db/static-roles/app", "").Warnings), "although it was in use")
}

// The unknown password of the second user is still to be replaced, which must not keep a role from rotating its imported one.
func TestAnImportedPasswordCanBeRotatedAtOnce(t *testing.T) {
	t.Parallel()
	b := coretest.NewStaticRole(t, map[string]any{"password": "known", "skip_import_rotation": true})
	imported := b.ReadStatic()
	b.Must(b.Root, engine.VerbWrite, "db/rotate-role/app", "")
	b.Must(b.Root, engine.VerbWrite, "db/rotate-role/app", `{"end_grace": true}`)
	b.WantLogin(b.ReadStatic().User(), true)
	b.WantLogin(imported.User(), false)
}

func TestStaticRoleThatDoesNotWaitAlertsAndIsUndone(t *testing.T) {
	t.Parallel()
	b := coretest.NewStaticRole(t, map[string]any{"grace_period": "4s"})
	b.RaiseLevel()
	b.StartRevoker()
	old := b.ReadStatic()
	b.Server.Session(t, old.Username, old.Password)
	b.Must(b.Root, engine.VerbWrite, "db/rotate-role/app", "")
	awaitText(b, "db/rotation/app", `"step":"idle"`)
	b.WantLogin(old.User(), false)
	awaitText(b, "sys/alerts/search", "has revoked the previous credential while it was in use")

	b.Must(b.Root, engine.VerbWrite, "db/undo-rotation/app", "")
	if err := b.Server.Login(t.Context(), old.Username, old.Password); err != nil {
		t.Errorf("after the undo: %v", err)
	}
	current := b.ReadStatic()
	b.WantLogin(current.User(), true)
	if current.Username == old.Username {
		t.Error("the undo has changed the current user")
	}

	b.Must(b.Root, engine.VerbWrite, "db/rotate-role/app", `{"end_grace": true}`)
	b.WantLogin(old.User(), false)
	b.WantError(conclavev1.Reason_REASON_INVALID, "cannot be made valid again", engine.VerbWrite, "db/undo-rotation/app", "")
}
