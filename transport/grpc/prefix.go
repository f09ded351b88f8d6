package grpc

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

type watches struct {
	conclavev1.UnimplementedWatchesServer
	node    Node
	closing context.Context // done when the server is closing
}

// WatchPrefix watches the recursive listing of a directory, and sends what differs from the previous one.
func (s watches) WatchPrefix(r *conclavev1.WatchPrefixRequest, to grpc.ServerStreamingServer[conclavev1.PrefixChange]) error {
	rooms, err := s.node.Rooms()
	if err != nil {
		return err
	}
	mount := strings.TrimSuffix(cmp.Or(r.Mount, "secret"), "/")
	q, err := readCall(&conclavev1.CallPathRequest{Verb: conclavev1.Verb_VERB_LIST, Path: mount + "/browse/" + r.Prefix})
	if err != nil {
		return err
	}
	q.MountTypes, q.Input.Query = []string{"kv"}, url.Values{"recursive": {"true"}, "details": {"true"}, "limit": {"1000"}}
	known := prefixState{}
	if r.Prefix != "" {
		known.dir = strings.TrimSuffix(r.Prefix, "/") + "/"
	}
	l := listener(s.closing, s.node, r, to, func(index uint64) error { return to.Send(&conclavev1.PrefixChange{Index: index, Progress: true}) })
	l.Change = func(c core.Change) error {
		first := known.secrets == nil
		changed, err := known.update(c)
		same := changed == nil && !first
		if err != nil || same && !r.Progress {
			return err
		}
		return to.Send(&conclavev1.PrefixChange{Index: c.Index, Secrets: changed, Progress: same})
	}
	return rooms.Pipeline.Watch(to.Context(), caller(to.Context()), *q, r.AfterIndex, l)
}

// prefixState is what a stream has reported so far.
type prefixState struct {
	dir     string
	secrets map[string]listedSecret // by name in dir, without those that are gone; nil: nothing was reported yet
}

// A listedSecret is an entry of the listing. The time distinguishes a secret from an earlier one with the same name and version.
type listedSecret struct {
	Name    string
	State   string
	Version uint64
	Created time.Time `json:"created_time"`
}

// update stores the new listing, and returns its differences in the order of their paths.
func (p *prefixState) update(c core.Change) (changed []*conclavev1.ChangedSecret, _ error) {
	var listing struct {
		Entries []listedSecret
		After   string
	}
	if reply, ok := c.Answer.(*core.Reply); ok {
		data, err := encodeData(reply.Data)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(data, &listing); err != nil {
			return nil, err
		}
	}
	switch {
	case listing.Entries == nil: // only version 2 has this route, and it always returns a list
		return nil, invalid("name a mount of the type kv, version 2", "this mount has no versioned secrets")
	case listing.After != "":
		return nil, invalid("watch its subdirectories separately", "the directory has more than 1,000 secrets")
	}
	now := map[string]listedSecret{}
	for _, e := range listing.Entries {
		if e.State != "" && e.State != "readable" {
			continue
		}
		e.Created = e.Created.UTC()
		now[e.Name] = e
		if p.secrets[e.Name] != e {
			secret := &conclavev1.ChangedSecret{Path: p.dir + e.Name, Version: e.Version}
			if !e.Created.IsZero() {
				secret.CreatedAt = timestamppb.New(e.Created)
			}
			changed = append(changed, secret)
		}
	}
	for name := range p.secrets {
		if _, still := now[name]; !still {
			changed = append(changed, &conclavev1.ChangedSecret{Path: p.dir + name, Gone: true})
		}
	}
	p.secrets = now
	slices.SortFunc(changed, func(a, b *conclavev1.ChangedSecret) int { return strings.Compare(a.Path, b.Path) })
	return changed, nil
}
