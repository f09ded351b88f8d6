package custody

import (
	"cmp"
	"net"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Clients often reach nodes through a name that belongs to none of them, such as that of a load balancer or a Kubernetes service.
// Every node's certificate includes these names too.

var namesKey = fsm.Key{byte(txn.SpaceAuthority), txn.RecordNames}

// maxNames limits how many names there are, because each handshake carries them.
const maxNames = 64

// isHost reports whether a lower-case name is a DNS name. It may begin with a wildcard.
func isHost(name string) bool {
	for label := range strings.SplitSeq(strings.TrimPrefix(name, "*."), ".") {
		if len(label) == 0 || len(label) > 63 || strings.Trim(label, "-") != label || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789_-") != "" {
			return false
		}
	}
	return len(name) <= 253
}

// Names returns the additional names and addresses (SANs) that every node's certificate includes.
func (t *Tx) Names() ([]string, error) {
	var r storev1.Names
	_, err := t.Peek(namesKey, &r)
	return r.Names, err
}

// SetNames stages names and addresses for the certificates of all nodes.
func (t *Tx) SetNames(names []string) error {
	all := []string{}
	for _, name := range names {
		name = strings.ToLower(strings.TrimSuffix(strings.TrimSpace(name), "."))
		if ip := net.ParseIP(name); ip != nil {
			name = ip.String()
		} else if !isHost(name) {
			return engine.Invalid("one of the names is neither a host name nor an address: leave out https:// and the port")
		}
		if strings.HasSuffix("."+name, nodeSuffix) {
			return &engine.InvalidError{Why: "names below " + nodeSuffix[1:] + " are reserved for node identities"}
		}
		all = append(all, name)
	}
	slices.SortFunc(all, cmp.Compare)
	if all = slices.Compact(all); len(all) > maxNames {
		return engine.Invalid("certificates can have at most 64 additional names")
	}
	return t.PutMessage(namesKey, &storev1.Names{Names: all}, nil)
}
