package certs

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// RenewedFile holds the renewed certificate, in PEM. It is separate from identity.json so that each file has a single writer.
const RenewedFile = "certificate.pem"

const (
	// renewalCheckInterval is the longest time between checks of the certificate. Timers do not run while a machine is suspended.
	renewalCheckInterval = time.Hour
	// After a failure the backoff doubles, between these limits.
	renewalRetryFirst = time.Second
	renewalRetryMax   = time.Hour
	// renewalQuiet is the backoff up to which failures are expected: a starting node has not found the others yet.
	renewalQuiet = time.Minute
	// changeCheckInterval is how long a change of the shared hosts or a jump of the clocks may go unnoticed.
	changeCheckInterval = time.Second
	// clockJump is the smallest difference between wall time and elapsed time that counts as a jump.
	clockJump = time.Minute
	// renewalRetryInvalid caps the backoff while clients reject the certificate.
	renewalRetryInvalid = 4 * time.Second
	// renewalTimeout bounds one attempt.
	renewalTimeout = 20 * time.Second
)

// A Renewal renews the node's certificate without a restart. It does so every hour, to show clients that the node is still a
// member (package vouched), and whenever the certificate is not yet valid, lacks one of the node's addresses, or was not signed
// by the current CA.
//
// An unsealed node has the CA key and signs its own certificate. A sealed node asks the unsealed members in turn, over mutual
// TLS, and gets a certificate for the same node, key and hosts, even if the old one has expired. If all nodes are sealed, the
// node signs its own once it is unsealed.
type Renewal struct {
	RenewalConfig
	soon chan struct{} // capacity 1: check now

	// These are used only by Run's goroutine.
	hosts    []string      // the last result of Shared
	retry    time.Duration // the backoff after the next failure
	reported time.Time     // when an invalid certificate was last logged
}

// A RenewalConfig holds the dependencies of a Renewal.
type RenewalConfig struct {
	Dir       string // the data directory
	Addresses []string
	// Shared returns the hosts that every node's certificate must include. It fails on a sealed node. Nil: there are none.
	Shared      func() ([]string, error)
	Credentials *Credentials
	Now         func() time.Time // wall time, which may jump
	Logger      *slog.Logger
	// Sealed reports whether the node is sealed, so that Sign would fail.
	Sealed func() bool
	// Sign issues a certificate on this node; Ask requests one from the other members. Both return PEM.
	Sign func(old *x509.Certificate, addresses []string) ([]byte, error)
	Ask  func(ctx context.Context, old *x509.Certificate) ([]byte, error)
	// Published is called after a renewal, because clients may have to trust another certificate now.
	Published func() error
}

// NewRenewal returns a Renewal. Call Run to start it.
func NewRenewal(c RenewalConfig) *Renewal {
	return &Renewal{RenewalConfig: c, soon: make(chan struct{}, 1)}
}

// LookNow triggers an immediate check, because the node was unsealed.
func (r *Renewal) LookNow() {
	select {
	case r.soon <- struct{}{}:
	default:
	}
}

// Run keeps the certificate renewed until ctx is done.
func (r *Renewal) Run(ctx context.Context) {
	for ctx.Err() == nil {
		r.takeHosts()
		began, wall := time.Now(), r.Now().Round(0)
		r.wait(ctx, r.check(ctx), func() bool { return (r.Now().Sub(wall) - time.Since(began)).Abs() > clockJump })
	}
}

// wait returns after pause, or sooner if a check is needed.
func (r *Renewal) wait(ctx context.Context, pause time.Duration, jumped func() bool) {
	over := time.NewTimer(pause)
	defer over.Stop()
	changes := time.NewTicker(changeCheckInterval)
	defer changes.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-over.C:
			return
		case <-r.soon:
			return
		case <-changes.C:
			if r.takeHosts() || jumped() {
				return
			}
		}
	}
}

// takeHosts refreshes the shared hosts and reports whether they changed.
func (r *Renewal) takeHosts() (changed bool) {
	if r.Shared == nil {
		return false
	}
	now, err := r.Shared()
	if err != nil || slices.Equal(now, r.hosts) {
		return false // it is retried soon
	}
	r.hosts = now
	return true
}

// wanted returns the addresses whose hosts the certificate must include.
func (r *Renewal) wanted() []string {
	all := slices.Clone(r.Addresses)
	for _, host := range r.hosts {
		all = append(all, net.JoinHostPort(host, "0"))
	}
	return all
}

