package kv

import (
	"cmp"
	"errors"
	"fmt"
	"maps"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// lostSecret is the manifest.Data.Lost of secrets.
func lostSecret(d manifest.Divergence) ([]manifest.LostWrite, error) {
	name, versioned := d.Path.String(), d.Live.Mount.Options["version"] == "2"
	if !d.Secret {
		return []manifest.LostWrite{{Kind: "metadata", Name: name, Detail: "was changed"}}, nil
	}
	if d.Deleted {
		purge := manifest.Delete(name)
		if versioned {
			purge.Path = "metadata/" + name
		}
		return []manifest.LostWrite{{Kind: "secret", Name: name, Detail: "was removed with all its versions", Explicit: true, Repeat: purge}}, nil
	}
	head, err := d.Live.Head(d.Path)
	if err != nil {
		return nil, err
	}
	head = cmp.Or(head, &engine.Head{})
	value, err := lostValue(d, head.Current, versioned)
	if err != nil || !versioned {
		return value, err
	}
	deletions, err := lostDeletions(d, head)
	return append(value, deletions...), err
}

// lostValue compares the old site's newest version with the current one here.
func lostValue(d manifest.Divergence, current uint64, versioned bool) ([]manifest.LostWrite, error) {
	head, err := existing(d.Old, d.Path)
	if err != nil {
		return nil, err
	}
	old, err := d.Old.Version(d.Path, head.Current)
	if err != nil || old == nil {
		return nil, err
	}
	same, err := d.Live.Version(d.Path, head.Current)
	if err != nil {
		return nil, err
	}
	replicated := same != nil && same.Created.Equal(old.Created)
	gone := old.Value == nil || !old.DeletedAt.IsZero() && !old.DeletedAt.After(d.Live.Now())
	w := manifest.LostWrite{Kind: "secret", Name: d.Path.String(), Detail: fmt.Sprintf("got version %d", head.Current)}
	switch {
	case replicated && (gone || d.Conflict):
		return nil, nil
	case gone:
		w.Detail += ", which was deleted"
		return []manifest.LostWrite{w}, nil
	}
	data, err := open(old)
	if err != nil {
		return nil, err
	}
	if has, err := hasFields(d.Live, d.Path, current, data); err != nil || has {
		return nil, err
	}
	put := &conclavev1.PutSecretRequest{Mount: d.Live.Mount.Path, Path: w.Name, Data: data, Cas: &current}
	if !old.DeletedAt.IsZero() {
		put.Ttl = durationpb.New(old.DeletedAt.Sub(d.Live.Now()))
	}
	w.Repeat = &manifest.Request{Message: put}
	if !versioned {
		w.Repeat, err = writeOfV1(w.Name, data)
	}
	return []manifest.LostWrite{w}, err
}

func hasFields(tx engine.Tx, p engine.Path, n uint64, want fields) (bool, error) {
	v, err := tx.Version(p, n)
	if err != nil || v == nil || v.Value == nil {
		return false, err
	}
	got, err := open(v)
	return maps.EqualFunc(got, want, func(a, b *conclavev1.Field) bool { return proto.Equal(a, b) }), err
}

func writeOfV1(path string, data fields) (*manifest.Request, error) {
	object, err := objectFrom(data)
	body := manifest.Body{}
	for name, value := range object {
		body[name] = value
	}
	return manifest.Write(path, body), err
}

// lostDeletions finds the replicated versions that only the old site has deleted or destroyed.
func lostDeletions(d manifest.Divergence, head *engine.Head) (all []manifest.LostWrite, _ error) {
	for n := max(head.Oldest, 1); n <= head.Current; n++ {
		old, errOld := d.Old.Version(d.Path, n)
		live, errLive := d.Live.Version(d.Path, n)
		add := func(route, state string) {
			all = append(all, manifest.LostWrite{Kind: "version", Name: fmt.Sprintf("%s@%d", d.Path, n), Detail: "was " + state,
				Explicit: true, Repeat: manifest.Write(route+d.Path.String(), manifest.Body{"versions": []uint64{n}})})
		}
		switch err := errors.Join(errOld, errLive); {
		case err != nil:
			return nil, err
		case old == nil || live == nil || live.Destroyed || !old.Created.Equal(live.Created):
		case old.Destroyed:
			add("destroy/", "destroyed")
		case old.Deleted && !live.Deleted:
			add("delete/", "deleted")
		}
	}
	return all, nil
}
