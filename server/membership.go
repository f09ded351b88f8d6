package server

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	ggrpc "google.golang.org/grpc"
	grpccreds "google.golang.org/grpc/credentials"
	gstatus "google.golang.org/grpc/status"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/attestation"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Init initialises a cluster with this node as its first member. The key shares and the root token exist only in the response.
//
// The identity file is the commit point: until it names the cluster, a crash leaves an empty node. The next attempt wipes the
// partial cluster, whose shares were never returned.
func (n *Node) Init(ctx context.Context, r *conclavev1.InitRequest) (*conclavev1.InitResponse, error) {
	if n.waitingRestore.Load() != nil {
		return nil, errRestoring()
	}
	n.changing.Lock()
	defer n.changing.Unlock()
	id, m := n.identityAndMember()
	if m != nil {
		return nil, &core.Error{Reason: conclavev1.Reason_REASON_ALREADY_INITIALIZED, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE,
			Message: "this node belongs to a cluster already", Hint: "unseal it with the shares of that cluster: conclave operator unseal"}
	}
	if err := n.cfg.Join.checkMayBootstrap(ctx); err != nil {
		return nil, err
	}
	id = id.inSite(n.cfg.Site)
	f, err := core.FoundWith(rand.Reader, localTime(), id.NodeID, n.cfg.Catalog, r)
	if err != nil {
		return nil, err
	}
	defer f.RootToken.Wipe()
	if err := wipe(n.cfg.DataDir); err != nil {
		return nil, fmt.Errorf("clearing the data directory: %w", err)
	}
	founder, err := id.enroll(f, n.cfg.API.Advertise, n.cfg.Peer.Advertise)
	if err != nil {
		return nil, err
	}
	if err := n.bootstrap(ctx, founder, startBootstrap, func(m *member) error { return commitBootstrap(ctx, m.node, f) }); err != nil {
		return nil, err
	}
	profile := cmp.Or(r.SecurityProfile, safeguard.Standard)
	e := sharelog.Entry{Action: auditevent.SealInit, From: sharelog.Caller(ctx), Generation: f.Config.Generation,
		Detail: fmt.Sprintf("%d shares unseal a node, %d were encrypted, and the security profile is %s", r.Threshold, len(r.AgeRecipients), profile)}
	for i := range f.Shares {
		e.Shares = append(e.Shares, uint8(i+1))
	}
	_, m = n.identityAndMember()
	m.shares.record(ctx, e)
	n.logger.Info("cluster initialized", "cluster", founder.Cluster, "node", founder.NodeID)
	return &conclavev1.InitResponse{
		ClusterId: founder.Cluster, Shares: f.Shares, RootToken: string(f.RootToken.Expose()),
		Threshold: r.Threshold, CaPem: founder.AuthorityPEM, SecurityProfile: profile,
	}, nil
}

// enroll returns the identity as a member of the cluster that f initialises.
func (i *identity) enroll(f *core.Founding, addresses ...string) (*identity, error) {
	key, err := i.key()
	if err != nil {
		return nil, err
	}
	member := *i
	member.Cluster = f.Config.Cluster.String()
	member.AuthorityPEM, member.GossipKey = f.Authority.PEM(), f.Authority.GossipKey
	member.CertificatePEM, err = f.Authority.Sign(i.NodeID, key.Public(), addresses, localTime())
	return &member, err
}

// bootstrap starts the cluster's first node and commits the first change.
func (n *Node) bootstrap(ctx context.Context, id *identity, as startMode, begin func(*member) error) error {
	before, _ := n.identityAndMember()
	if err := id.adoptInto(n.creds); err != nil {
		return err
	}
	if err := n.openMember(ctx, id, as); err != nil {
		return err
	}
	_, m := n.identityAndMember()
	err := begin(m)
	if err == nil {
		err = id.save(n.cfg.DataDir)
	}
	if err == nil {
		err = n.dir.publish(n.creds)
	}
	if err != nil {
		n.mu.Lock()
		n.id, n.member = before, nil
		n.mu.Unlock()
		return errors.Join(fmt.Errorf("initializing the cluster: %w", err), m.life.close())
	}
	return nil
}

