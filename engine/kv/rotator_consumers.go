package kv

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection/keys"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// This file finds the consumers of a rotated secret that are neither its recorded readers nor its syncs.

func (t *rotated) holders() keys.Holders {
	return func(p engine.Path) bool { return slices.Equal(p, t.path) }
}

// otherHolders returns the holders of the key that is deleted next. The key of a guided rotator can be any text, so its hidden holders
// are not counted: that would confirm a guess at a hidden value.
func (t *rotated) otherHolders(c *engine.Call) (paths []string, hidden int, err error) {
	if !t.by.issued() {
		return nil, 0, nil
	}
	paths, hidden, err = t.holders().Of(c, cmp.Or(t.state.Previous, t.state.Current))
	if t.by.Guided {
		hidden = 0
	}
	return paths, hidden, err
}

// previousIsStored reports whether the secret or a holder has the previous key.
func (t *rotated) previousIsStored(c *engine.Call) (bool, error) {
	if back, err := t.has(c, *t.state.Previous); err != nil || back {
		return back, err
	}
	paths, hidden, err := t.otherHolders(c)
	return len(paths)+hidden > 0, err
}

// earlyReaders names the identities with a token that has read the first credential, but is not a recorded reader. It read the secret
// before the rotator was set up, or cannot own a record. Like any reader, it is waited for only once.
func (t *rotated) earlyReaders(c *engine.Call) (names []string, err error) {
	host, ok := services.Of[keys.Host](c)
	if !ok || t.by.Patience == 0 || t.state.Number > 1 || t.state.Number == 1 && t.state.Previous == nil {
		return nil, nil
	}
	past, err := host.PastReaders(dataPath(t.path))
	if err != nil || past == nil {
		return nil, err
	}
	recorded, err := readersOf(t.path).Tokens(c)
	for _, r := range past {
		i, _ := slices.BinarySearch(recorded, r.Token)
		known := i < len(recorded) && strings.HasPrefix(recorded[i], r.Token)
		if !known && (t.state.Number == 0 || r.Last.Before(t.state.Since)) {
			names = append(names, r.Who)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// earlyReadersUnknown reports whether the usage records may still lack a read of the first key, which has just been replaced.
func (t *rotated) earlyReadersUnknown(c *engine.Call) bool {
	host, ok := services.Of[keys.Host](c)
	return ok && t.by.issued() && t.state.Number == 1 && c.Now().Before(t.state.Since.Add(host.UsageLag()))
}

// advise tells the writer of a rotator what its rotations will wait for, and what they cannot do.
func (t *rotated) advise(c *engine.Call) error {
	early, err := t.earlyReaders(c)
	if err != nil {
		return err
	} else if early != nil {
		c.Warn("These have already read the secret, so the first rotation waits until they have fetched the new credential: %s.", keys.Describe(early, 0))
	}
	paths, hidden, err := t.otherHolders(c)
	if err != nil {
		return err
	} else if holders := keys.Describe(paths, hidden); holders != "" {
		c.Warn("The key is also stored in other places (%s). A rotation does not change them, and does not delete the key "+
			"until you have replaced it there. Give each a key of its own, or have its consumers read this secret.", holders)
	}
	if t.by.Connection == "" {
		return nil
	}
	provider, _, err := t.provider(c)
	if err != nil {
		return err
	}
	if caveat := keys.TraitsOf(provider).Caveat; caveat != "" {
		c.Warn("%s", caveat)
	}
	t.adviseOnExpiry(c)
	return nil
}
