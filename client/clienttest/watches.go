package clienttest

import (
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-secrets/conclave/internal/network/progress"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// watch sends an event after each commit and at each interval of progress, which the SDK always asks for. event runs under the lock,
// and gets the index of the last one.
func watch[E any](s *Server, to grpc.ServerStreamingServer[E], after uint64, event func(after uint64) (*E, error)) error {
	for first := true; ; first = false {
		s.mu.Lock()
		next, err := event(after)
		changed := s.changed
		after = s.index
		if s.sealed {
			err = errSealed
		}
		s.mu.Unlock()
		if err == nil && first {
			err = to.SendHeader(metadata.Pairs(progress.Header, "1"))
		}
		if err == nil {
			err = to.Send(next)
		}
		if err != nil {
			return err
		}
		select {
		case <-changed:
		case <-time.After(progress.Interval):
		case <-to.Context().Done():
			return nil
		}
	}
}

func (s secrets) Watch(r *conclavev1.WatchSecretRequest, to grpc.ServerStreamingServer[conclavev1.SecretChange]) error {
	return watch(s.Server, to, r.AfterIndex, func(after uint64) (*conclavev1.SecretChange, error) {
		stored, err := s.find(r.Mount, r.Path)
		if err != nil || after > 0 && stored.revision <= after {
			return &conclavev1.SecretChange{Index: s.index, Progress: true}, err
		}
		return &conclavev1.SecretChange{Index: s.index, Version: stored.readable(), Gone: stored.readable() == nil}, nil
	})
}

type paths struct {
	conclavev1.UnimplementedPathsServer
	*Server
}

func (s paths) Watch(r *conclavev1.WatchPathRequest, to grpc.ServerStreamingServer[conclavev1.PathChange]) error {
	name, ok := strings.CutPrefix(r.Path, "sys/environments/")
	if !ok {
		return unsupported("watches of this path")
	}
	return watch(s.Server, to, r.AfterIndex, func(after uint64) (*conclavev1.PathChange, error) {
		e := s.environments[name]
		return &conclavev1.PathChange{Index: s.index, Gone: e == nil, Progress: after > 0 && (e == nil || e.revision <= after)}, nil
	})
}

type watches struct {
	conclavev1.UnimplementedWatchesServer
	*Server
}

func (s watches) WatchPrefix(r *conclavev1.WatchPrefixRequest, to grpc.ServerStreamingServer[conclavev1.PrefixChange]) error {
	return watch(s.Server, to, 0, func(after uint64) (*conclavev1.PrefixChange, error) {
		change := &conclavev1.PrefixChange{Index: s.index}
		for key, stored := range s.secrets {
			if v := stored.readable(); strings.HasPrefix(key, directoryOf(r.Mount, r.Prefix)) && stored.revision > after && (v != nil || after > 0) {
				change.Secrets = append(change.Secrets,
					&conclavev1.ChangedSecret{Path: stored.version(0).Path, Version: v.GetVersion(), CreatedAt: v.GetCreatedAt(), Gone: v == nil})
			}
		}
		change.Progress = after > 0 && change.Secrets == nil
		return change, nil
	})
}
