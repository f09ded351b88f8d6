package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	ggrpc "google.golang.org/grpc"
	grpccreds "google.golang.org/grpc/credentials"
	gstatus "google.golang.org/grpc/status"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// certificateFile is a renewed certificate, in PEM. It has a file of its own,
// and not a place in identity.json, because each of the two has one writer so.
const certificateFile = "certificate.pem"

const (
	// renewalLook bounds the pause between two looks at the certificate. Timers
	// do not count the time in which a machine sleeps.
	renewalLook = time.Hour
	// After a failure the pause doubles, from the one to the other.
	renewalRetryFirst = time.Second
	renewalRetryMost  = time.Hour
	// renewalQuiet is the pause up to which a failure is no news: a node that
	// comes up has not heard of the others yet.
	renewalQuiet = time.Minute
	// hostsLook is how long a change of sys/config/names may go unnoticed.
	hostsLook = 2 * time.Second
	// renewalTime bounds one attempt.
	renewalTime = 20 * time.Second
)

// A renewal keeps the node's certificate young: every hour, so that clients see that the
// node is still a member (package vouched), or when the node's addresses are not in it, or when another authority signs
// now, it gets another, without a restart.
//
// A node that is unsealed signs its own, for it has the authority. A sealed one
// asks the unsealed members in turn, over TLS on both sides, and gets what it
// has anew: the same node, key and hosts, also for a certificate that has expired. Where nobody is
// unsealed, the node can be, and then signs its own.
type renewal struct {
	dir       string // the data directory
	addresses []string
	// shared returns the hosts that all nodes' certificates are for. A sealed node cannot tell. Nil: there are none.
	shared func() ([]string, error)
	hosts  []string // of run's goroutine: what shared returned last
	creds  *credentials
	now    func() time.Time
	logger *slog.Logger
	// sealed tells whether sign would refuse.
	sealed func() bool
	// sign is this node's own authority, ask that of the others. Both return PEM.
	sign func(old *x509.Certificate, addresses []string) ([]byte, error)
	ask  func(ctx context.Context, old *x509.Certificate) ([]byte, error)
	// published is called after a renewal: what clients must trust may have changed.
	published func() error

	soon  chan struct{} // capacity 1: look now
	retry time.Duration // of run's goroutine: the pause after the next failure
}

// lookNow has the renewal look at once, because the node was unsealed.
func (r *renewal) lookNow() {
	select {
	case r.soon <- struct{}{}:
	default:
	}
}

// run looks after the certificate until ctx ends.
func (r *renewal) run(ctx context.Context) {
	for ctx.Err() == nil {
		r.takeHosts()
		r.wait(ctx, r.look(ctx))
	}
}

// wait returns after a pause, or sooner if there is something to look at.
func (r *renewal) wait(ctx context.Context, pause time.Duration) {
	over := time.NewTimer(pause)
	defer over.Stop()
	var hosts <-chan time.Time
	if r.shared != nil {
		look := time.NewTicker(hostsLook)
		defer look.Stop()
		hosts = look.C
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-over.C:
			return
		case <-r.soon:
			return
		case <-hosts:
			if r.takeHosts() {
				return
			}
		}
	}
}

// takeHosts tells whether the hosts that all nodes share have changed.
func (r *renewal) takeHosts() (changed bool) {
	if r.shared == nil {
		return false
	}
	now, err := r.shared()
	if err != nil || slices.Equal(now, r.hosts) {
		return false // it is asked again soon
	}
	r.hosts = now
	return true
}

// wanted are the addresses whose hosts the certificate must be for.
func (r *renewal) wanted() []string {
	all := slices.Clone(r.addresses)
	for _, host := range r.hosts {
		all = append(all, net.JoinHostPort(host, "0"))
	}
	return all
}

