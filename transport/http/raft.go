package http

import (
	"crypto/rand"
	"errors"
	"net/http"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/consensus/quorum"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// respondWith writes data about the cluster in the standard envelope.
func (h *handler) respondWith(w http.ResponseWriter, data any, shape func(*envelope) any) {
	id, err := auth.NewUUID(rand.Reader)
	if err != nil {
		h.reject(w, err)
		return
	}
	write(w, http.StatusOK, shape(&envelope{RequestID: id, Data: data}))
}

// plain returns the envelope unchanged.
func plain(e *envelope) any { return e }

type raftServer struct {
	ID       string `json:"node_id"`
	Address  string `json:"address"`
	Leader   bool   `json:"leader"`
	Voter    bool   `json:"voter"`
	Protocol string `json:"protocol_version"`
}

// raftProtocol is hashicorp/raft's protocol version.
const raftProtocol = "3"

// raftConfiguration lists the members.
func (h *handler) raftConfiguration(w http.ResponseWriter, r *http.Request) {
	m, err := h.node.Members(r.Context(), caller(r))
	if err != nil {
		h.reject(w, err)
		return
	}
	servers := []raftServer{}
	for _, n := range m.Members {
		servers = append(servers, raftServer{n.Id, n.PeerAddress, n.Leader, n.Voter, raftProtocol})
	}
	h.respondWith(w, map[string]any{"config": map[string]any{"index": m.Index, "servers": servers}}, plain)
}

type removeRequest struct {
	ID string `json:"server_id"`
}

// removePeer removes a member from the cluster. An unknown member is not a 404, because that has no message and clients treat it
// as an empty response.
func (h *handler) removePeer(w http.ResponseWriter, r *http.Request) {
	var in removeRequest
	err := decode(r, &in)
	if err == nil {
		err = h.node.RemoveMember(r.Context(), caller(r), in.ID)
	}
	var e *core.Error
	if errors.As(err, &e) && e.Reason == conclavev1.Reason_REASON_NOT_FOUND {
		err = bad("no member has this server_id")
	}
	if err != nil {
		h.reject(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// autopilotState is the members' health. It has those fields of Vault's response that this node can fill in.
type autopilotState struct {
	Healthy   bool                       `json:"healthy"`
	Tolerance int                        `json:"failure_tolerance"` // how many more voters can fail
	Leader    string                     `json:"leader"`
	Voters    []string                   `json:"voters"`
	NonVoters []string                   `json:"non_voters"`
	Servers   map[string]autopilotServer `json:"servers"`
}

type autopilotServer struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	Address   string `json:"address"`
	Node      string `json:"node_status"` // alive, failed
	LastIndex uint64 `json:"last_index"`
	Healthy   bool   `json:"healthy"`
	Status    string `json:"status"` // leader, voter, non-voter
	Version   string `json:"version"`
	// StandbySite is not Vault's, and appears only for a standby.
	StandbySite string `json:"standby_site,omitempty"`
}

func (h *handler) autopilot(w http.ResponseWriter, r *http.Request) {
	m, err := h.node.Members(r.Context(), caller(r))
	if err != nil {
		h.reject(w, err)
		return
	}
	h.respondWith(w, stateOf(m.Members), plain)
}

func stateOf(members []*conclavev1.Member) *autopilotState {
	out := &autopilotState{Healthy: true, Voters: []string{}, NonVoters: []string{}, Servers: map[string]autopilotServer{}}
	live := 0
	for _, n := range members {
		healthy := quorum.Node{Responds: n.Alive, CutOff: n.CutOff, Obstacle: n.Obstacle}.CanCommit()
		s := autopilotServer{ID: n.Id, Name: n.Name, Address: n.PeerAddress, Node: "failed", LastIndex: n.AppliedIndex, Healthy: healthy,
			Status: "non-voter", Version: n.Version}
		if n.Alive {
			s.Node = "alive"
		}
		if n.Standby {
			s.StandbySite = n.Site
		}
		if n.Voter {
			s.Status, out.Voters = "voter", append(out.Voters, n.Id)
			if healthy {
				live++
			}
		} else {
			out.NonVoters = append(out.NonVoters, n.Id)
		}
		if n.Leader {
			s.Status, out.Leader = "leader", n.Id
		}
		out.Healthy = out.Healthy && (healthy || n.Standby && !n.Voter) // the active site does not depend on a standby
		out.Servers[n.Id] = s
	}
	out.Tolerance = max(0, quorum.Tolerance(len(out.Voters), live))
	return out
}