// bootstrapTimeout bounds how long the first node takes to elect itself and commit.
const bootstrapTimeout = 30 * time.Second

func commitBootstrap(ctx context.Context, node *cluster.Node, f *core.Founding) error {
	ctx, cancel := context.WithTimeout(ctx, bootstrapTimeout)
	defer cancel()
	result, err := node.Propose(ctx, f.BatchAtFullLevel(Version))
	if err != nil {
		return err
	}
	if result.Code != fsm.Applied {
		return fmt.Errorf("the first batch was not applied: code %d", result.Code)
	}
	return nil
}

// A JoinError says why a node could not join and what to do about it.
type JoinError struct {
	Problem string
	Hint    string
}

func (e *JoinError) Error() string { return "joining the cluster: " + e.Problem }

// join makes this empty node a member. It presents its token to an unsealed node, whose certificate it verifies against the CA
// hash in the token.
func (n *Node) join(ctx context.Context) error {
	text, err := n.cfg.Join.text()
	if err != nil {
		return err
	}
	return n.joinAt(ctx, n.cfg.Join.Addresses, text)
}

func (n *Node) joinAt(ctx context.Context, addresses []string, text string) error {
	token, err := core.ParseJoinToken(text)
	if err != nil {
		return &JoinError{err.Error(), "copy the complete output of conclave operator join-token"}
	}
	// Do not reuse the directory's identity: it may come from a machine image that was started once and then cloned.
	member, err := generateIdentity()
	if err != nil {
		return err
	}
	member = member.inSite(n.cfg.Site)
	if n.cfg.Reader {
		member.NodeID = cluster.ReaderPrefix + member.NodeID
	}
	if err := wipe(n.cfg.DataDir); err != nil {
		return fmt.Errorf("clearing the data directory: %w", err)
	}
	csr, err := member.certificateRequest()
	if err != nil {
		return err
	}
	request := &conclavev1.JoinRequest{
		Token: text, NodeId: member.NodeID, CsrPem: csr,
		PeerAddress: n.cfg.Peer.Advertise, ApiAddress: n.cfg.API.Advertise, GossipAddress: gossipAddress(n.cfg.Gossip, n.listeners.gossip.address),
		FeatureLevel: fsm.FeatureLevel,
	}
	answer, err := requestJoin(ctx, addresses, token, request)
	if err != nil {
		return err
	}
	member.Cluster, member.CertificatePEM = answer.ClusterId, answer.CertificatePem
	member.AuthorityPEM, member.AuthorityRevision = answer.CaPem, answer.CaRevision
	member.GossipKey, member.GossipAccepted = answer.GossipKey, answer.GossipAccepted
	for _, other := range answer.Members {
		member.Others = append(member.Others, otherNode{ID: other.Id, Peer: other.PeerAddress, Gossip: other.GossipAddress})
	}
	if err := member.adoptInto(n.creds); err != nil {
		return err
	}
	if err := member.save(n.cfg.DataDir); err != nil {
		return err
	}
	if err := n.dir.publish(n.creds); err != nil {
		return err
	}
	n.logger.Info("joined the cluster", "cluster", member.Cluster, "node", member.NodeID)
	return n.openMember(ctx, member, startJoin)
}