// look renews the certificate if it is time and returns the pause until the
// next look.
func (r *renewal) look(ctx context.Context) time.Duration {
	if r.creds.settle(r.now()) {
		if err := r.published(); err != nil {
			r.logger.Warn("telling clients whom to trust failed, so ca.pem is out of date; look at the disk of the data directory, and restart the node", "error", err)
		}
	}
	old := r.creds.current().Leaf
	due := dueAt(old)
	early := r.now().Before(due)
	if early && (r.sealed() || names(old, r.wanted()) && r.creds.upToDate()) {
		r.retry = 0
		return min(due.Sub(r.now()), renewalLook)
	}
	leaf, err := r.renew(ctx, old)
	if err != nil {
		return r.failed(ctx, old, err)
	}
	level := slog.LevelInfo
	if r.now().Before(custody.RenewalTime(old)) {
		level = slog.LevelDebug // this happens every hour
	}
	r.logger.Log(ctx, level, "the node's certificate was renewed", "serial", leaf.SerialNumber.Text(16), "until", leaf.NotAfter, "the_old_until", old.NotAfter)
	r.retry = 0
	// Not at once, even if the new one should be due already: its authority may
	// be near its own end.
	return min(max(dueAt(leaf).Sub(r.now()), renewalRetryMost), renewalLook)
}

// dueAt is when a certificate should be followed by another: before it expires, and before clients doubt that the node
// is a member.
func dueAt(c *x509.Certificate) time.Time {
	life, member := custody.RenewalTime(c), custody.VouchTime(c)
	if member.Before(life) {
		return member
	}
	return life
}

// failed tells of a failure, louder as the end comes nearer, and returns the pause.
func (r *renewal) failed(ctx context.Context, old *x509.Certificate, err error) time.Duration {
	pause := max(r.retry, renewalRetryFirst)
	r.retry = min(2*pause, renewalRetryMost)
	if ctx.Err() != nil {
		return pause
	}
	level := slog.LevelWarn
	switch left := old.NotAfter.Sub(r.now()); {
	case pause <= renewalQuiet, r.now().Before(custody.RenewalTime(old)):
		level = slog.LevelDebug
	case left < old.NotAfter.Sub(old.NotBefore)/10:
		level = slog.LevelError
	}
	r.logger.Log(ctx, level, "the node's certificate could not be renewed; the node tries on; see that an unsealed node runs and that this one can reach it", "until", old.NotAfter, "error", err, "again_in", pause)
	return pause
}

// renew gets a new certificate and goes over to it. It is durable before it is
// shown to anybody.
func (r *renewal) renew(ctx context.Context, old *x509.Certificate) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, renewalTime)
	defer cancel()
	text, err := r.sign(old, r.wanted())
	if isSealed(err) {
		text, err = r.ask(ctx, old)
	}
	if err != nil {
		return nil, err
	}
	leaf, err := parseCertificate(text)
	if err != nil {
		return nil, fmt.Errorf("reading the new certificate: %w", err)
	}
	if now := r.now(); !leaf.NotBefore.After(old.NotBefore) || now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
		return nil, fmt.Errorf("the new certificate is for %v to %v, the old one for %v to %v, and it is %v: look at the clocks",
			leaf.NotBefore, leaf.NotAfter, old.NotBefore, old.NotAfter, now)
	}
	if err := sameNode(old, leaf, r.creds.trustedNow()); err != nil {
		return nil, err
	}
	if err := vfs.AtomicWrite(vfs.Default, filepath.Join(r.dir, certificateFile), text); err != nil {
		return nil, fmt.Errorf("keeping the new certificate: %w", err)
	}
	if err := r.creds.renewed(leaf); err != nil {
		return nil, err
	}
	return leaf, r.published()
}

// names tells whether a certificate has the hosts of all addresses.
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

// takeRenewed has the identity use a renewed certificate of the data directory,
// if there is one that was made after its own.
func (i *identity) takeRenewed(dir string) error {
	text, err := os.ReadFile(filepath.Join(dir, certificateFile))
	if errors.Is(err, fs.ErrNotExist) || !i.member() {
		return nil
	}
	if err != nil {
		return err
	}
	own, err := parseCertificate(i.CertificatePEM)
	if err != nil {
		return err
	}
	renewed, err := parseCertificate(text)
	if err != nil {
		return err
	}
	authorities, err := parseCertificates(i.AuthorityPEM)
	if err != nil {
		return err
	}
	if err := sameNode(own, renewed, authorities); err != nil {
		return err
	}
	if renewed.NotBefore.After(own.NotBefore) {
		i.CertificatePEM = text
	}
	return nil
}

