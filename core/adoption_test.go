package core_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// A lostAndFound has more items than a wake-up schedules.
type lostAndFound struct {
	coretest.OpenAuth
	examined chan string
}

func (lostAndFound) Type() string { return "lost" }

func (l lostAndFound) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{Leftovers: []manifest.Leftover{{Name: "things", Next: func(mount, item string) string { return "fetch " + mount + item },
		Items: func(c *engine.Call) (all []string, _ error) {
			for i := range map[bool]int{true: 120, false: 1}[c.Mount.Path == "m0/"] {
				all = append(all, fmt.Sprint("item:", i))
			}
			return all, nil
		},
		Find: func(c *engine.Call, item string) (string, error) {
			l.examined <- c.Mount.Path + item
			if item == "item:99" {
				return "It was found.", nil
			}
			return "", nil
		}}}}
}

// An adoption examines every item of every mount, however many there are.
func TestAdoptionExaminesEverything(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		backend := lostAndFound{examined: make(chan string, 10_000)}
		o := coretest.NewWith(t, map[string]engine.Backend{"lost": backend})
		o.RaiseLevel()
		for i := range 60 {
			o.Must(o.Root, write, fmt.Sprint("sys/mounts/m", i), `{"type": "lost"}`)
		}
		o.BecomeCopy()
		o.Adopt()
		o.StartRevoker()
		for range 20 {
			o.Advance(time.Second)
			<-time.After(time.Second) // of the bubble
		}
		examined := map[string]bool{}
		for len(backend.examined) > 0 {
			examined[<-backend.examined] = true
		}
		if found := o.Findings(); len(examined) != 120+59 || len(found) != 1 || found[0].Next != "fetch m0/item:99" {
			t.Errorf("%d items were examined, and the alerts are %+v", len(examined), found)
		}
	})
}
