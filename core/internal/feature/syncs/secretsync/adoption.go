package secretsync

import (
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/plugin/alerting"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// The original of an adopted cluster may have delivered versions that this cluster does not have. So an entry's first comparison
// after an adoption treats a changed copy as newer than a source from before the adoption, and the entry is blocked as after a
// restore. Deliveries check that themselves, because those that were pending run as soon as the cluster is adopted.

// Leftover starts a pass of each sync, whose deliveries raise the alerts.
func Leftover() manifest.Leftover {
	return manifest.Leftover{Name: "copies that are newer than their source", Items: manifest.ItemsIn(settingsRecords.Dir, "syncs/"),
		Find: func(c *engine.Call, item string) (string, error) {
			s, err := load(c, path.Base(item))
			if err != nil || s == nil {
				return "", err
			}
			return "", s.start(c, passOptions{})
		},
		Next: func(_, item string) string { return "conclave sync status " + path.Base(item) }}
}

func adoptedAt(c *engine.Call) (time.Time, error) { return leases.AdoptedAt(mountsTx(c).View) }

// comparedSince reports whether the entry has been compared with the destination since an adoption.
func (e *entry) comparedSince(adopted time.Time) bool { return e.Sequence >= adopted.UnixMicro() }

// compared records a comparison, and reports whether the copy may be newer than the source. changed means that it is not what
// this cluster has delivered.
func (e *entry) compared(adopted time.Time, from source, changed bool) (newer bool) {
	if e.comparedSince(adopted) {
		return false
	}
	e.Sequence = adopted.UnixMicro() // the original may have sent values until then
	if newer = changed && from.Created.Before(adopted); newer {
		e.Newest, e.Purged = adopted, false
	}
	return newer
}

// overwritesUnknown reports whether changes replace a state of the sync's copies that the entry does not know.
func (s *sync) overwritesUnknown(e *entry, changes []change) bool {
	return slices.ContainsFunc(changes, func(ch change) bool {
		if o := e.Objects[ch.Name]; o != nil {
			return ch.writes() && (o.Revision != ch.was.Revision || ch.was.Trashed)
		}
		return ch.writes() && ch.was.Exists && !ch.was.Trashed && s.created(nil, ch.was)
	})
}

// alertBlocked raises the alert about an entry that is blocked.
func (s *sync) alertBlocked(c *engine.Call, e *entry) error {
	adopted, err := adoptedAt(c)
	if err != nil {
		return err
	} else if adopted.IsZero() || !e.Newest.Equal(adopted) {
		return s.alert(c, "cannot deliver a secret")
	}
	return alerting.Raise(c, alerting.Alert{Kind: alerting.Adoption, About: syncapi.Path + "/" + s.name, Next: "conclave sync status " + s.name,
		Sentence: fmt.Sprintf("The sync %s to %s has copies that may be newer than their secrets here, and does not overwrite them. "+
			"Write those secrets again, or accept the older values with 'conclave sync run --rollback'.", s.name, s.Place),
		Source: adopted.String()})
}
