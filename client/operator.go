package client

import (
	"context"
	"errors"
	"math"
	"strings"
	"time"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"

	"github.com/conclave-secrets/conclave/internal/consensus/quorum"
)

// Operator are the calls that manage the cluster. Join tokens and CA rotation have idempotency keys, like other writes. The other
// calls have none, so an unknown outcome is returned instead of resolved.
//
// Init, Unseal, Seal and Leave act on whichever node responds, so give their client a single address.
type Operator struct{ c *Client }

// An InitRequest sets the number of key shares and the threshold.
type InitRequest struct {
	Shares, Threshold int
	// AgeRecipients: none, or one for each share, to whom it is encrypted.
	AgeRecipients   []string
	Holders         []string // none, or the name of each share's holder
	SecurityProfile string   // "standard", which is the default, or "strict"
}

// An InitResult holds the only copy of the shares and the root token.
type InitResult struct {
	ClusterID string
	Shares    []Share // armored age files when recipients were given
	Threshold int
	RootToken Token
	CAPEM     []byte
	// SecurityProfile is empty if the node runs a release that ignores it and Holders.
	SecurityProfile string
}

// A Share is one share of the root key. It prints as redacted, like a Token.
type Share struct{ Token }

// NewShare wraps the text of a share.
func NewShare(text string) Share { return Share{NewToken(text)} }

// Init initialises a node as the first of a new cluster. The node is sealed
// afterwards.
func (o Operator) Init(ctx context.Context, r InitRequest) (InitResult, error) {
	request := &conclavev1.InitRequest{Shares: uint32(max(0, r.Shares)), Threshold: uint32(max(0, r.Threshold)), AgeRecipients: r.AgeRecipients,
		Holders: r.Holders, SecurityProfile: r.SecurityProfile}
	got, err := invoke(ctx, o.c, call{activity: "initialising the cluster", effect: bareWrite, open: true}, request,
		unary(conclavev1.NewOperatorClient, conclavev1.OperatorClient.Init))
	if err != nil {
		return InitResult{}, err
	}
	out := InitResult{
		ClusterID: got.GetClusterId(), Threshold: int(got.GetThreshold()),
		RootToken: NewToken(got.GetRootToken()), CAPEM: got.GetCaPem(), SecurityProfile: got.GetSecurityProfile(),
	}
	for _, text := range got.GetShares() {
		out.Shares = append(out.Shares, NewShare(text))
	}
	return out, nil
}

// A Ceremony is the unseal progress of one node.
type Ceremony struct {
	Sealed       bool
	Threshold    int
	ShareIndexes []uint32 // submitted so far
	NodeID       string

	// These describe the share of the request. Releases before 0.6.0 leave them empty.
	ShareIndex uint32   // 0 unless it is valid
	NotNeeded  bool     // the node was unsealed already
	Problem    string   // why a share that was not needed is wrong
	Others     []Member // for a valid share: the other nodes of this one's site
}

// CheckShare verifies a key share, and does not count it towards unsealing. It fails with ErrShare for a wrong one.
func (o Operator) CheckShare(ctx context.Context, share Share) (Ceremony, error) {
	c, err := o.unseal(ctx, "checking a key share", &conclavev1.UnsealRequest{CheckShare: share.Reveal()})
	if err == nil && c.ShareIndex == 0 {
		err = errors.New("the key share was not checked: it is empty, or the node runs a release before 0.6.0")
	}
	return c, err
}

// Unseal submits one key share to the node.
func (o Operator) Unseal(ctx context.Context, share Share) (Ceremony, error) {
	return o.unseal(ctx, "submitting a key share", &conclavev1.UnsealRequest{Share: share.Reveal()})
}

// UnsealProgress returns the node's unseal progress.
func (o Operator) UnsealProgress(ctx context.Context) (Ceremony, error) {
	return o.unseal(ctx, "reading the unseal progress", &conclavev1.UnsealRequest{})
}

// ResetUnseal makes the node discard the shares submitted so far. It fails with ErrDenied from an address that has submitted
// none, except on the node's own machine: use RestartUnseal then.
func (o Operator) ResetUnseal(ctx context.Context) (Ceremony, error) {
	return o.RestartUnseal(ctx, Share{})
}