// check renews the certificate if it is due, and returns the time until the next check.
func (r *Renewal) check(ctx context.Context) time.Duration {
	if r.Credentials.settle(r.Now()) {
		if err := r.Published(); err != nil {
			r.Logger.Warn("writing ca.pem failed, so it is out of date; check the disk of the data directory, and restart the node",
				"error", err)
		}
	}
	old := r.Credentials.Current().Leaf
	due := dueAt(old)
	early := r.Now().Before(due) && validAt(old, r.Now())
	if early && (r.Sealed() || names(old, r.wanted()) && r.Credentials.UpToDate()) {
		r.retry = 0
		return min(due.Sub(r.Now()), renewalCheckInterval)
	}
	leaf, err := r.renew(ctx, old)
	if err != nil {
		return r.failed(ctx, old, err)
	}
	level := slog.LevelInfo
	if r.Now().Before(custody.RenewalTime(old)) {
		level = slog.LevelDebug // this happens every hour
	}
	r.Logger.Log(ctx, level, "the node's certificate was renewed", "serial", leaf.SerialNumber.Text(16), "until", leaf.NotAfter, "the_old_until", old.NotAfter)
	r.retry = 0
	// Wait even if the new certificate is already due: its CA may be close to expiry.
	return min(max(dueAt(leaf).Sub(r.Now()), renewalRetryMax), renewalCheckInterval)
}

// dueAt returns when to renew a certificate: before it expires, and before clients consider it too old to prove membership.
func dueAt(c *x509.Certificate) time.Time {
	life, member := custody.RenewalTime(c), custody.VouchTime(c)
	if member.Before(life) {
		return member
	}
	return life
}

// failed logs a failure, at a higher level as expiry approaches, and returns the backoff.
func (r *Renewal) failed(ctx context.Context, old *x509.Certificate, err error) time.Duration {
	pause := max(r.retry, renewalRetryFirst)
	r.retry = min(2*pause, renewalRetryMax)
	if ctx.Err() != nil {
		return pause
	}
	if !validAt(old, r.Now()) && r.retry > renewalRetryInvalid {
		if time.Since(r.reported) >= renewalRetryMax {
			r.reported = time.Now()
			r.Logger.Error("the node's certificate is expired or not yet valid and could not be renewed; check the clocks, and unseal this node or another",
				"from", old.NotBefore, "until", old.NotAfter, "error", err)
		}
		return renewalRetryInvalid
	}
	level := slog.LevelWarn
	switch left := old.NotAfter.Sub(r.Now()); {
	case pause <= renewalQuiet, r.Now().Before(custody.RenewalTime(old)):
		level = slog.LevelDebug
	case left < old.NotAfter.Sub(old.NotBefore)/10:
		level = slog.LevelError
	}
	r.Logger.Log(ctx, level, "the node's certificate could not be renewed, retrying; check that an unsealed node is running and reachable from this one",
		"until", old.NotAfter, "error", err, "again_in", pause)
	return pause
}

// renew obtains a new certificate and switches to it. The certificate is durable before it is used.
func (r *Renewal) renew(ctx context.Context, old *x509.Certificate) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, renewalTimeout)
	defer cancel()
	text, err := r.Sign(old, r.wanted())
	if isSealed(err) {
		text, err = r.Ask(ctx, old)
	}
	if err != nil {
		return nil, err
	}
	leaf, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("reading the new certificate: %w", err)
	}
	if now := r.Now(); !validAt(leaf, now) || leaf.NotAfter.Before(old.NotAfter) && validAt(old, now) && dueAt(leaf).Before(now) {
		return nil, fmt.Errorf("the new certificate is valid from %v to %v, the old one from %v to %v, and it is now %v: check the clocks",
			leaf.NotBefore, leaf.NotAfter, old.NotBefore, old.NotAfter, now)
	}
	if err := sameNode(old, leaf, r.Credentials.trustedNow()); err != nil {
		return nil, err
	}
	if err := vfs.AtomicWrite(vfs.Default, filepath.Join(r.Dir, RenewedFile), text); err != nil {
		return nil, fmt.Errorf("storing the new certificate: %w", err)
	}
	if err := r.Credentials.renewed(leaf); err != nil {
		return nil, err
	}
	return leaf, r.Published()
}

// names reports whether a certificate covers the hosts of all addresses.
func names(c *x509.Certificate, addresses []string) bool {
	var wanted x509.Certificate
	custody.NameHosts(&wanted, addresses...)
	for _, name := range wanted.DNSNames {
		if !slices.Contains(c.DNSNames, name) {
			return false
		}
	}
	for _, ip := range wanted.IPAddresses {
		if !slices.ContainsFunc(c.IPAddresses, ip.Equal) {
			return false
		}
	}
	return true
}

// isSealed reports whether a request failed because this node is sealed.
func isSealed(err error) bool {
	var e *core.Error
	return errors.As(err, &e) && e.Reason == conclavev1.Reason_REASON_SEALED
}

// Newest returns the renewed certificate of a data directory if it has one, and otherwise own. All are PEM. Their dates do not
// show which was issued later, because the clocks may have been wrong; the file is written after own, and removed when a node
// joins.
func Newest(dir string, ownPEM, authorityPEM []byte) ([]byte, error) {
	text, err := bounded.PEM.ReadFile(filepath.Join(dir, RenewedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return ownPEM, nil
	}
	if err != nil {
		return nil, err
	}
	own, err := Parse(ownPEM)
	if err != nil {
		return nil, err
	}
	renewed, err := Parse(text)
	if err != nil {
		return nil, err
	}
	authorities, err := ParseAll(authorityPEM)
	if err != nil {
		return nil, err
	}
	if err := sameNode(own, renewed, authorities); err != nil {
		return nil, err
	}
	return text, nil
}
