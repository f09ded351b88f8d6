package approle

import (
	"errors"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/cutover"
)

// A secret ID gets its tombstones when it is stored, not when it is removed. So they also cover expiry, revocation with its
// issuer, and any other way in which its record disappears.

var cutoverMethod = cutover.Method{Dir: roles.Dir, Setters: []string{"", "/secret-id", "/custom-secret-id"}, NeedsToken: true}

func cutoverRoutes() []engine.Route {
	return append(cutoverMethod.Routes(), engine.NewRoute(engine.Route{Verb: engine.VerbList, Path: "cutover/role/{role_name}", Sudo: true,
		Summary: "List the accessors of the source's secret ids that have moved here, or were destroyed here"}, listRetired))
}

func listRetired(c *engine.Call, q *listAccessorsRequest) (*engine.ListAnswer, error) {
	name, _, err := roles.Need(c, q.Name, "")
	if err != nil {
		return nil, err
	}
	return q.List(c, cutover.Accessors(name), "secret id")
}

// waiting reports whether the role's secret IDs may still come from the source. The flag is not enough, because a restore can
// bring it back.
func (r *role) waiting(tx engine.Tx, name string) (bool, error) {
	if !r.Cutover {
		return false, nil
	}
	retired, err := cutover.Name(name).Exists(tx)
	return !retired, err
}

// retire bars the role's name from all cut-overs, if it takes part in one. The caller stages or deletes r.
func (r *role) retire(tx engine.Tx, name string) error {
	if !r.Cutover {
		return nil
	}
	r.Cutover = false
	return cutover.Name(name).Put(tx)
}

// retireSecretID bars a secret ID from coming from the source, which may have the same one.
func (r *role) retireSecretID(tx engine.Tx, name, id string) error {
	if !r.Cutover {
		return nil
	}
	hash, err := tx.Hash(trimmed(id))
	if err != nil {
		return err
	}
	return cutover.SecretID(name, hash).Put(tx)
}

// destroyWaiting bars a secret ID that is unknown here, and then its accessor, so that it is no longer listed. The first tombstone is
// committed before the source is queried, so that a revocation works while the source is down.
func (r *role) destroyWaiting(c *engine.Call, name, id string) error {
	source, err := r.source(c, name)
	if err != nil {
		return err
	}
	if source == nil || trimmed(id) == "" || len(id) > maxIDBytes {
		return r.retireSecretID(c, name, id)
	}
	hash, err := c.Hash(trimmed(id))
	if err != nil {
		return err
	}
	if retired, err := cutover.SecretID(name, hash).Exists(c); err != nil {
		return err
	} else if !retired {
		c.Again()
		return cutover.SecretID(name, hash).Put(c)
	}
	there, err := source.LookUp(c, name, trimmed(id))
	if errors.As(err, new(*auth.UnavailableError)) {
		c.Warn("The secret ID no longer works here. Its accessor may still be listed, because the source of the cut-over did not respond.")
		return nil
	}
	if err != nil || there == nil || !isAccessor(there.Accessor) {
		return err
	}
	return cutover.Accessor(name, there.Accessor).Put(c)
}

// waitingAccessors returns the accessors, after a name, of the secret IDs that may still come from the source. It fails while the source
// is down, because a caller who destroys all that are listed must not miss any.
func (r *role) waitingAccessors(c *engine.Call, name, after string) ([]string, error) {
	source, err := r.source(c, name)
	if err != nil || source == nil {
		return nil, err
	}
	there, err := source.ListAccessors(c, name)
	if err != nil {
		return nil, err
	}
	retired, err := engine.RecordNames(c, cutover.Accessors(name))
	return slices.DeleteFunc(slices.Clone(there), func(accessor string) bool {
		_, found := slices.BinarySearch(retired, accessor)
		return found || accessor <= after || !isAccessor(accessor)
	}), err
}

// retireAccessor bars a secret ID that is unknown here from coming from the source. It returns false if that changes nothing. It
// does not query the source, so that a revocation works before a cut-over starts, and while the source is down.
func (r *role) retireAccessor(c *engine.Call, name, accessor string) (bool, error) {
	if !r.Cutover || !isAccessor(accessor) {
		return false, nil
	}
	if retired, err := cutover.Accessor(name, accessor).Exists(c); err != nil || retired {
		return false, err
	}
	c.Warn("No secret ID here has this accessor. If the source of the migration has one, it will not be accepted here; destroy it there too.")
	return true, cutover.Accessor(name, accessor).Put(c)
}

