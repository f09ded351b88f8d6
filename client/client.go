package client

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A Client talks to a cluster. It is safe for concurrent use. Its methods return *Error for every failure in the cluster or on
// the way to it.
type Client struct {
	// The calls, by service.
	Secrets      Secrets
	Leases       Leases
	Databases    Databases
	Findings     Findings
	Paths        Paths
	Operator     Operator
	Snapshots    Snapshots
	Auth         Tokens
	Transit      Transit
	PKI          PKI
	SSH          SSH
	Environments Environments

	config  Config
	pool    *pool
	session *session
	tokens  *tokenManager // manages the tokens of Config.Login; nil without a login
}

// New checks the configuration and returns a client. It connects to nothing:
// connections are made when a call needs them. The caller must Close it.
func New(cfg Config) (*Client, error) {
	cfg = cfg.withDefaults()
	addresses, err := cfg.addresses()
	if err != nil {
		return nil, err
	}
	if err := cfg.Token.check(); err != nil {
		return nil, err
	}
	if err := checkReason(cfg.Reason); err != nil {
		return nil, err
	}
	tlsConfig, err := cfg.tlsConfig()
	if err != nil {
		return nil, err
	}
	p := &pool{tasks: newTasks()}
	for _, a := range addresses {
		p.nodes = append(p.nodes, newNode(a, cfg, tlsConfig))
	}
	login := cfg.Login
	cfg.Login = (Login{})
	if login.isZero() {
		if cfg.fixed != nil { // several clients may be made from one Config
			cfg.fixed = &fixedToken{token: cfg.fixed.token}
		}
		return assemble(cfg, p, &session{}, nil), nil
	}
	cfg.Token, cfg.fixed = Token{}, nil
	return assemble(cfg, p, &session{}, newTokenManager(login, assemble(cfg, p, &session{}, nil))), nil
}

func assemble(cfg Config, p *pool, s *session, h *tokenManager) *Client {
	c := &Client{config: cfg, pool: p, session: s, tokens: h}
	c.Secrets, c.Leases, c.Databases, c.Findings, c.Paths, c.Operator, c.Snapshots = Secrets{c: c}, Leases{c}, Databases{c},
		Findings{c: c}, Paths{c}, Operator{c}, Snapshots{c}
	c.Auth, c.Transit, c.PKI, c.SSH, c.Environments = Tokens{c}, Transit{c: c}, PKI{c: c}, SSH{c: c}, Environments{c}
	return c
}

// Close closes all connections, including those of the client's sessions, and stops its background tasks. Calls in progress fail.
func (c *Client) Close() error { return c.pool.close() }

// A session remembers the highest index that its client has seen.
type session struct {
	causal bool
	index  atomic.Uint64
}

func (s *session) saw(index uint64) {
	for {
		old := s.index.Load()
		if index <= old || s.index.CompareAndSwap(old, index) {
			return
		}
	}
}

// Session returns a client with session consistency, over the same connections. Unless they request another level, its reads
// reflect at least everything that the session has read or written, on any node: read-your-writes and monotonic reads, at the
// cost of a local read. Sessions are independent of each other.
func (c *Client) Session() *Client {
	return assemble(c.config, c.pool, &session{causal: true}, c.tokens)
}

// LastIndex returns the highest index in any response so far. Another client can pass it to AtLeast to see at least the same
// state.
func (c *Client) LastIndex() uint64 { return c.session.index.Load() }

// Status returns the status of the first node that responds. It needs no token and works while the node is sealed.
func (c *Client) Status(ctx context.Context) (NodeStatus, error) {
	got, err := invoke(ctx, c, call{activity: "reading the status", effect: reads, open: true}, &conclavev1.GetStatusRequest{},
		unary(conclavev1.NewStatusClient, conclavev1.StatusClient.Get))
	if err != nil {
		return NodeStatus{}, err
	}
	return NodeStatusFromProto(got), nil
}

// A NodeStatus is a node's own report of its state.
type NodeStatus struct {
	Initialized bool
	Sealed      bool
	// Shares is the number of key shares, and Threshold of them unseal a node.
	Shares, Threshold int
	// ShareIndexes lists the shares submitted so far to unseal this node.
	ShareIndexes []uint32
	// ShareGeneration counts how often key shares were created.
	ShareGeneration uint32
	ClusterID       string
	NodeID          string
	// LeaderID and LeaderAPIAddress are empty when there is no leader.
	LeaderID         string
	LeaderAPIAddress string
	// LeaderHTTPURL is the leader's URL for browsers and Vault clients; empty: none.
	LeaderHTTPURL string
	// Role is leader, follower, candidate, non-voter or uninitialized.
	Role         string
	Term         uint64
	CommitIndex  uint64
	AppliedIndex uint64
	Version      string
	// StateHash is hex.
	StateHash string
	// NodeName is the node's configured name; it may be empty.
	NodeName string
	// FeatureLevel is the highest feature level that all members support.
	FeatureLevel uint64
	// Hindrance is the reason why the node is not ready although it is unsealed: one of the Hindrance constants, or empty. With
	// HindranceRemoved it has sealed itself.
	Hindrance string
	// DiskNearlyFull means that the node rejects writes that add data, until space is freed.
	DiskNearlyFull bool
	// CopiedAt is when the cluster was restored as a copy that is not yet adopted; see Snapshots.Adopt. Zero: it is not a copy.
	CopiedAt time.Time
	// DataKey is the number of the key that encrypts new values, in use since DataKeySince; 0: the node is sealed.
	DataKey      uint32
	DataKeySince time.Time
	// AuthorityChange is the phase of a CA rotation: AuthorityBegun or AuthorityFinishing; empty: none is in progress.
	AuthorityChange string
	// Backups describes the scheduled snapshots; nil: there is no schedule.
	Backups *ScheduledBackups
	// HTTPURL is this node's URL for browsers and Vault clients; empty: none.
	HTTPURL string
	// PKIURL is where clients get CA certificates, CRLs and OCSP over plain HTTP; empty: this node has no such listener.
	PKIURL string
	// PublicURL is where users reach the cluster, whichever node is down; empty: none, or the node is sealed and cannot read it.
	PublicURL string
	// Members has the addresses of all members but the read replicas; empty: the node's release does not report them.
	Members []MemberAddress
	// AwaitsRestoreShares means that the node is not initialised, and collects the key shares for Snapshots.RestoreAndWait.
	AwaitsRestoreShares bool
	// MaxValueBytes and MaxPathBytes are the node's limits for a secret; zero: its release does not report them.
	MaxValueBytes, MaxPathBytes uint64
	// FailingUnsealProviders are the auto-unseal providers of a sealed node whose last call failed.
	FailingUnsealProviders []string
	// LocalTime is the node's own wall clock; zero: its release does not report it.
	LocalTime time.Time
	// Site is the node's site. Sites lists all of them, and is empty if there is only one.
	Site  string
	Sites []Site
	// Epoch counts the forced promotions that the node knows of, and Promotion is the last one, or nil.
	Epoch     uint64
	Promotion *Promotion
}

