package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
)

// A CRL is not stored. It is a function of its state, its entries and the time, and each node builds it when it is first read. So a
// revocation costs the same however many there are, shows at once, and nothing has to run for a CRL to be renewed.

type crlConfig struct {
	Expiry      engine.Text `json:"expiry" doc:"how long a CRL is valid; default: 72h. It is renewed when half of that has passed"`
	Disable     engine.Bool `json:"disable" doc:"publish empty CRLs"`
	OCSPDisable engine.Bool `json:"ocsp_disable" doc:"turn the OCSP responder off"`
	OCSPExpiry  engine.Text `json:"ocsp_expiry" doc:"how long an OCSP response may be cached; default: 12h; 0: it states no time"`
	// Terraform compares the other fields with its configuration.
	AutoRebuild   engine.Bool `json:"auto_rebuild" doc:"has no effect: CRLs are always renewed"`
	GracePeriod   engine.Text `json:"auto_rebuild_grace_period" doc:"has no effect"`
	EnableDelta   engine.Bool `json:"enable_delta" doc:"has no effect: the complete CRL is always current"`
	DeltaInterval engine.Text `json:"delta_rebuild_interval" doc:"has no effect"`
	MaxEntries    engine.Int  `json:"max_crl_entries" doc:"has no effect: a revocation is never rejected"`
	_             struct{}    `accept:"cross_cluster_revocation,unified_crl,unified_crl_on_existing_paths"`
}

var crlSetting = setting[crlConfig]{name: "crl", what: "the settings of CRLs and OCSP",
	defaults: crlConfig{Expiry: "72h", OCSPExpiry: "12h", GracePeriod: "12h", DeltaInterval: "15m", MaxEntries: 100_000},
	check: func(c *engine.Call, r *crlConfig) error {
		expiry, errCRL := engine.ParseDuration(string(r.Expiry))
		if _, err := engine.ParseDuration(string(r.OCSPExpiry)); err != nil || errCRL != nil || expiry < time.Minute {
			return engine.Invalid("expiry and ocsp_expiry must be durations such as 72h, and expiry at least a minute")
		}
		r.warn(c)
		return updateCRLs(c)
	}}

// longStatusLifetime is the longest that a CRL or an OCSP response may be valid without a warning.
const longStatusLifetime = 31 * 24 * time.Hour

// warn names the settings with which clients accept revoked certificates.
func (r *crlConfig) warn(c *engine.Call) {
	if r.Disable {
		c.Warn("CRLs are disabled: the mount signs empty ones, so clients that check them accept revoked certificates. Set disable=false to end that.")
	}
	if durationOf(r.Expiry) > longStatusLifetime {
		c.Warn("A client that has a CRL can miss revocations for %s, even if you shorten expiry later. Set it to 31 days or less.", r.Expiry)
	}
	if !bool(r.OCSPDisable) && durationOf(r.OCSPExpiry) > longStatusLifetime {
		c.Warn("A client that has an OCSP response can miss a revocation for %s, even if you shorten ocsp_expiry later. Set it to 31 days or less.", r.OCSPExpiry)
	}
}

// durationOf parses a stored setting, which was validated.
func durationOf(text engine.Text) time.Duration {
	d, _ := engine.ParseDuration(string(text))
	return d
}

// crlState changes whenever the contents of an authority's CRL change.
type crlState struct {
	// Version increases. It is at least the Unix time of the change, so it also increases in a cluster that was rebuilt from a snapshot.
	Version int64     `json:"version"`
	Changed time.Time `json:"changed"`
}

const crlDir, revokedDir = "crl", "revoked"

func updateCRL(c *engine.Call, authority string) error {
	var s crlState
	if _, err := engine.GetJSON(c, engine.Path{crlDir, authority}, &s); err != nil {
		return err
	}
	now := wall(c)
	return engine.PutJSON(c, engine.Path{crlDir, authority}, crlState{max(s.Version+1, now.Unix()), now})
}

func updateCRLs(c *engine.Call) error {
	issuers, err := loadIssuers(c)
	for _, i := range issuers {
		if err == nil && i.KeyID != "" {
			err = updateCRL(c, i.authority())
		}
	}
	return err
}

// current returns the number and the start of the CRL that is valid now. A new one starts each half lifetime.
func (s *crlState) current(now time.Time, lifetime time.Duration) (number *big.Int, thisUpdate time.Time) {
	const renewalBits = 24 // enough for 15 years at the shortest lifetime
	period := (lifetime / 2).Truncate(time.Second)
	renewals := max(now.Sub(s.Changed)/period, 0)
	if thisUpdate = s.Changed.Add(renewals * period); thisUpdate.After(now) { // the clock was set back
		thisUpdate = now.Truncate(period)
	}
	return big.NewInt(s.Version<<renewalBits + int64(renewals)), thisUpdate
}

const dayLayout = "20060102"

// crlEntry is the path of the record that lists a revoked certificate. It has all that the CRL needs, so building one decrypts no
// value. The directory is the day of the certificate's expiry.
func (r *certificate) crlEntry() engine.Path {
	return engine.Path{revokedDir, r.Authority, r.parsed.NotAfter.UTC().Format(dayLayout), fmt.Sprintf("%s-%d-%d", r.serial(), r.RevokedAt.Unix(), r.Reason)}
}