// startRenewal looks after the certificate for as long as m is open.
func (n *Node) startRenewal(m *member) *renewal {
	r := &renewal{
		dir: n.cfg.DataDir, addresses: []string{n.cfg.API.Advertise, n.cfg.Peer.Advertise}, creds: n.creds, now: m.now,
		logger: n.logger.With("part", "certificate"), sealed: m.gate.Sealed, ask: m.askRenewal(n.creds),
		sign: func(old *x509.Certificate, addresses []string) ([]byte, error) {
			return m.rooms.Admission.Certify(old, addresses...)
		},
		shared: func() ([]string, error) { return m.rooms.Admission.Names() }, published: n.publishAuthority, soon: make(chan struct{}, 1),
	}
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { r.run(ctx) })
	m.closeLater(func() error {
		stop()
		running.Wait()
		return nil
	})
	return r
}

// errNoSigner: there is nobody to sign a sealed node's certificate.
var errNoSigner = errors.New("this node is sealed, and it has heard of no unsealed one; unseal it or another")

// askRenewal returns a function that asks the unsealed members that this node
// has heard of, until one answers.
func (m *member) askRenewal(c *credentials) func(context.Context, *x509.Certificate) ([]byte, error) {
	return func(ctx context.Context, _ *x509.Certificate) ([]byte, error) {
		err := errNoSigner
		for id, meta := range m.heard() {
			if id == m.id.NodeID || !meta.Unsealed {
				continue
			}
			text, askErr := askOneRenewal(ctx, meta.APIAddress, c.forNode(id))
			if askErr == nil {
				return text, nil
			}
			err = errors.Join(err, fmt.Errorf("asking node %s at %s: %s", id, meta.APIAddress, gstatus.Convert(askErr).Message()))
		}
		return nil, err
	}
}

func askOneRenewal(ctx context.Context, address string, handshakes *tls.Config) (text []byte, err error) {
	conn, err := ggrpc.NewClient(address, ggrpc.WithTransportCredentials(grpccreds.NewTLS(handshakes)))
	if err != nil {
		return nil, err
	}
	answer, err := conclavev1.NewOperatorClient(conn).Join(ctx, &conclavev1.JoinRequest{})
	if cerr := conn.Close(); err == nil {
		err = cerr
	}
	return answer.GetCertificatePem(), err
}

// forNode is the configuration of a call to another member's API: it must prove
// to be that very node, or any other member if id is empty, and is shown this one's certificate. The usual
// verification is replaced, not dropped: the name that is asked for
// (joinServerName) is not the one that the certificate must have.
func (c *credentials) forNode(id string) *tls.Config {
	c.mu.Lock()
	defer c.mu.Unlock()
	roots := c.authority
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: joinServerName, InsecureSkipVerify: true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.current(), nil },
		VerifyConnection: func(s tls.ConnectionState) error {
			shown, expected := s.PeerCertificates[0], id
			if found, ok := custody.CertifiedNode(shown); ok && id == "" {
				expected = found
			}
			_, err := shown.Verify(x509.VerifyOptions{Roots: roots, DNSName: custody.NodeName(expected),
				KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
			return err
		},
	}
}

// trustedNow are the authorities' certificates.
func (c *credentials) trustedNow() []*x509.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.trusts
}

// isSealed tells whether a request was refused because this node is sealed.
func isSealed(err error) bool {
	var e *core.Error
	return errors.As(err, &e) && e.Reason == conclavev1.Reason_REASON_SEALED
}

// Renew implements grpc.Node: another member's certificate is signed anew.
func (n *Node) Renew(_ context.Context, old *x509.Certificate) (*conclavev1.JoinResponse, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	id, err := m.certified(n.creds, old)
	if err != nil {
		return nil, err
	}
	certificate, authority, err := m.rooms.Admission.Renew(old)
	if err != nil {
		return nil, err
	}
	n.logger.Info("a member's certificate was renewed", "node", id)
	return &conclavev1.JoinResponse{ClusterId: m.id.Cluster, CertificatePem: certificate, CaPem: authority}, nil
}

// certified is the member that a certificate is of.
func (m *member) certified(by *credentials, c *x509.Certificate) (id string, err error) {
	id, ok := custody.CertifiedNode(c)
	if !ok || signerOf(c, by.trustedNow()) == nil || !m.has(id) {
		return "", refuse(conclavev1.Reason_REASON_DENIED, "the node of this certificate is no member of the cluster", "join with a token: conclave operator join-token")
	}
	return id, nil
}

// has tells whether the node with that id is a member, as far as this one knows.
func (m *member) has(id string) bool {
	for _, other := range m.node.Members() {
		if other.ID == id {
			return true
		}
	}
	return false
}
