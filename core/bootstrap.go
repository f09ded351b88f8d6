package core

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/keyholders"
	"github.com/conclave-secrets/conclave/core/internal/profile"
	"github.com/conclave-secrets/conclave/core/internal/routecache"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// Founding is the bootstrap state of a new cluster: its first batch, and the secrets that are shown to the operator once and
// never stored.
type Founding struct {
	Config    seal.Config
	Batch     *fsm.Batch
	Shares    []string // plain text, or encrypted and armored for each key holder
	RootToken redact.Bytes
	Authority *custody.Authority

	trust fsm.Operation // installs the first signing key
}

// BatchAtFullLevel is Batch for a bootstrap node that is the only member. It also sets the highest feature level that this
// release supports, and the signing key that this level requires. version is the name of this release.
func (f *Founding) BatchAtFullLevel(version string) *fsm.Batch {
	b := *f.Batch
	b.Operations = append([]fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: fsm.FeatureLevel, Value: []byte(version)}, f.trust}, b.Operations...)
	return &b
}

// Found initializes a new cluster: it creates the keys, key shares, root token and CA. founder is its first member, and catalog
// lists what it can mount. Nothing is durable until Batch is committed. now is the issue time of the token and the CA
// certificate.
func Found(rand io.Reader, now time.Time, founder string, catalog Catalog, shares, threshold int, recipients []string) (*Founding, error) {
	return FoundWith(rand, now, founder, catalog,
		&conclavev1.InitRequest{Shares: uint32(max(shares, 0)), Threshold: uint32(max(threshold, 0)), AgeRecipients: recipients})
}

// FoundWith is Found with all options. Those beyond Found's need BatchAtFullLevel.
func FoundWith(rand io.Reader, now time.Time, founder string, catalog Catalog, r *conclavev1.InitRequest) (f *Founding, err error) {
	shares, threshold, recipients := int(r.Shares), int(r.Threshold), r.AgeRecipients
	if err := custody.CheckShares(shares, threshold, recipients); err != nil {
		return nil, err
	}
	cluster, err := seal.NewClusterID(rand)
	if err != nil {
		return nil, err
	}
	made, err := seal.Init(rand, cluster, shares, threshold)
	if err != nil {
		return nil, err
	}
	defer made.Wipe()
	f = &Founding{Config: made.Config}
	if f.Shares, err = custody.HandOut(made.Shares, recipients); err != nil {
		return nil, err
	}
	if f.RootToken, err = tokens.Draw(rand); err != nil {
		return nil, err
	}
	if f.Authority, err = custody.NewAuthority(rand, cluster, now); err != nil {
		return nil, err
	}
	barrier, err := seal.NewBarrier(rand, cluster, made.Keyring)
	if err != nil {
		return nil, err
	}
	defer func() {
		errWipe := barrier.Wipe()
		err = cmp.Or(err, errWipe)
	}()
	number, public, err := barrier.SigningKey()
	if err != nil {
		return nil, err
	}
	f.trust = fsm.Operation{Kind: fsm.OpTrustKey, Number: uint64(number), Value: public}
	f.Batch, err = f.firstBatch(barrier, rand, now, founder, catalog, r)
	return f, err
}

// firstBatch returns the first batch of the new cluster's ledger.
func (f *Founding) firstBatch(b *seal.Barrier, rand io.Reader, now time.Time, founder string, catalog Catalog,
	r *conclavev1.InitRequest) (*fsm.Batch, error) {
	t := newTx(nil, &keys{barrier: b}, rand, true)
	config, err := f.Config.Marshal()
	if err != nil {
		return nil, err
	}
	t.Guard(fsm.Guard{Kind: fsm.GuardRecord, Key: seal.ConfigKey})
	t.Stage(fsm.Operation{Kind: fsm.OpPutRecord, Key: seal.ConfigKey, Value: config})

	if err := putOptions(t, r); err != nil {
		return nil, fault.Explain(err, false)
	}
	standard, err := DefaultPolicy(catalog)
	if err != nil {
		return nil, err
	}
	if err := t.Tokens.PutRootToken(f.RootToken, now); err != nil {
		return nil, err
	}
	if err := putFirstMounts(t, now); err != nil {
		return nil, err
	}
	if err := t.Rights.PutPolicy("default", standard); err != nil {
		return nil, err
	}
	if err := t.Custody.PutAuthority(f.Authority); err != nil {
		return nil, err
	}
	return &t.Batch, t.Custody.PutFirstGossipKey(f.Authority.GossipKey, founder, now)
}