// RestartUnseal makes the node discard the shares submitted so far, and submits the first share of a new attempt. A key holder
// can do that from any address.
func (o Operator) RestartUnseal(ctx context.Context, share Share) (Ceremony, error) {
	return o.unseal(ctx, "resetting the unseal progress", &conclavev1.UnsealRequest{Reset_: true, Share: share.Reveal()})
}

func (o Operator) unseal(ctx context.Context, activity string, request *conclavev1.UnsealRequest) (Ceremony, error) {
	got, err := invoke(ctx, o.c, call{activity: activity, effect: bareWrite, open: true}, request,
		unary(conclavev1.NewOperatorClient, conclavev1.OperatorClient.Unseal))
	if err != nil {
		return Ceremony{}, err
	}
	return Ceremony{
		Sealed: got.GetSealed(), Threshold: int(got.GetThreshold()), ShareIndexes: got.GetShareIndexes(), NodeID: got.GetNodeId(),
		ShareIndex: got.GetShareIndex(), NotNeeded: got.GetShareNotNeeded(), Problem: got.GetShareProblem(),
		Others: MembersFromProto(&conclavev1.MembersResponse{Members: got.GetOthers()}),
	}, nil
}

// Seal seals the node, which discards its keys.
func (o Operator) Seal(ctx context.Context) error {
	_, err := invoke(ctx, o.c, call{activity: "sealing the node", effect: bareWrite}, &conclavev1.SealRequest{},
		unary(conclavev1.NewOperatorClient, conclavev1.OperatorClient.Seal))
	return err
}

// A JoinToken lets nodes join.
type JoinToken struct {
	Token     Token
	ExpiresAt time.Time
}

// CreateJoinToken creates a token for one new node. Zero ttl: the server's default of an hour.
func (o Operator) CreateJoinToken(ctx context.Context, ttl time.Duration) (JoinToken, error) {
	return o.CreateJoinTokenFor(ctx, 1, ttl)
}

// CreateJoinTokenFor creates a token with which the given number of nodes can join. Zero ttl: the server's default of an hour.
func (o Operator) CreateJoinTokenFor(ctx context.Context, nodes int, ttl time.Duration) (JoinToken, error) {
	k, write, err := o.c.write("creating a join token", WriteOptions{})
	if err != nil {
		return JoinToken{}, err
	}
	request := &conclavev1.CreateJoinTokenRequest{Ttl: optionalDuration(ttl), Write: write, Uses: uint32(min(max(nodes, 1), math.MaxInt32))}
	got, err := invoke(ctx, o.c, k, request,
		unary(conclavev1.NewOperatorClient, conclavev1.OperatorClient.CreateJoinToken))
	if err != nil {
		return JoinToken{}, err
	}
	if nodes > 1 && got.GetUses() == 0 {
		return JoinToken{},
			errors.New("creating a join token: the node runs an earlier release, whose tokens admit one node: upgrade it, or create one token per node")
	}
	return JoinToken{NewToken(got.GetToken()), timeFromProto(got.GetExpiresAt())}, nil
}

// A Member is one node as the cluster sees it.
type Member struct {
	ID            string
	PeerAddress   string
	APIAddress    string
	GossipAddress string
	Voter         bool
	Leader        bool
	Alive         bool
	Sealed        bool
	AppliedIndex  uint64
	Lag           uint64 // entries behind the leader
	Version       string
	Name          string        // its configured name; may be empty
	FeatureLevel  uint64        // the highest that it supports; 0: it did not respond
	ClockOffset   time.Duration // by how much its wall clock is ahead of the members' median
	// SnapshotArrived and SnapshotSize are the received and total bytes of a snapshot that it is installing, during which it applies
	// no entries. Both are 0 otherwise.
	SnapshotArrived, SnapshotSize uint64
	AuthorityBehind               bool // the CA rotation is waiting for it; see Operator.BeginAuthority

	Zone   string // its failure domain; empty: not set, or it did not respond
	Reader bool   // a read replica, which never votes

	Site    string
	Standby bool // its site is not the active one

	HTTPURL string // its URL for browsers and Vault clients; empty: none, or unknown

	CannotReach string // the space-separated ids of the members that do not respond to its calls
	// CutOff marks a voter that is alive, but outside the largest group of voters that can all call each other. It adds nothing to the
	// failure tolerance.
	CutOff bool

	// Obstacle says why it cannot help to commit although it is alive: "disk_full", "disk_stalled" or "recovering". Later releases may
	// add more.
	Obstacle string
	SyncTime time.Duration // the median time of its latest appends to the Raft log; 0: unknown
}

