package custody

import (
	"cmp"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/weborigin"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Clients often reach nodes through a name that belongs to none of them, such as that of a load balancer or a Kubernetes service.
// Every node's certificate includes these names too.

var namesKey = fsm.Key{byte(txn.SpaceAuthority), txn.RecordNames}

// maxNames limits how many names there are, because each handshake carries them.
const maxNames = 64

// isHost reports whether a lower-case name is a DNS name. It may begin with a wildcard.
func isHost(name string) bool {
	return weborigin.IsDNSName(strings.TrimPrefix(name, "*.")) && len(name) <= 253
}

func (t *Tx) storedNames() (*storev1.Names, error) {
	var r storev1.Names
	_, err := t.Peek(namesKey, &r)
	return &r, err
}

// Names returns the additional names and addresses (SANs) that every node's certificate includes, apart from the public URL's.
func (t *Tx) Names() ([]string, error) {
	r, err := t.storedNames()
	return r.Names, err
}

// PublicURL returns the URL at which users reach the cluster, or "".
func (t *Tx) PublicURL() (string, error) {
	r, err := t.storedNames()
	return r.PublicUrl, err
}

// SetPublicURL stages the URL at which users reach the cluster; "" removes it. The host of the previous URL becomes an additional name,
// because links and workflows still have it.
func (t *Tx) SetPublicURL(text string) error {
	if text != "" {
		origin, err := ParsePublicURL(text)
		if err != nil {
			return &engine.InvalidError{Why: "the public URL " + err.Error()}
		}
		text = origin
	}
	return t.updateNames(func(r *storev1.Names) error {
		previous, _ := weborigin.Parse(r.PublicUrl) // without a URL, it has no host
		next, _ := weborigin.Parse(text)
		if previous.Host != "" && previous.Host != next.Host {
			r.Names = sliceops.SortedSet(append(r.Names, previous.Host))
		}
		if len(r.Names) > maxNames {
			return engine.Invalid("the certificates have no room for the host of the previous URL: first remove a name from sys/config/names")
		}
		r.PublicUrl = text
		return nil
	})
}

// ParsePublicURL returns the normal form of a public URL. Its errors continue a sentence about the URL.
func ParsePublicURL(text string) (string, error) {
	origin, err := weborigin.Parse(text)
	if err != nil {
		return "", err
	}
	if isNodeName(origin.Host) {
		return "", errors.New("must not be below " + nodeSuffix[1:] + ", which is reserved for node identities")
	}
	return origin.URL, nil
}

func isNodeName(name string) bool { return strings.HasSuffix("."+name, nodeSuffix) }

// updateNames conflicts with a concurrent update, which would otherwise be lost.
func (t *Tx) updateNames(change func(*storev1.Names) error) error {
	var r storev1.Names
	if _, err := t.Message(namesKey, &r); err != nil {
		return err
	}
	if err := change(&r); err != nil {
		return err
	}
	return t.PutMessage(namesKey, &r, nil)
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
		if isNodeName(name) {
			return &engine.InvalidError{Why: "names below " + nodeSuffix[1:] + " are reserved for node identities"}
		}
		all = append(all, name)
	}
	slices.SortFunc(all, cmp.Compare)
	if all = slices.Compact(all); len(all) > maxNames {
		return engine.Invalid("certificates can have at most 64 additional names")
	}
	return t.updateNames(func(r *storev1.Names) error {
		r.Names = all
		return nil
	})
}
