package idtoken

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/cleanup"
	"github.com/conclave-secrets/conclave/internal/runtime/cpulimit"
)

// These limits bound the key set, which anybody may read.
const (
	maxKeys    = 100
	maxRetired = 20
)

const day = engine.Duration(24 * time.Hour)

var algorithms = []string{"RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "EdDSA"}

type settings struct {
	Algorithm       string          `json:"algorithm"`
	RotationPeriod  engine.Duration `json:"rotation_period"`
	VerificationTTL engine.Duration `json:"verification_ttl"`
	Audiences       engine.Strings  `json:"allowed_client_ids"`
}

type key struct {
	settings
	Current version   `json:"current"`
	Next    version   `json:"next"`
	Retired []version `json:"retired,omitempty"`
	Rotated time.Time `json:"rotated"` // log time
	// LongestTTL is the highest VerificationTTL under which Current has signed.
	LongestTTL engine.Duration `json:"longest_ttl"`
}

type version struct {
	ID        string        `json:"id"`
	Algorithm string        `json:"algorithm"`
	Public    []byte        `json:"public"`                         // PKIX
	Private   engine.Secret `json:"private,omitzero" secret:"true"` // PKCS #8 in base64; a retired version has none
	Until     time.Time     `json:"until,omitzero"`                 // wall time at which a retired version is withdrawn
}

var keys = engine.Records[key]{What: "key", Path: "oidc/key", Dir: "oidc/key"}

func needKey(tx engine.Tx, name string) (*key, error) {
	_, k, err := keys.Need(tx, name,
		"there is no identity token key "+name+": create it with: conclave token identity key write "+name+" --allowed-client-ids '*'")
	return k, err
}

func eachKey(tx engine.Tx, visit func(name string, k *key) error) error {
	for name, err := range engine.RecordsIn(tx, strings.Split(keys.Dir, "/")) {
		if err != nil {
			return err
		}
		k, err := keys.Get(tx, name)
		if err == nil && k != nil {
			err = visit(name, k)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

type keyName struct {
	Name string `path:"name" doc:"name of the key"`
}

type keyRequest struct {
	keyName
	Algorithm       *engine.Text     `json:"algorithm" doc:"RS256 (default), RS384, RS512, ES256, ES384, ES512 or EdDSA"`
	RotationPeriod  *engine.Duration `json:"rotation_period" doc:"how often the key is rotated; 24h by default"`
	VerificationTTL *engine.Duration `json:"verification_ttl" doc:"how long a rotated key stays published, and the longest TTL of a token; 24h by default"`
	Audiences       *engine.Strings  `json:"allowed_client_ids" doc:"the audiences that the key signs for; * allows all"`
}

type rotateRequest struct {
	keyName
	VerificationTTL *engine.Duration `json:"verification_ttl" doc:"how long the replaced key stays published; 0 withdraws it and all earlier ones now"`
}

type keyResponse struct {
	settings
	KeyID        string    `json:"key_id" doc:"kid of the version that signs"`
	NextRotation time.Time `json:"next_rotation"`
}

func keyRoutes() []engine.Route {
	return append(keys.Routes(engine.OnWrite(keys, "Create a key that signs identity tokens, or update the given fields", changeKey),
		engine.OnRead(keys, "Read the settings of a key", func(c *engine.Call, _ string, k *key) (*keyResponse, error) {
			return &keyResponse{k.settings, k.Current.ID, k.due().UTC().Truncate(time.Second)}, nil
		}),
		engine.OnDelete(keys, "Delete a key; its tokens can no longer be verified", func(c *engine.Call, _ *keyName, name string, _ *key) error {
			using, err := rolesOf(c, name, 0)
			if err == nil && using != "" {
				err = engine.Invalid("these roles use the key: %s: delete them or give them another key first", using)
			}
			return err
		})),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "oidc/key/{name}/rotate", Writes: true, Summary: "Rotate a key now"}, rotateKey))
}

func (s *settings) check() error {
	switch {
	case !slices.Contains(algorithms, s.Algorithm):
		return engine.Invalid("algorithm must be one of %s", strings.Join(algorithms, ", "))
	case time.Duration(s.RotationPeriod) < time.Minute:
		return engine.Invalid("rotation_period must be at least one minute")
	case s.VerificationTTL == 0 || float64(s.VerificationTTL) > 10*float64(s.RotationPeriod):
		return engine.Invalid("verification_ttl must be above 0, and at most 10 times rotation_period")
	case len(strings.Join(s.Audiences, ",")) > 32<<10:
		return engine.Invalid("allowed_client_ids is longer than 32 KiB: use a second key")
	}
	return nil
}

func changeKey(c *engine.Call, q *keyRequest, name string, k *key) (_ *key, err error) {
	if k == nil {
		if _, more, err := c.Records(strings.Split(keys.Dir, "/"), "", maxKeys-1); err != nil {
			return nil, err
		} else if more {
			return nil, engine.Invalid("there are %d keys, which is the limit: delete one first", maxKeys)
		}
		k = &key{Algorithm: "RS256", RotationPeriod: day, VerificationTTL: day}
	}
	before := k.settings
	engine.Set(&k.Algorithm, (*string)(q.Algorithm))
	engine.Set(&k.RotationPeriod, q.RotationPeriod)
	engine.Set(&k.VerificationTTL, q.VerificationTTL)
	engine.Set(&k.Audiences, q.Audiences)
	if err := k.check(); err != nil {
		return nil, err
	}
	if longer, err := rolesOf(c, name, k.VerificationTTL); err != nil {
		return nil, err
	} else if longer != "" {
		return nil, engine.Invalid("these roles have a ttl above verification_ttl: %s: shorten it first", longer)
	}
	if k.Algorithm != k.Current.Algorithm {
		if k.Next, err = generate(c, k.Algorithm, "current"); err != nil {
			return nil, err
		}
		return k, k.rotate(c, name, k.LongestTTL)
	}
	if k.RotationPeriod < before.RotationPeriod {
		k.schedule(c, name)
	}
	k.LongestTTL = max(k.LongestTTL, k.VerificationTTL)
	return k, nil
}

func rotateKey(c *engine.Call, q *rotateRequest) (*struct{}, error) {
	k, err := needKey(c, q.Name)
	if err != nil {
		return nil, err
	}
	keep := k.LongestTTL
	engine.Set(&keep, q.VerificationTTL)
	if keep == 0 {
		k.Retired = nil
	}
	return nil, k.putRotated(c, q.Name, keep)
}

func (k *key) putRotated(c *engine.Call, name string, keep engine.Duration) error {
	if err := k.rotate(c, name, keep); err != nil {
		return err
	}
	return keys.Put(c, name, k)
}

// rotate makes Next the current version. The replaced one stays published for keep.
func (k *key) rotate(c *engine.Call, name string, keep engine.Duration) (err error) {
	if len(k.stillValid(c)) >= maxRetired {
		return engine.Invalid("the key has %d rotated versions that are still published: wait for one to expire, or rotate with verification_ttl 0", maxRetired)
	}
	k.deleteWithdrawn(c)
	if old := k.Current; old.ID != "" && keep > 0 {
		old.Private, old.Until = "", c.Wall(c.Now).Add(time.Duration(keep)+lateSignatures)
		k.Retired = append(k.Retired, old)
	}
	k.Current, k.Rotated, k.LongestTTL = k.Next, c.Now(), k.VerificationTTL
	if k.Next, err = generate(c, k.Algorithm, "next"); err != nil {
		return err
	}
	c.Timely()
	k.schedule(c, name)
	return nil
}

// lateSignatures covers the tokens that are signed with the old version while a rotation commits.
const lateSignatures = time.Minute

func (k *key) stillValid(c *engine.Call) []version {
	now := c.Wall(c.Now)
	return slices.DeleteFunc(slices.Clone(k.Retired), func(v version) bool { return !now.Before(v.Until) })
}

// deleteWithdrawn deletes the versions that are no longer published. While clean-up waits they stay, so that they are published
// again once the clocks are corrected, unless the record has no more room for them.
func (k *key) deleteWithdrawn(c *engine.Call) {
	const what = "retired versions of identity token keys"
	if len(k.stillValid(c)) == len(k.Retired) {
		return
	}
	now, ok := c.Wall(c.Now), true
	if len(k.Retired) < 2*maxRetired {
		now, ok = cleanup.Time(cleanup.Of(c), what, now)
	}
	var deleted []string
	k.Retired = slices.DeleteFunc(k.Retired, func(v version) bool {
		gone := ok && !now.Before(v.Until)
		if gone {
			deleted = append(deleted, v.ID)
		}
		return gone
	})
	cleanup.Deleted(cleanup.Of(c), what, deleted)
}

// A purpose distinguishes the RSA keys of one request, because engine.Work caches by question.
type purpose string

var curves = map[string]elliptic.Curve{"ES256": elliptic.P256(), "ES384": elliptic.P384(), "ES512": elliptic.P521()}

func generate(c *engine.Call, algorithm string, p purpose) (v version, err error) {
	var private crypto.Signer
	switch curve := curves[algorithm]; {
	case curve != nil:
		private, err = ecdsa.GenerateKey(curve, c.Rand)
	case algorithm == "EdDSA":
		_, private, err = ed25519.GenerateKey(c.Rand)
	default:
		private, err = engine.Work(c, p, func(ctx context.Context, _ purpose) (*rsa.PrivateKey, error) { return cpulimit.GenerateRSA(ctx, 2048) })
	}
	if err != nil {
		return v, err
	}
	id, errID := auth.NewUUID(c.Rand)
	public, errPublic := x509.MarshalPKIXPublicKey(private.Public())
	der, err := x509.MarshalPKCS8PrivateKey(private)
	return version{ID: id, Algorithm: algorithm, Public: public, Private: engine.Secret(base64.StdEncoding.EncodeToString(der))}, cmp.Or(errID, errPublic, err)
}

func (k *key) due() time.Time { return k.Rotated.Add(time.Duration(k.RotationPeriod)) }

// schedule asks for a wake-up with the reason oidc/key/NAME/KID. It lapses when that version is replaced.
func (k *key) schedule(c *engine.Call, name string) {
	c.Wake(engine.Wake{In: k.due().Sub(c.Now()), System: name, For: keys.Path + "/" + name + "/" + k.Current.ID})
}

// Wake is for engine.Waker. It rotates a key that is due.
func Wake(c *engine.Call, reason string) error {
	if reason == engine.WentBack { // the restore has kept the keys, but not their wake-ups
		return eachKey(c, func(name string, k *key) error { k.schedule(c, name); return nil })
	}
	name, id, _ := strings.Cut(strings.TrimPrefix(reason, keys.Path+"/"), "/")
	k, err := keys.Get(c, name)
	switch {
	case err != nil || k == nil || k.Current.ID != id:
		return err
	case c.Now().Before(k.due()):
		k.schedule(c, name)
		return nil
	}
	return k.putRotated(c, name, k.LongestTTL)
}