// CanCommit reports whether m is a voter that counts towards the quorum and the failure tolerance.
func (m Member) CanCommit() bool {
	return m.Voter && quorum.Node{Responds: m.Alive, CutOff: m.CutOff, Obstacle: m.Obstacle}.CanCommit()
}

// Members returns the nodes of the cluster, and the index of the response.
func (o Operator) Members(ctx context.Context) ([]Member, uint64, error) {
	got, err := invoke(ctx, o.c, call{activity: "listing members", effect: reads}, &conclavev1.MembersRequest{},
		unary(conclavev1.NewOperatorClient, conclavev1.OperatorClient.Members))
	if err != nil {
		return nil, 0, err
	}
	return MembersFromProto(got), got.GetIndex(), nil
}

// MembersFromProto converts a member list that was received without a Client.
func MembersFromProto(list *conclavev1.MembersResponse) (out []Member) {
	for _, m := range list.GetMembers() {
		out = append(out, Member{
			ID: m.GetId(), PeerAddress: m.GetPeerAddress(), APIAddress: m.GetApiAddress(), GossipAddress: m.GetGossipAddress(),
			Voter: m.GetVoter(), Leader: m.GetLeader(), Alive: m.GetAlive(), Sealed: m.GetSealed(),
			AppliedIndex: m.GetAppliedIndex(), Lag: m.GetLag(), Version: m.GetVersion(),
			Name: m.GetName(), FeatureLevel: m.GetFeatureLevel(), ClockOffset: time.Duration(m.GetClockOffsetMs()) * time.Millisecond,
			SnapshotArrived: m.GetSnapshotArrived(), SnapshotSize: m.GetSnapshotSize(),
			AuthorityBehind: m.GetAuthorityBehind(), Zone: m.GetZone(), Reader: m.GetReader(), HTTPURL: m.GetHttpUrl(),
			CannotReach: strings.Join(m.GetCannotReach(), " "), CutOff: m.GetCutOff(),
			Site: m.GetSite(), Standby: m.GetStandby(),
			Obstacle: m.GetObstacle(), SyncTime: time.Duration(m.GetSyncTimeUs()) * time.Microsecond,
		})
	}
	return out
}

// RemoveMember removes a node from the cluster. It fails (ErrConflict, ReasonUnsafe) if the remaining nodes would have no quorum.
func (o Operator) RemoveMember(ctx context.Context, id string) error {
	_, err := invoke(ctx, o.c, call{activity: activity("removing member", id), effect: bareWrite}, &conclavev1.RemoveMemberRequest{Id: id},
		unary(conclavev1.NewOperatorClient, conclavev1.OperatorClient.RemoveMember))
	return err
}

// Leave makes the node leave the cluster gracefully and exit, and returns its ID. It fails (ErrConflict, ReasonUnsafe) while too
// few unsealed voters would remain and no spare can replace it.
func (o Operator) Leave(ctx context.Context) (string, error) {
	got, err := invoke(ctx, o.c, call{activity: "leaving the cluster", effect: bareWrite}, &conclavev1.LeaveRequest{},
		unary(conclavev1.NewOperatorClient, conclavev1.OperatorClient.Leave))
	return got.GetId(), err
}

// TransferLeadership makes another voter the leader: the named one, or the
// best candidate when id is empty. It returns the id of the new leader.
func (o Operator) TransferLeadership(ctx context.Context, id string) (string, error) {
	got, err := invoke(ctx, o.c, call{activity: "transferring leadership", effect: bareWrite}, &conclavev1.TransferLeadershipRequest{Id: id},
		unary(conclavev1.NewOperatorClient, conclavev1.OperatorClient.TransferLeadership))
	return got.GetLeaderId(), err
}
