package kv

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file handles the gRPC write requests.

// put writes a new version.
func (e *Engine) put(c *engine.Call, r *conclavev1.PutSecretRequest) (*conclavev1.PutSecretResponse, error) {
	if len(r.Data) == 0 {
		return nil, engine.Invalid("a secret needs at least one field")
	}
	value, err := e.encode(r.Data)
	if err != nil {
		return nil, err
	}
	ttl := r.Ttl.AsDuration()
	switch {
	case r.Ttl != nil && ttl <= 0:
		return nil, engine.Invalid("the ttl of a version must be above zero")
	case ttl > engine.MaxDuration:
		return nil, engine.Invalid("the ttl of a version is above 100 years")
	}
	done, err := e.append(c, r.Path, r.Cas, ttl, func(engine.Path, *engine.Head) ([]byte, error) { return value, nil })
	if err != nil {
		return nil, err
	}
	return &conclavev1.PutSecretResponse{Version: &conclavev1.VersionInfo{Version: done.number}}, nil
}

// rollback makes the data of an earlier version the newest.
func (e *Engine) rollback(c *engine.Call, r *conclavev1.RollbackSecretRequest) (*conclavev1.RollbackSecretResponse, error) {
	if r.Version == 0 {
		return nil, engine.Invalid("rollback needs the number of a version")
	}
	done, err := e.append(c, r.Path, r.Cas, 0, func(p engine.Path, _ *engine.Head) ([]byte, error) {
		_, v, err := readable(c, p, r.Version)
		if err != nil {
			return nil, err
		}
		return v.Value, nil
	})
	if err != nil {
		return nil, err
	}
	return &conclavev1.RollbackSecretResponse{Version: &conclavev1.VersionInfo{Version: done.number}}, nil
}

// written adds the index and time of the commit to a version.
func written(v *conclavev1.VersionInfo, c engine.Commit) {
	v.Index, v.CreatedAt = c.Index, timestamppb.New(c.Time)
}

// deleteVersions hides versions, by default the current one.
func (e *Engine) deleteVersions(c *engine.Call, r *conclavev1.DeleteSecretRequest) (*conclavev1.DeleteSecretResponse, error) {
	return &conclavev1.DeleteSecretResponse{}, e.change(c, r.Path, engine.Delete, r.Versions, rejectInvalid)
}

// undeleteVersions brings deleted versions back.
func (e *Engine) undeleteVersions(c *engine.Call, r *conclavev1.UndeleteSecretRequest) (*conclavev1.UndeleteSecretResponse, error) {
	if len(r.Versions) == 0 {
		return nil, engine.Invalid("undelete needs the numbers of versions")
	}
	return &conclavev1.UndeleteSecretResponse{}, e.change(c, r.Path, engine.Undelete, r.Versions, rejectInvalid)
}

// destroyVersions removes the data of versions for good.
func (e *Engine) destroyVersions(c *engine.Call, r *conclavev1.DestroySecretRequest) (*conclavev1.DestroySecretResponse, error) {
	if len(r.Versions) == 0 {
		return nil, engine.Invalid("destroy needs the numbers of versions")
	}
	return &conclavev1.DestroySecretResponse{}, e.change(c, r.Path, engine.Destroy, r.Versions, rejectInvalid)
}

// putMetadata changes the settings of a secret, which need not have a version yet.
func (e *Engine) putMetadata(c *engine.Call, r *conclavev1.PutMetadataRequest) (*conclavev1.PutMetadataResponse, error) {
	p, err := e.path(r.Path)
	if err != nil {
		return nil, err
	}
	return &conclavev1.PutMetadataResponse{}, changeMetadata(c, p, changeIn(r))
}

func changeIn(r *conclavev1.PutMetadataRequest) metadataChange {
	change := metadataChange{maxVersions: r.MaxVersions, casRequired: r.CasRequired}
	if r.DeleteVersionAfter != nil {
		change.deleteVersionAfter = new(r.DeleteVersionAfter.AsDuration())
	}
	if r.SetCustomMetadata {
		change.custom = func(map[string]string) map[string]string { return r.CustomMetadata }
	}
	return change
}

// deleteMetadata removes a secret with all its versions and settings.
func (e *Engine) deleteMetadata(c *engine.Call, r *conclavev1.DeleteMetadataRequest) (*conclavev1.DeleteMetadataResponse, error) {
	p, err := e.path(r.Path)
	if err != nil {
		return nil, err
	}
	return &conclavev1.DeleteMetadataResponse{}, e.purge(c, p)
}