// crlEntries returns the revoked certificates of an authority that expire on firstDay or later.
func crlEntries(tx engine.Tx, authority, firstDay string) (entries []x509.RevocationListEntry, _ error) {
	for day, err := range engine.RecordsIn(tx, engine.Path{revokedDir, authority}) {
		if err != nil {
			return nil, err
		}
		if day < firstDay {
			continue
		}
		for name, err := range engine.RecordsIn(tx, engine.Path{revokedDir, authority, strings.TrimSuffix(day, "/")}) {
			if err != nil {
				return nil, err
			}
			number, rest, _ := strings.Cut(name, "-")
			at, code, _ := strings.Cut(rest, "-")
			unix, errTime := strconv.ParseInt(at, 10, 64)
			reason, errReason := strconv.Atoi(code)
			if err := errors.Join(errTime, errReason); err != nil {
				return nil, fmt.Errorf("reading a CRL entry: %w", err)
			}
			entries = append(entries, x509.RevocationListEntry{SerialNumber: serial(number).number(), RevocationTime: time.Unix(unix, 0), ReasonCode: reason})
		}
	}
	return entries, nil
}

// crlCache has the last CRL of each authority. They are public, so they may outlast a seal.
type crlCache struct {
	building sync.Mutex // anyone can request a CRL, so only one is built at a time
	last     memo.Map[[2]string, cachedCRL]
}

type cachedCRL struct {
	version string
	der     []byte
}

const maxCachedCRLs = 1024

func (cache *crlCache) get(mount, authority, version string, build func() ([]byte, error)) ([]byte, error) {
	key := [2]string{mount, authority}
	if last, _ := cache.last.Find(key); last.version == version {
		return last.der, nil
	}
	cache.building.Lock()
	defer cache.building.Unlock()
	if last, _ := cache.last.Find(key); last.version == version {
		return last.der, nil
	}
	der, err := build()
	if err == nil {
		cache.last.Keep(key, cachedCRL{version, der}, maxCachedCRLs)
	}
	return der, err
}

// crl returns the current CRL of an issuer, in DER.
func (b *Backend) crl(c *engine.Call, ref string) ([]byte, error) {
	i, err := needIssuer(c, ref)
	if err != nil {
		return nil, err
	}
	if !i.can(usageCRL) {
		return nil, engine.Invalid("the issuer has no CRL here: the mount lacks its key, or its usage lacks %s", usageCRL)
	}
	config, err := crlSetting.load(c)
	if err != nil {
		return nil, err
	}
	state, err := load[crlState](c, crlDir, i.authority())
	if err != nil {
		return nil, err
	}
	if state == nil {
		return nil, errors.New("an issuer with a key has no CRL state")
	}
	lifetime := durationOf(config.Expiry)
	list := &x509.RevocationList{SignatureAlgorithm: crlAlgorithms[strings.ToLower(string(i.CRLAlgorithm))]}
	list.Number, list.ThisUpdate = state.current(wall(c), lifetime)
	list.NextUpdate = list.ThisUpdate.Add(lifetime)
	return b.crls.get(c.Mount.ID, i.authority(), fmt.Sprint(list.Number, list.ThisUpdate.Unix()), func() (der []byte, err error) {
		if !config.Disable { // RFC 5280 keeps an entry for one CRL after the certificate's expiry
			if list.RevokedCertificateEntries, err = crlEntries(c, i.authority(), list.ThisUpdate.Add(-lifetime).Format(dayLayout)); err != nil {
				return nil, err
			}
		}
		key, err := i.signer(c)
		if err != nil {
			return nil, err
		}
		signer := *i.certificate
		if len(signer.SubjectKeyId) == 0 { // old CAs lack it, and a CRL needs one
			signer.SubjectKeyId = subjectKeyID(signer.RawSubjectPublicKeyInfo)
		}
		return x509.CreateRevocationList(c.Rand, list, &signer, key)
	})
}

type crlInJSON struct {
	CRL string `json:"crl" doc:"the CRL in PEM"`
}

type rotated struct {
	Success bool `json:"success" doc:"true"`
}

func (b *Backend) crlRoutes() []engine.Route {
	rotate := revocationRoute("crl/rotate", "Start new CRLs now; they are also renewed automatically")
	rotate.Verb = engine.VerbRead
	der := func(c *engine.Call, q *issuerRef) (*engine.Raw, error) {
		der, err := b.crl(c, q.IssuerRef)
		return &engine.Raw{Body: der}, err
	}
	text := func(c *engine.Call, q *issuerRef) (*engine.Raw, error) {
		der, err := b.crl(c, q.IssuerRef)
		return &engine.Raw{Body: []byte(toPEM(crlBlock, der) + "\n")}, err
	}
	return slices.Concat(crlSetting.routes(), []engine.Route{
		engine.NewRoute(publicRoute("crl", "Read the default issuer's CRL in DER", derCRLType), der),
		engine.NewRoute(publicRoute("crl/pem", "Read the default issuer's CRL in PEM", pemFileType), text),
		engine.NewRoute(publicRoute("issuer/{issuer_ref}/crl/der", "Read an issuer's CRL in DER", derCRLType), der),
		engine.NewRoute(publicRoute("issuer/{issuer_ref}/crl/pem", "Read an issuer's CRL in PEM", pemFileType), text),
		engine.NewRoute(publicRoute("issuer/{issuer_ref}/crl", "Read an issuer's CRL"), func(c *engine.Call, q *issuerRef) (*crlInJSON, error) {
			raw, err := text(c, q)
			return &crlInJSON{string(raw.Body)}, err
		}),
		engine.NewRoute(rotate, func(c *engine.Call, _ *none) (*rotated, error) { return &rotated{true}, updateCRLs(c) }),
	})
}
