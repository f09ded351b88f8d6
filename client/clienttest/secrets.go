package clienttest

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

type secrets struct {
	conclavev1.UnimplementedSecretsServer
	*Server
}

type secret struct {
	versions []*conclavev1.Secret // the first has the number 1
	revision uint64               // the index of the last change of the current version
}

// keptVersions is a mount's default limit.
const keptVersions = 10

// version returns nil if it does not exist. 0 is the current one.
func (s *secret) version(number uint64) *conclavev1.Secret {
	current := uint64(len(s.versions))
	if number = cmp.Or(number, current); number == 0 || number > current || number+keptVersions <= current {
		return nil
	}
	return s.versions[number-1]
}

// readable returns the current version, or nil if that is deleted.
func (s *secret) readable() *conclavev1.VersionInfo {
	if v := s.version(0).GetVersion(); !v.GetDeleted() {
		return v
	}
	return nil
}

func keyOf(mount, path string) string {
	return strings.TrimSuffix(cmp.Or(mount, "secret"), "/") + "/" + path
}

func directoryOf(mount, path string) string { return strings.TrimSuffix(keyOf(mount, path), "/") + "/" }

func validPath(path string) bool { return fs.ValidPath(path) && path != "." }

// find returns an empty secret if there is none.
func (s secrets) find(mount, path string) (*secret, error) {
	if !validPath(path) {
		return nil, invalid("the path has an empty segment, or one that is . or ..")
	}
	return cmp.Or(s.secrets[keyOf(mount, path)], &secret{}), nil
}

func (s secrets) Put(_ context.Context, r *conclavev1.PutSecretRequest) (*conclavev1.PutSecretResponse, error) {
	stored, err := s.find(r.Mount, r.Path)
	if err != nil {
		return nil, err
	} else if len(r.Data) == 0 {
		return nil, invalid("a secret needs at least one field")
	} else if r.Ttl != nil {
		return nil, unsupported("versions that expire")
	}
	current := uint64(len(stored.versions))
	if r.Cas != nil && *r.Cas != current {
		return nil, refuseWith(codes.Aborted, &conclavev1.ErrorDetail{Reason: conclavev1.Reason_REASON_CAS_MISMATCH, CurrentVersion: current},
			fmt.Sprint("the current version is ", current))
	}
	stored.revision = s.commit()
	version := &conclavev1.VersionInfo{Version: current + 1, CreatedAt: timestamppb.Now(), Index: s.index}
	stored.versions = append(stored.versions, &conclavev1.Secret{Path: r.Path, Data: r.Data, Version: version})
	s.secrets[keyOf(r.Mount, r.Path)] = stored
	return &conclavev1.PutSecretResponse{Version: version, Index: s.index}, nil
}

func (s secrets) Get(_ context.Context, r *conclavev1.GetSecretRequest) (*conclavev1.GetSecretResponse, error) {
	stored, err := s.find(r.Mount, r.Path)
	if err != nil {
		return nil, err
	}
	switch v := stored.version(r.Version); {
	case v == nil:
		return nil, notFound("secret or version")
	case v.Version.Deleted:
		return nil, refuse(codes.NotFound, conclavev1.Reason_REASON_VERSION_DELETED, "the version is deleted")
	default:
		return &conclavev1.GetSecretResponse{Secret: v, Index: s.index}, nil
	}
}

func (s secrets) Delete(_ context.Context, r *conclavev1.DeleteSecretRequest) (*conclavev1.DeleteSecretResponse, error) {
	stored, err := s.find(r.Mount, r.Path)
	if err != nil {
		return nil, err
	}
	numbers, before := r.Versions, stored.readable()
	if numbers == nil {
		numbers = []uint64{0}
	}
	if slices.ContainsFunc(numbers, func(n uint64) bool { return stored.version(n) == nil }) {
		return nil, notFound("secret or version")
	}
	for _, number := range numbers {
		stored.version(number).Version = &conclavev1.VersionInfo{Deleted: true}
	}
	s.commit()
	if stored.readable() != before {
		stored.revision = s.index
	}
	return &conclavev1.DeleteSecretResponse{Index: s.index}, nil
}

func (s secrets) List(_ context.Context, r *conclavev1.ListSecretsRequest) (*conclavev1.ListSecretsResponse, error) {
	found := map[string]bool{}
	for key := range s.secrets {
		if rest, ok := strings.CutPrefix(key, directoryOf(r.Mount, r.Path)); ok {
			if name := strings.SplitAfter(rest, "/")[0]; name > r.After {
				found[name] = true
			}
		}
	}
	if len(found) == 0 && r.After == "" && r.Path != "" {
		return nil, notFound("directory")
	}
	limit := min(len(found), int(cmp.Or(r.Limit, 1000)))
	return &conclavev1.ListSecretsResponse{Names: slices.Sorted(maps.Keys(found))[:limit], More: limit < len(found), Index: s.index}, nil
}
