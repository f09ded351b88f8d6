package workspace

import (
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file serves resolved environments in the form of a kv version 2 mount, for clients of Vault.

type kvSecret struct {
	Data     map[string]string `json:"data" secret:"true" doc:"the variables; a binary value is in base64"`
	Metadata kvVersion         `json:"metadata"`
}

type kvVersion struct {
	Created   time.Time         `json:"created_time" doc:"of the newest secret that was read"`
	Custom    map[string]string `json:"custom_metadata"`
	Deleted   string            `json:"deletion_time"`
	Destroyed bool              `json:"destroyed"`
	Version   uint64            `json:"version" doc:"the sum of those secrets' versions"`
}

type kvRequest struct {
	resolveRequest
	Version engine.Int `json:"version" doc:"only the current one can be read"`
}

func readAsKV(r *reader, q *kvRequest) (*kvSecret, error) {
	resolved, err := readResolved(r, &q.resolveRequest)
	if e, is := errors.AsType[*fault.Error](err); is && e.Reason == conclavev1.Reason_REASON_NOT_FOUND {
		e.Reason = conclavev1.Reason_REASON_INVALID // after a 404, some clients delete their copy
	}
	if err != nil {
		return nil, err
	}
	out := &kvSecret{Data: map[string]string{}}
	for name, v := range resolved.Variables {
		out.Data[name] = v.Text
	}
	for _, s := range r.secrets {
		out.Metadata.Version += s.Version
		if s.Created.After(out.Metadata.Created) {
			out.Metadata.Created = s.Created.UTC()
		}
	}
	if q.Version > 0 && uint64(q.Version) != out.Metadata.Version {
		return nil, engine.Invalid("an environment has only its current version here: omit version")
	}
	return out, nil
}
