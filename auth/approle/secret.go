package approle

import (
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
)

// secret is the record of a secret id.
type secret struct {
	Accessor    string            `json:"accessor"`
	Uses        int64             `json:"uses"` // remaining uses; 0 means unlimited
	TTL         engine.Duration   `json:"ttl"`  // 0 means no expiry
	Created     time.Time         `json:"created"`
	Updated     time.Time         `json:"updated"`
	Expires     time.Time         `json:"expires"` // zero: never
	Metadata    map[string]string `json:"metadata,omitempty"`
	Ranges      engine.Strings    `json:"ranges,omitempty"`
	TokenRanges engine.Strings    `json:"token_ranges,omitempty"`
	Issuers     issued.Chain      `json:"issuers,omitempty"`
	AtSource    bool              `json:"at_source,omitempty"` // it has a use limit, and the source of a cut-over may still accept it

	uid, hash string // the role's UID and the hash of the id, which are the path of the record
}

// findSecret looks up a secret ID; nil if it is unknown or expired. It tries the exact value first, because a custom one may
// contain surrounding whitespace.
func findSecret(tx engine.Tx, uid, id string) (*secret, error) {
	hash, err := tx.Hash(id)
	if err != nil {
		return nil, err
	}
	s, err := secretAt(tx, uid, hash)
	if bare := trimmed(id); err == nil && s == nil && bare != id {
		if hash, err = tx.Hash(bare); err == nil {
			return secretAt(tx, uid, hash)
		}
	}
	return s, err
}

func secretAt(tx engine.Tx, uid, hash string) (*secret, error) {
	s := &secret{uid: uid, hash: hash}
	found, err := engine.GetJSON(tx, under(secretsOf(uid), hash), s)
	// The record may outlive its expiry a little: its TTL counts from the commit, and restarts whenever a use is counted.
	if err != nil || !found || !s.Expires.IsZero() && !tx.Now().Before(s.Expires) {
		return nil, err
	}
	return s, nil
}

// put stages a record that expires with the secret id.
func (s *secret) put(tx engine.Tx, p engine.Path, v any) error {
	value, err := engine.EncodeRecord(tx, v)
	if err != nil {
		return err
	}
	if s.Expires.IsZero() {
		return tx.PutRecord(p, value)
	}
	return tx.PutExpiring(p, value, s.Expires.Sub(tx.Now()))
}

// use stages one use of the secret ID. The last use deletes it.
func (s *secret) use(tx engine.Tx) error {
	switch s.Uses {
	case 0:
		return nil
	case 1:
		return s.remove(tx)
	}
	s.Uses--
	s.Updated = tx.Now()
	return s.put(tx, under(secretsOf(s.uid), s.hash), s)
}

func (s *secret) remove(tx engine.Tx) error {
	if err := tx.DeleteRecord(under(secretsOf(s.uid), s.hash)); err != nil {
		return err
	}
	return tx.DeleteRecord(under(accessorsOf(s.uid), s.Accessor))
}

// byAccessor finds a secret id by its accessor; nil if there is none.
func byAccessor(tx engine.Tx, uid, accessor string) (*secret, error) {
	if p, err := engine.ParsePath(accessor, 0); err != nil || len(p) != 1 {
		return nil, nil // no accessor has such a form
	}
	var hash string
	found, err := engine.GetJSON(tx, under(accessorsOf(uid), accessor), &hash)
	if err != nil || !found {
		return nil, err
	}
	return secretAt(tx, uid, hash)
}

// secretFields are the fields of a request for a new secret id.
type secretFields struct {
	Metadata    auth.Metadata    `json:"metadata" doc:"metadata to add to its tokens"`
	Ranges      engine.Strings   `json:"cidr_list" doc:"addresses that may log in with it"`
	TokenRanges engine.Strings   `json:"token_bound_cidrs" doc:"addresses that may use its tokens"`
	Uses        *engine.Int      `json:"num_uses" doc:"how often it may be used; the default is the role's"`
	TTL         *engine.Duration `json:"ttl" doc:"time to live; the default is the role's"`
}

// newSecret makes the record of a secret id of r, within the limits of r.
func (f *secretFields) newSecret(c *engine.Call, r *role) (*secret, error) {
	s := &secret{Uses: r.SecretUses, TTL: r.SecretTTL, Created: c.Now(), Updated: c.Now(), Metadata: f.Metadata, uid: r.UID}
	if f.Uses != nil {
		s.Uses = int64(*f.Uses)
	}
	if f.TTL != nil {
		s.TTL = engine.Duration(time.Duration(*f.TTL).Truncate(time.Second))
	}
	invalid := func(why string) (*secret, error) { return nil, &engine.InvalidError{Why: why} }
	switch {
	case s.Uses < 0:
		return invalid("the field \"num_uses\" is negative")
	case r.SecretUses > 0 && (s.Uses == 0 || s.Uses > r.SecretUses):
		return invalid("num_uses cannot be higher than the role's secret_id_num_uses")
	case r.SecretTTL > 0 && (s.TTL == 0 || s.TTL > r.SecretTTL):
		return invalid("ttl cannot be longer than the role's secret_id_ttl")
	}
	if s.TTL > 0 {
		s.Expires = s.Created.Add(time.Duration(s.TTL))
	}
	if err := f.Metadata.Check(); err != nil {
		return nil, err
	}
	return s, f.bind(s, r)
}

// bind sets the CIDRs of a secret ID, which must be within those of its role.
func (f *secretFields) bind(s *secret, r *role) (err error) {
	if s.Ranges, err = auth.ParseRanges("cidr_list", f.Ranges); err != nil {
		return err
	}
	if s.TokenRanges, err = auth.ParseRanges("token_bound_cidrs", f.TokenRanges); err != nil {
		return err
	}
	if !auth.Within(s.Ranges, r.SecretRanges) {
		return engine.Invalid("cidr_list is not within the role's secret_id_bound_cidrs")
	}
	if !auth.Within(s.TokenRanges, r.BoundCIDRs) {
		return engine.Invalid("token_bound_cidrs is not within the role's token_bound_cidrs")
	}
	return nil
}

// stage stages the record and its accessor under the secret id's hash.
func (s *secret) stage(c *engine.Call, id string) (err error) {
	if s.hash, err = c.Hash(id); err != nil {
		return err
	}
	taken, err := c.Record(under(secretsOf(s.uid), s.hash))
	if err != nil {
		return err
	}
	if taken != nil {
		return engine.Invalid("the secret id exists already")
	}
	if s.Accessor, err = auth.NewUUID(c.Rand); err != nil {
		return err
	}
	if s.Issuers, err = issued.By(c, issued.Service); err != nil {
		return err
	}
	return s.store(c)
}

func (s *secret) store(tx engine.Tx) error {
	if err := s.put(tx, under(secretsOf(s.uid), s.hash), s); err != nil {
		return err
	}
	return s.put(tx, under(accessorsOf(s.uid), s.Accessor), s.hash)
}