// A MemberAddress says where clients reach a member. Both addresses are empty while the member is down.
type MemberAddress struct {
	ID         string
	APIAddress string
	HTTPURL    string // also empty if it serves no HTTP
}

// ScheduledBackups describes the cluster's scheduled snapshots.
type ScheduledBackups struct {
	// VerifiedAt is when the newest snapshot was verified, or zero if none has been.
	VerifiedAt time.Time
}

// The reasons why an unsealed node is not ready. Later releases may add more.
const (
	HindranceNoLeader = "no_leader"
	HindranceRemoved  = "removed" // it is no longer a member of the cluster
	HindranceAudit    = "audit"   // its audit log cannot be written

	HindranceDiskFull    = "disk_full"    // it rejects writes that another member accepts, or cannot replicate, for lack of disk space
	HindranceDiskStalled = "disk_stalled" // a write of its Raft log has not returned for two seconds
	HindranceBehind      = "behind"       // it does not apply committed entries in time
	HindranceCertificate = "certificate"  // its certificate is expired or not yet valid
	HindranceFenced      = "fenced"       // a promotion was forced, and it stays sealed until it has the promoted member's state
)

// hindranceFromProto converts HINDRANCE_NO_LEADER to "no_leader".
func hindranceFromProto(h conclavev1.Hindrance) string {
	if h == conclavev1.Hindrance_HINDRANCE_UNSPECIFIED {
		return ""
	}
	return strings.ToLower(strings.TrimPrefix(h.String(), "HINDRANCE_"))
}

// NodeStatusFromProto converts a status that was received without a Client.
func NodeStatusFromProto(s *conclavev1.GetStatusResponse) NodeStatus {
	var backups *ScheduledBackups
	if s.GetBackups() != nil {
		backups = &ScheduledBackups{VerifiedAt: timeFromProto(s.GetBackups().GetVerifiedAt())}
	}
	var members []MemberAddress
	for _, m := range s.GetMembers() {
		members = append(members, MemberAddress{ID: m.GetId(), APIAddress: m.GetApiAddress(), HTTPURL: m.GetHttpUrl()})
	}
	return NodeStatus{
		Initialized:      s.GetInitialized(),
		Sealed:           s.GetSealed(),
		Shares:           int(s.GetShares()),
		Threshold:        int(s.GetThreshold()),
		ShareIndexes:     s.GetShareIndexes(),
		ShareGeneration:  s.GetShareGeneration(),
		ClusterID:        s.GetClusterId(),
		NodeID:           s.GetNodeId(),
		LeaderID:         s.GetLeaderId(),
		LeaderAPIAddress: s.GetLeaderApiAddress(),
		LeaderHTTPURL:    s.GetLeaderHttpUrl(),
		Role:             s.GetRole(),
		Term:             s.GetTerm(),
		CommitIndex:      s.GetCommitIndex(),
		AppliedIndex:     s.GetAppliedIndex(),
		Version:          s.GetVersion(),
		StateHash:        s.GetStateHash(),
		NodeName:         s.GetNodeName(),
		FeatureLevel:     s.GetFeatureLevel(),
		Hindrance:        hindranceFromProto(s.GetHindrance()),
		DiskNearlyFull:   s.GetDiskNearlyFull(),
		CopiedAt:         timeFromProto(s.GetCopiedAt()),
		DataKey:          s.GetDataKey(),
		DataKeySince:     timeFromProto(s.GetDataKeySince()),
		Backups:          backups,
		AuthorityChange:  authorityChangeFromProto(s.GetAuthorityChange()),
		HTTPURL:          s.GetHttpUrl(),
		PKIURL:           s.GetPkiUrl(),
		PublicURL:        s.GetPublicUrl(),
		MaxValueBytes:    s.GetMaxValueBytes(),
		MaxPathBytes:     s.GetMaxPathBytes(),
		Members:          members,
		LocalTime:        timeFromProto(s.GetLocalTime()),

		Site: s.GetSite(), Sites: sitesFromProto(s.GetSites()), Epoch: s.GetEpoch(), Promotion: promotionFromProto(s.GetPromotion()),

		FailingUnsealProviders: s.GetFailingUnsealProviders(),
		AwaitsRestoreShares:    s.GetAwaitsRestoreShares(),
	}
}
