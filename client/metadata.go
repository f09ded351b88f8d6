package client

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Metadata is what is known of a secret apart from its data.
type Metadata struct {
	Path               string
	CurrentVersion     uint64
	OldestVersion      uint64
	MaxVersions        uint64 // 0: the server's default, 10
	CASRequired        bool
	DeleteVersionAfter time.Duration // 0: never
	CustomMetadata     map[string]string
	CreatedAt          time.Time
	UpdatedAt          time.Time
	Versions           []Version
	Index              uint64
}

// A MetadataChange says what PutMetadata sets; nil fields are unchanged.
type MetadataChange struct {
	MaxVersions        *uint64
	CASRequired        *bool
	DeleteVersionAfter *time.Duration
	// CustomMetadata replaces what was there when it is not nil; an empty map
	// removes all.
	CustomMetadata map[string]string
	WriteOptions
}

// GetMetadata reads the metadata of a secret.
func (s Secrets) GetMetadata(ctx context.Context, path string, want Consistency) (Metadata, error) {
	request := &conclavev1.GetMetadataRequest{Mount: s.mount, Path: path, Read: s.c.readOptions(want)}
	got, err := invoke(ctx, s.c, call{activity: activity("getting metadata of secret", path), effect: reads}, request,
		unary(conclavev1.NewSecretsClient, conclavev1.SecretsClient.GetMetadata))
	if err != nil {
		return Metadata{}, err
	}
	return metadataFromProto(got.GetMetadata(), got.GetIndex()), nil
}

// PutMetadata changes the metadata of a secret, which need not exist yet. It
// returns the index of the write.
func (s Secrets) PutMetadata(ctx context.Context, path string, change MetadataChange) (uint64, error) {
	k, write, err := s.c.write(activity("putting metadata of secret", path), change.WriteOptions)
	if err != nil {
		return 0, err
	}
	request := &conclavev1.PutMetadataRequest{
		Mount:             s.mount,
		Path:              path,
		MaxVersions:       change.MaxVersions,
		CasRequired:       change.CASRequired,
		CustomMetadata:    change.CustomMetadata,
		SetCustomMetadata: change.CustomMetadata != nil,
		Write:             write,
	}
	if change.DeleteVersionAfter != nil {
		request.DeleteVersionAfter = durationpb.New(*change.DeleteVersionAfter)
	}
	got, err := invoke(ctx, s.c, k, request,
		unary(conclavev1.NewSecretsClient, conclavev1.SecretsClient.PutMetadata))
	return got.GetIndex(), err
}

// DeleteMetadata permanently deletes a secret with all its versions.
func (s Secrets) DeleteMetadata(ctx context.Context, path string, o WriteOptions) (uint64, error) {
	index, _, err := s.DeleteMetadataWithWarnings(ctx, path, o)
	return index, err
}

// DeleteMetadataWithWarnings is DeleteMetadata, and also returns the cluster's warnings, such as that an environment loses variables.
func (s Secrets) DeleteMetadataWithWarnings(ctx context.Context, path string, o WriteOptions) (uint64, []string, error) {
	k, write, err := s.c.write(activity("deleting metadata of secret", path), o)
	if err != nil {
		return 0, nil, err
	}
	request := &conclavev1.DeleteMetadataRequest{Mount: s.mount, Path: path, Write: write}
	got, err := invoke(ctx, s.c, k, request,
		unary(conclavev1.NewSecretsClient, conclavev1.SecretsClient.DeleteMetadata))
	return got.GetIndex(), got.GetWarnings(), err
}

func metadataFromProto(m *conclavev1.SecretMetadata, index uint64) Metadata {
	out := Metadata{
		Path:               m.GetPath(),
		CurrentVersion:     m.GetCurrentVersion(),
		OldestVersion:      m.GetOldestVersion(),
		MaxVersions:        m.GetMaxVersions(),
		CASRequired:        m.GetCasRequired(),
		DeleteVersionAfter: m.GetDeleteVersionAfter().AsDuration(),
		CustomMetadata:     m.GetCustomMetadata(),
		CreatedAt:          timeFromProto(m.GetCreatedAt()),
		UpdatedAt:          timeFromProto(m.GetUpdatedAt()),
		Index:              index,
	}
	for _, v := range m.GetVersions() {
		out.Versions = append(out.Versions, versionFromProto(v))
	}
	return out
}

// At returns the version that was current at a time, among the versions that are kept.
func (m Metadata) At(t time.Time) (v Version, ok bool) {
	for _, each := range m.Versions {
		if !each.CreatedAt.After(t) && each.Number > v.Number {
			v, ok = each, true
		}
	}
	return v, ok
}

// AtIndex returns the version that was current at the index of a response, among the versions that are kept. If the result
// depends on a version whose own index is unknown, it returns that version, and false.
func (m Metadata) AtIndex(index uint64) (v Version, ok bool) {
	for _, each := range m.Versions { // the oldest first
		if each.Index > index {
			break
		}
		v = each
	}
	return v, v.Index != 0
}