// certificateRequest returns a CSR for the node's key, in PEM.
func (i *identity) certificateRequest() ([]byte, error) {
	key, err := i.key()
	if err != nil {
		return nil, err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return nil, fmt.Errorf("making a certificate request: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr}), nil
}

// check rejects a member's data directory if the configuration has a join token of another cluster. A token of its own cluster,
// left over from the first start, is fine.
func (c JoinConfig) check(dir string, id *identity) error {
	if len(c.Addresses) == 0 {
		return nil
	}
	text, err := c.text()
	if err != nil {
		return nil // a missing token is fine
	}
	token, err := core.ParseJoinToken(text)
	if err != nil {
		return nil
	}
	if wanted := hex.EncodeToString(token.Cluster[:]); wanted != id.Cluster {
		return &DataDirError{dir, fmt.Sprintf("belongs to node %s of cluster %s, and the join token is of cluster %s", id.NodeID, id.Cluster, wanted),
			"to stay in the directory's cluster, start without --join; to join the token's cluster, choose an empty data directory"}
	}
	return nil
}

func (c JoinConfig) text() (string, error) {
	token, err := c.ReadToken(bounded.Config.ReadFile)
	if err == nil && token == "" {
		err = &JoinError{"there is no join token",
			"create one on an unsealed node with conclave operator join-token, and pass it with --join-token or CONCLAVE_JOIN_TOKEN"}
	}
	return token.Reveal(), err
}

// joinTimeout bounds one attempt at one address.
const joinTimeout = 20 * time.Second

// requestJoin tries the addresses in turn until a node admits this one. A token that one node rejects would be rejected by all.
func requestJoin(ctx context.Context, addresses []string, token *core.JoinToken, r *conclavev1.JoinRequest) (*conclavev1.JoinResponse, error) {
	var last error
	var foreign *JoinError // a sealed member may still present a certificate from the previous CA
	for _, address := range addresses {
		answer, err := requestJoinAt(ctx, address, token, r)
		if err == nil {
			return answer, nil
		}
		last = fmt.Errorf("%s: %s", address, gstatus.Convert(err).Message())
		if errors.Is(err, errForeignNode) {
			foreign = &JoinError{last.Error(), "create a token on the cluster that --join names, or name nodes of the token's cluster"}
			continue
		}
		if detail := errorDetail(err); detail != nil && detail.Reason != conclavev1.Reason_REASON_SEALED &&
			detail.Reason != conclavev1.Reason_REASON_NO_LEADER && detail.Reason != conclavev1.Reason_REASON_OVERLOADED {
			return nil, &JoinError{fmt.Sprintf("%s refused: %s", address, gstatus.Convert(err).Message()), detail.Hint}
		}
	}
	if foreign != nil {
		return nil, foreign
	}
	return nil, &JoinError{fmt.Sprintf("no node admitted this one: %v", last), "give the API address of an unsealed node with --join"}
}

func requestJoinAt(ctx context.Context, address string, token *core.JoinToken, r *conclavev1.JoinRequest) (answer *conclavev1.JoinResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	handshakes := pinned(token.Authority)
	var foreign atomic.Bool // the handshake runs on another goroutine, and gRPC keeps only the text of its error
	verify := handshakes.VerifyConnection
	handshakes.VerifyConnection = func(s tls.ConnectionState) error {
		err := verify(s)
		foreign.Store(errors.Is(err, errForeignNode))
		return err
	}
	conn, err := ggrpc.NewClient(address, ggrpc.WithTransportCredentials(grpccreds.NewTLS(handshakes)))
	if err != nil {
		return nil, err
	}
	answer, err = conclavev1.NewOperatorClient(conn).Join(ctx, r)
	if err != nil && foreign.Load() {
		err = errForeignNode
	}
	cerr := conn.Close()
	if err == nil { // not errors.Join: the caller looks for the status in err
		err = cerr
	}
	return answer, err
}

func errorDetail(err error) *conclavev1.ErrorDetail {
	for _, d := range gstatus.Convert(err).Details() {
		if detail, ok := d.(*conclavev1.ErrorDetail); ok {
			return detail
		}
	}
	return nil
}

// errForeignNode means that the responding node is not in the join token's cluster.
var errForeignNode = errors.New("the node does not belong to the cluster of the join token")

// pinned accepts only a server whose certificate was signed by the CA with the given hash. It replaces standard verification,
// which cannot run because only the CA's hash is known.
func pinned(authority [sha256.Size]byte) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: attestation.JoinServerName, InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			roots := x509.NewCertPool()
			found := false
			for _, c := range s.PeerCertificates[1:] {
				if h := sha256.Sum256(c.Raw); bytes.Equal(h[:], authority[:]) {
					roots.AddCert(c)
					found = true
				}
			}
			if !found {
				return errForeignNode
			}
			options := x509.VerifyOptions{Roots: roots, CurrentTime: localTime(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
			_, err := s.PeerCertificates[0].Verify(options)
			return err
		},
	}
}