// putOptions stages the names of the key holders, and the security profile.
func putOptions(t *tx, r *conclavev1.InitRequest) error {
	if err := sharelog.CheckNames(r.Holders, int(r.Shares)); err != nil {
		return engine.Invalid("%v", err)
	}
	name, err := safeguard.ProfileNamed(cmp.Or(r.SecurityProfile, safeguard.Standard))
	if name == safeguard.Strict {
		err = profile.Put(&t.Tx, safeguard.Profile{Name: name})
	}
	if err != nil || len(r.Holders) == 0 {
		return err
	}
	return keyholders.Put(&t.Tx, 1, keyholders.Named(r.Holders, int(r.Shares)))
}

// Refound initializes a new cluster for the state of a snapshot. The cluster gets its own CA and gossip key, so that its members
// and those of the original do not accept each other.
func Refound(rand io.Reader, now time.Time, cfg seal.Config) (*Founding, error) {
	a, err := custody.NewAuthority(rand, cfg.Cluster, now)
	return &Founding{Config: cfg, Authority: a}, err
}

// TakeOver commits the first change of a cluster that Refound initialized. It also rotates the data key, so that the original
// does not mistake the copy's later snapshots for its own.
func (p *Pipeline) TakeOver(ctx context.Context, f *Founding, founder string, now time.Time) error {
	return p.commitSystemChange(ctx, "restore", SnapshotPath, func(t *tx) error {
		err := t.Custody.PutAuthority(f.Authority)
		if err == nil {
			err = t.Custody.ForgetTrust()
		}
		if err == nil {
			err = t.Custody.PutFirstGossipKey(f.Authority.GossipKey, founder, now)
		}
		if err == nil {
			err = t.Put(leases.CopiedKey, nil, nil)
		}
		if err == nil {
			err = t.Custody.RotateKey()
		}
		if err != nil {
			return fmt.Errorf("adopting a snapshot: %w", err)
		}
		return nil
	})
}

// firstMounts returns the mounts of a new cluster. Those that can never be moved or disabled have fixed ids.
func firstMounts() []*storev1.Mount {
	return []*storev1.Mount{
		{Id: "token", Path: "auth/token/", Type: "token", Description: "token based credentials"},
		{Id: "sys", Path: mounts.SystemPath, Type: "system", Description: "system endpoints used for control, policy and debugging"},
		{Id: cubbyholeID, Path: "cubbyhole/", Type: "cubbyhole", Description: "per-token private secret storage"},
		{Id: "secret", Path: "secret/", Type: "kv", Description: "key/value secret storage", Options: map[string]string{"version": "2"}},
	}
}

func putFirstMounts(t *tx, now time.Time) error {
	rows := &storev1.MountTable{Mounts: firstMounts()}
	for _, row := range rows.Mounts {
		if err := t.Mounts.Christen(row, now); err != nil {
			return err
		}
	}
	return t.Mounts.PutMounts(rows)
}

// DefaultPolicy returns the policy "default" of a new cluster. It has a rule for each route of the first mounts that sets
// engine.Route.ByDefault. With it, a token can look itself up, renew and revoke itself, see what it may do, use its cubbyhole,
// wrap and unwrap, and revoke its own leases. It can also look up and renew any lease whose id it knows. Nobody can guess such an
// id, and listing them needs another permission.
func DefaultPolicy(c Catalog) (string, error) {
	var paths []string
	capabilities := map[string][]string{} // by path
	for _, row := range firstMounts() {
		backend := c.Backend(row.Path, row.Type)
		if backend == nil {
			continue
		}
		compiled, err := routecache.Compile(backend, row.Options)
		if err != nil {
			return "", fmt.Errorf("the routes of %s: %w", row.Path, err)
		}
		for _, r := range compiled.Declared {
			if !r.ByDefault {
				continue
			}
			for _, path := range rulePaths(row.Path + r.Path) {
				if capabilities[path] == nil {
					paths = append(paths, path)
				}
				capabilities[path] = append(capabilities[path], capabilitiesOf(&r)...)
			}
		}
	}
	var text strings.Builder
	for _, path := range paths {
		fmt.Fprintf(&text, "path %q { capabilities = [\"%s\"] }\n", path, strings.Join(capabilities[path], `", "`))
	}
	return text.String(), nil
}

// rulePaths returns policy paths that together match everything that a route matches. A trailing path variable may be empty,
// which needs a second rule.
func rulePaths(route string) []string {
	start, variable, ok := strings.Cut(route, "{")
	switch {
	case !ok:
		return []string{route}
	case strings.HasSuffix(variable, "*}") && strings.Count(start, "/") > 1: // not the mount itself
		return []string{strings.TrimSuffix(start, "/"), start + "*"}
	}
	return []string{start + "*"}
}

// capabilitiesOf returns the capabilities that requests to a route need.
func capabilitiesOf(r *engine.Route) []string {
	own := rights.CapabilityOf(r.Verb).String()
	if r.TellsCreation() {
		return []string{"create", own}
	}
	return []string{own}
}
