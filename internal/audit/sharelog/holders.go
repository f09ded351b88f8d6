package sharelog

import (
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// HoldersPath is the route that returns Holders.
const HoldersPath = "sys/controls/key-holders"

// Holders has the holder of each key share, in the order of the shares' numbers.
type Holders struct {
	All []Holder `json:"holders" doc:"in the order of the shares' numbers"`
}

// A Holder keeps one key share.
type Holder struct {
	Share   int       `json:"share" doc:"its number"`
	Name    string    `json:"name" doc:"empty if the shares were created without names"`
	Checked time.Time `json:"last_checked,omitzero" doc:"when a node last verified the share"`
}

var holderName = lazyregexp.New(`^[\pL\pN][\pL\pN._@-]{0,63}$`)

// CheckNames checks the names of the holders of some shares. They become file names, so case does not distinguish them.
func CheckNames(names []string, shares int) error {
	if len(names) > 0 && len(names) != shares {
		return fmt.Errorf("there are %d key holders for %d shares", len(names), shares)
	}
	for i, name := range names {
		if !holderName.MatchString(name) || sliceops.ContainsFold(names[:i], name) {
			return fmt.Errorf("key holder %d needs a unique name of at most 64 letters, digits and . _ @ -", i+1)
		}
	}
	return nil
}
