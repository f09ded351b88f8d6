package contents

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/backup"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// A Secret is the newest version of a secret in a snapshot, unless that version is deleted.
type Secret struct {
	Version uint64
	Created time.Time
	Data    map[string]*conclavev1.Field
}

// Extract returns, by path, the secrets of one mount in a snapshot: the one named below and those under it, or all if below is
// empty. f is what Read returned for the same file.
func Extract(rand io.Reader, f File, r io.Reader, shares []string, mount, below string) (found map[string]Secret, err error) {
	barrier, err := unsealed(rand, f.Config, shares)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, barrier.Wipe()) }()
	e := &extraction{barrier: barrier, mount: strings.Trim(mount, "/") + "/", below: strings.Trim(below, "/"), now: f.Time, found: map[string]Secret{}}
	_, proof, err := backup.Read(r, func(_ backup.Manifest, state io.Reader) error {
		_, err := fsm.ReadSnapshot(state, fsm.Visitor{Record: e.record, Version: e.version})
		return err
	})
	switch {
	case err != nil:
	case !OwnSums(barrier, proof):
		err = notOwn(proof)
	case e.id == "":
		err = fault.Refuse(conclavev1.Reason_REASON_NOT_FOUND, fmt.Sprintf("the snapshot has no secrets mount %s", e.mount),
			"it has "+strings.Join(e.others, " "))
	}
	return e.found, err
}

// An extraction visits the rows of a snapshot, in which records come before versions.
type extraction struct {
	barrier      *seal.Barrier
	mount, below string
	now          fsm.LogTime
	id           string // of the mount; "": not found
	prefix       fsm.Key
	others       []string
	found        map[string]Secret
}

func (e *extraction) record(k fsm.Key, r *fsm.Record) error {
	if !bytes.Equal(k, mounts.TableKey) {
		return nil
	}
	raw, err := e.barrier.Open(seal.TableRecord, k, 0, r.Value)
	if err != nil {
		return err
	}
	var table storev1.MountTable
	if err := proto.Unmarshal(raw, &table); err != nil {
		return errors.New("the snapshot's mount table does not parse")
	}
	for _, m := range table.Mounts {
		if m.Type != "kv" || m.Ending {
			continue
		}
		e.others = append(e.others, m.Path)
		if m.Path == e.mount {
			e.id = m.Id
			e.prefix, err = e.barrier.BlindPrefix(txn.SpaceSecret, []string{m.Id})
		}
	}
	return err
}

func (e *extraction) version(k fsm.Key, number uint64, v *fsm.Version) error {
	if e.id == "" || !bytes.HasPrefix(k, e.prefix) || v.Destroyed || v.Deleted(e.now) {
		return nil
	}
	name, err := e.barrier.Unblind(txn.SpaceSecret, k)
	if err != nil {
		return err
	}
	path := strings.Join(name[1:], "/")
	if e.below != "" && path != e.below && !strings.HasPrefix(path, e.below+"/") || e.found[path].Version > number {
		return nil
	}
	raw, err := e.barrier.Open(seal.TableVersion, k, number, v.Value)
	if err != nil {
		return err
	}
	var data storev1.SecretData
	if proto.Unmarshal(raw, &data) != nil { // the error could quote the secret
		return errors.New("a secret of the snapshot does not parse")
	}
	e.found[path] = Secret{number, v.Created.Time(), data.Data}
	return nil
}