func isAccessor(text string) bool { return engine.CheckName("accessor", text) == nil }

// source returns where to look up the role's unknown secret IDs; nil: nowhere.
func (r *role) source(c *engine.Call, name string) (*cutover.Source, error) {
	if waiting, err := r.waiting(c, name); err != nil || !waiting {
		return nil, err
	}
	return cutover.Active(c)
}

// findAtSource returns the record that a secret ID of the source would get here; nil if it cannot move.
func (r *role) findAtSource(c *engine.Call, name, id string) (*secret, error) {
	source, err := r.source(c, name)
	if id = trimmed(id); err != nil || source == nil || id == "" {
		return nil, err
	}
	hash, err := c.Hash(id)
	if err != nil {
		return nil, err
	}
	if retired, err := cutover.SecretID(name, hash).Exists(c); err != nil || retired {
		return nil, err
	}
	there, err := source.LookUp(c, name, id)
	if err != nil {
		return nil, err
	}
	s, err := r.convert(c, name, source, there)
	if s != nil {
		s.hash = hash
	}
	return s, err
}

// accessorAtSource is findAtSource by accessor. The result cannot be stored, because it lacks the hash.
func (r *role) accessorAtSource(c *engine.Call, name, accessor string) (*secret, error) {
	source, err := r.source(c, name)
	if err != nil || source == nil || !isAccessor(accessor) {
		return nil, err
	}
	there, err := source.LookUpAccessor(c, name, accessor)
	if err != nil {
		return nil, err
	}
	return r.convert(c, name, source, there)
}

// convert returns the record for a secret ID of the source, within the limits of r; nil if there is none, or it cannot move.
func (r *role) convert(c *engine.Call, name string, source *cutover.Source, there *cutover.Secret) (*secret, error) {
	if there == nil || !isAccessor(there.Accessor) || there.Uses < 0 || auth.Metadata(there.Metadata).Check() != nil {
		return nil, nil
	}
	if retired, err := cutover.Accessor(name, there.Accessor).Exists(c); err != nil || retired {
		return nil, err
	}
	s := &secret{uid: r.UID, Accessor: there.Accessor, Uses: there.Uses, TTL: there.TTL, Created: there.Created, Updated: c.Now(),
		Metadata: there.Metadata, Issuers: source.Issuers, AtSource: there.Uses > 0 && !source.KeepLimited}
	if r.SecretUses > 0 && (s.Uses == 0 || s.Uses > r.SecretUses) {
		s.Uses = r.SecretUses
	}
	if !there.Expires.IsZero() {
		left := there.Expires.Sub(c.Wall(time.Now))
		if left <= 0 { // the source describes an expired secret ID until it has tidied it
			return nil, nil
		}
		s.Expires = c.Now().Add(left)
	}
	if limit := c.Now().Add(time.Duration(r.SecretTTL)); r.SecretTTL > 0 && (s.Expires.IsZero() || s.Expires.After(limit)) {
		s.Expires, s.TTL = limit, r.SecretTTL
	}
	var rangesErr, tokenRangesErr error
	s.Ranges, rangesErr = auth.ParseRanges("cidr_list", there.Ranges)
	s.TokenRanges, tokenRangesErr = auth.ParseRanges("token_bound_cidrs", there.TokenRanges)
	if rangesErr != nil || tokenRangesErr != nil {
		return nil, nil
	}
	return s, nil
}

// adopt stores a secret ID from findAtSource, and makes the login run again as an ordinary one.
func (s *secret) adopt(c *engine.Call, name string) error {
	for _, t := range []cutover.Tombstone{cutover.SecretID(name, s.hash), cutover.Accessor(name, s.Accessor)} {
		if err := t.Put(c); err != nil {
			return err
		}
	}
	c.Again()
	return s.store(c)
}

// leaveSource destroys an adopted secret ID at the source before its first use here, so that its remaining uses cannot be spent
// twice. That follows the commit of adopt: in the other order, a crash would lose the secret ID, and a concurrent login would find
// it on neither server. The caller stages s.
func (s *secret) leaveSource(c *engine.Call, name, id string) error {
	if !s.AtSource {
		return nil
	}
	s.AtSource = false
	source, err := cutover.Active(c)
	if err != nil || source == nil {
		return err
	}
	return source.Destroy(c, name, trimmed(id))
}
