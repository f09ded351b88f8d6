package http

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/internal/format/fieldlimit"
	"github.com/conclave-secrets/conclave/internal/runtime/version"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal/shamir"
)

// ofNode returns the endpoints that concern this node, by path and method. PUT and POST are equivalent. Their responses have no
// envelope, except for hostInfo and those about all members.
func (h *handler) ofNode() map[string]map[string]http.HandlerFunc {
	const get, put = http.MethodGet, http.MethodPut
	return map[string]map[string]http.HandlerFunc{
		"sys/health":      {get: h.health, http.MethodHead: h.health},
		"sys/live":        {get: h.live, http.MethodHead: h.live},
		"sys/seal-status": {get: h.sealStatus},
		"sys/leader":      {get: h.leader},
		"sys/ha-status":   {get: h.haStatus},
		"sys/host-info":   {get: h.hostInfo},
		"sys/metrics":     {get: h.metrics},
		"sys/init":        {get: h.initialized, put: h.initialize},
		"sys/unseal":      {put: h.unseal},
		"sys/seal":        {put: h.counted(h.seal)},
		"sys/step-down":   {put: h.counted(h.stepDown)},

		"sys/storage/raft/snapshot":                {get: h.saveSnapshot, put: h.restoreSnapshot},
		"sys/storage/raft/snapshot-dry-run":        {put: h.previewRestore},
		"sys/storage/raft/snapshot-force":          {put: h.restoreSnapshot},
		"sys/storage/raft/configuration":           {get: h.raftConfiguration},
		"sys/storage/raft/remove-peer":             {put: h.removePeer},
		"sys/storage/raft/autopilot/state":         {get: h.autopilot},
		"sys/storage/raft/autopilot/configuration": {get: h.ofSettings(func(s *Settings) any { return s.Autopilot }), put: h.autopilotConfigured},

		"sys/config/state/sanitized": {get: h.ofSettings(func(s *Settings) any { return s })},
		"sys/loggers":                {get: h.ofSettings(func(s *Settings) any { return map[string]string{"conclave": s.LogLevel} })},
		"sys/in-flight-req":          {get: h.inFlight},
	}
}

// serveNode serves one of the node's own endpoints.
func (h *handler) serveNode(w http.ResponseWriter, r *http.Request, methods map[string]http.HandlerFunc) {
	method := r.Method
	if method == http.MethodPost {
		method = http.MethodPut
	}
	serve := methods[method]
	switch {
	case serve == nil:
		h.reject(w, errMethod)
	case checkNamespace(r.Header.Get("X-Vault-Namespace")) != nil:
		h.reject(w, bad("operation unavailable in namespaces"))
	default:
		if err := checkCaller(caller(r)); err != nil {
			h.reject(w, err)
			return
		}
		serve(w, r)
	}
}

// decode reads a small JSON body into v.
func decode(r *http.Request, v any) error {
	raw, _, err := readBody(r)
	if err != nil || len(raw) == 0 {
		return err
	}
	if !fieldlimit.List.Allows(raw) {
		return bad("the body is larger than this route's limit of %v: send only the fields that it needs", fieldlimit.List)
	}
	if err := json.Unmarshal(raw, v); err != nil {
		return bad("failed to decode JSON input: a field has the wrong type")
	}
	return nil
}

type healthResponse struct {
	Initialized        bool   `json:"initialized"`
	Sealed             bool   `json:"sealed"`
	Standby            bool   `json:"standby"`
	PerformanceStandby bool   `json:"performance_standby"`
	ReplicationMode    string `json:"replication_performance_mode"`
	ReplicationDRMode  string `json:"replication_dr_mode"`
	ServerTimeUTC      int64  `json:"server_time_utc"`
	Version            string `json:"version"`
	Enterprise         bool   `json:"enterprise"`
	ClusterName        string `json:"cluster_name,omitempty"`
	ClusterID          string `json:"cluster_id,omitempty"`
	// The names are Vault's, except for the last three. These fields appear only when something is wrong.
	ConnectionHealthy *bool  `json:"ha_connection_healthy,omitempty"`
	Removed           bool   `json:"removed_from_cluster,omitempty"`
	AuditFailing      bool   `json:"audit_failing,omitempty"`
	DiskNearlyFull    bool   `json:"disk_nearly_full,omitempty"`
	Hindrance         string `json:"hindrance,omitempty"` // as in conclave status
}

// Status codes that newer Vault releases use for nodes that are unsealed but cannot serve.
const (
	statusNoLeader = 474
	statusRemoved  = 530
)

// live is the liveness check, and succeeds as long as the process responds: a restart would fix nothing, and would seal the node.
// sys/health reports readiness.
func (h *handler) live(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodHead {
		w.WriteHeader(http.StatusOK)
		return
	}
	write(w, http.StatusOK, map[string]bool{"live": true})
}

// health tells a load balancer, by its status code, whether this node can serve. Each code can be overridden by a parameter. An
// override for sealed nodes also applies to nodes that are not ready, unless they have their own: operators use it as a liveness
// check, and a node that is restarted for lack of a leader comes back sealed.
func (h *handler) health(w http.ResponseWriter, r *http.Request) {
	s, err := h.node.Status(r.Context())
	if err != nil {
		h.reject(w, err)
		return
	}
	query := r.URL.Query()
	code := func(name string, otherwise int) int {
		if n, err := strconv.Atoi(query.Get(name)); err == nil && n >= 100 && n <= 599 {
			return n
		}
		return otherwise
	}
	truth := func(name string) bool {
		_, there := query[name]
		v := query.Get(name)
		on, err := strconv.ParseBool(v)
		return there && (v == "" || err == nil && on)
	}
	active := code("activecode", http.StatusOK)
	standby := code("standbycode", http.StatusTooManyRequests)
	if truth("standbyok") || truth("perfstandbyok") {
		standby = active
	}
	leads := s.Role == "leader"
	status := standby
	switch {
	case !s.Initialized:
		status = code("uninitcode", http.StatusNotImplemented)
	case s.Hindrance == conclavev1.Hindrance_HINDRANCE_REMOVED:
		status = code("removedcode", code("sealedcode", statusRemoved))
	case s.Sealed && isStandby(s):
		status = code("drsecondarycode", code("sealedcode", http.StatusServiceUnavailable))
	case s.Sealed:
		status = code("sealedcode", http.StatusServiceUnavailable)
	case s.Hindrance == conclavev1.Hindrance_HINDRANCE_NO_LEADER:
		status = code("haunhealthycode", code("sealedcode", statusNoLeader))
	case s.Hindrance != conclavev1.Hindrance_HINDRANCE_UNSPECIFIED:
		status = code("sealedcode", http.StatusServiceUnavailable)
	case s.DiskNearlyFull && code("readonlycode", 0) != 0:
		status = code("readonlycode", 0)
	case leads:
		status = active
	}
	out := healthResponse{Initialized: s.Initialized, Sealed: s.Sealed, Standby: s.Initialized && !s.Sealed && !leads,
		ReplicationMode: "disabled", ReplicationDRMode: "disabled", ServerTimeUTC: time.Now().Unix(), Version: h.version,
		Removed: s.Hindrance == conclavev1.Hindrance_HINDRANCE_REMOVED, AuditFailing: s.Hindrance == conclavev1.Hindrance_HINDRANCE_AUDIT,
		DiskNearlyFull: s.DiskNearlyFull}
	if s.Hindrance != conclavev1.Hindrance_HINDRANCE_UNSPECIFIED {
		out.Hindrance = strings.ToLower(strings.TrimPrefix(s.Hindrance.String(), "HINDRANCE_"))
	}
	if out.Removed || s.Hindrance == conclavev1.Hindrance_HINDRANCE_NO_LEADER {
		out.ConnectionHealthy = new(bool)
	}
	if !s.Sealed {
		out.ClusterName, out.ClusterID = clusterName(s), s.ClusterId
	}
	if r.Method == http.MethodHead {
		w.WriteHeader(status)
		return
	}
	write(w, status, out)
}

// isStandby reports whether the node is a non-voter outside the active site.
func isStandby(s *conclavev1.GetStatusResponse) bool {
	return s.Role == "non-voter" && slices.ContainsFunc(s.Sites, func(site *conclavev1.Site) bool { return site.Active && site.Name != s.Site })
}

func clusterName(s *conclavev1.GetStatusResponse) string {
	if len(s.ClusterId) < 8 {
		return ""
	}
	return "conclave-cluster-" + s.ClusterId[:8]
}

type sealStatusResponse struct {
	Type         string `json:"type"`
	Initialized  bool   `json:"initialized"`
	Sealed       bool   `json:"sealed"`
	T            uint32 `json:"t"`
	N            uint32 `json:"n"`
	Progress     int    `json:"progress"`
	Nonce        string `json:"nonce"`
	Version      string `json:"version"`
	BuildDate    string `json:"build_date"`
	CommitDate   string `json:"commit_date"`
	Migration    bool   `json:"migration"`
	ClusterName  string `json:"cluster_name,omitempty"`
	ClusterID    string `json:"cluster_id,omitempty"`
	RecoverySeal bool   `json:"recovery_seal"`
	StorageType  string `json:"storage_type"`
}

func (h *handler) sealStatus(w http.ResponseWriter, r *http.Request) {
	s, err := h.node.Status(r.Context())
	if err != nil {
		h.reject(w, err)
		return
	}
	h.writeSealStatus(w, s)
}

func (h *handler) writeSealStatus(w http.ResponseWriter, s *conclavev1.GetStatusResponse) {
	out := sealStatusResponse{Type: "shamir", Initialized: s.Initialized, Sealed: s.Sealed || !s.Initialized, T: s.Threshold, N: s.Shares,
		Version: h.version, BuildDate: version.Date().Format(time.RFC3339), StorageType: "raft"}
	if out.Sealed {
		out.Progress = len(s.ShareIndexes)
	} else {
		out.ClusterName, out.ClusterID = clusterName(s), s.ClusterId
	}
	write(w, http.StatusOK, out)
}

type leaderResponse struct {
	HAEnabled            bool   `json:"ha_enabled"`
	IsSelf               bool   `json:"is_self"`
	ActiveTime           string `json:"active_time"`
	LeaderAddress        string `json:"leader_address"`
	LeaderClusterAddress string `json:"leader_cluster_address"`
	PerformanceStandby   bool   `json:"performance_standby"`
	LastRemoteWAL        uint64 `json:"performance_standby_last_remote_wal"`
	CommittedIndex       uint64 `json:"raft_committed_index"`
	AppliedIndex         uint64 `json:"raft_applied_index"`
}

func (h *handler) leader(w http.ResponseWriter, r *http.Request) {
	s, err := h.node.Status(r.Context())
	if err != nil {
		h.reject(w, err)
		return
	}
	out := leaderResponse{HAEnabled: true, IsSelf: s.Role == "leader", ActiveTime: time.Time{}.Format(time.RFC3339),
		LeaderAddress: s.LeaderHttpUrl, CommittedIndex: s.CommitIndex, AppliedIndex: s.AppliedIndex}
	if s.LeaderPeerAddress != "" {
		out.LeaderClusterAddress = "https://" + s.LeaderPeerAddress
	}
	write(w, http.StatusOK, out)
}

type haNode struct {
	Hostname       string `json:"hostname"`
	APIAddress     string `json:"api_address"`
	ClusterAddress string `json:"cluster_address"`
	ActiveNode     bool   `json:"active_node"`
	LastEcho       any    `json:"last_echo"`
	Version        string `json:"version"`
}

func (h *handler) haStatus(w http.ResponseWriter, r *http.Request) {
	m, err := h.node.Members(r.Context(), caller(r))
	if err != nil {
		h.reject(w, err)
		return
	}
	nodes := []haNode{}
	for _, n := range m.Members {
		nodes = append(nodes, haNode{Hostname: n.Id, APIAddress: n.HttpUrl, ClusterAddress: "https://" + n.PeerAddress,
			ActiveNode: n.Leader, Version: n.Version})
	}
	h.respondWith(w, map[string]any{"nodes": nodes}, atTop)
}

func (h *handler) initialized(w http.ResponseWriter, r *http.Request) {
	s, err := h.node.Status(r.Context())
	if err != nil {
		h.reject(w, err)
		return
	}
	write(w, http.StatusOK, map[string]bool{"initialized": s.Initialized})
}

type initRequest struct {
	Shares    uint32 `json:"secret_shares"`
	Threshold uint32 `json:"secret_threshold"`
	// A caller that passes PGP keys expects the shares, or the token, never to appear in plaintext.
	PGPKeys []string `json:"pgp_keys"`
	RootKey string   `json:"root_token_pgp_key"`
}

type initResponse struct {
	Keys       []string `json:"keys"`
	KeysBase64 []string `json:"keys_base64"`
	RootToken  string   `json:"root_token"`
}

func (h *handler) initialize(w http.ResponseWriter, r *http.Request) {
	var in initRequest
	if err := decode(r, &in); err != nil {
		h.reject(w, err)
		return
	}
	if len(in.PGPKeys) > 0 || in.RootKey != "" {
		h.reject(w, bad("pgp_keys and root_token_pgp_key are not supported: key shares and root token are returned unencrypted"))
		return
	}
	made, err := h.node.Init(sharelog.WithCaller(r.Context(), caller(r).Address), &conclavev1.InitRequest{Shares: in.Shares, Threshold: in.Threshold})
	if err != nil {
		h.reject(w, err)
		return
	}
	out := initResponse{RootToken: made.RootToken}
	out.Keys, out.KeysBase64 = shamir.EncodeKeys(made.Shares)
	write(w, http.StatusOK, out)
}

type unsealRequest struct {
	Key     string `json:"key"`
	Reset   bool   `json:"reset"`
	Migrate bool   `json:"migrate"`
}

func (h *handler) unseal(w http.ResponseWriter, r *http.Request) {
	var in unsealRequest
	err := decode(r, &in)
	if err == nil && in.Key == "" && !in.Reset {
		err = bad("'key' must be specified in request body as JSON, or 'reset' set to true")
	}
	if err == nil {
		_, err = h.node.Unseal(r.Context(), caller(r), &conclavev1.UnsealRequest{Share: in.Key, Reset_: in.Reset})
		var e *core.Error
		if errors.As(err, &e) && e.Reason == conclavev1.Reason_REASON_SHARE_GARBLED && !strings.Contains(in.Key, "-") {
			if _, encoded := shamir.DecodeKey(in.Key); !encoded {
				err = bad("'key' must be a valid hex or base64 string") // Vault's wording
			}
		}
	}
	if err != nil {
		h.reject(w, err)
		return
	}
	h.sealStatus(w, r)
}

func (h *handler) seal(w http.ResponseWriter, r *http.Request) {
	if err := h.node.Seal(r.Context(), caller(r)); err != nil {
		h.reject(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// stepDown transfers leadership.
func (h *handler) stepDown(w http.ResponseWriter, r *http.Request) {
	// A single node of Vault steps down and becomes active again, so its clients expect success.
	if _, err := h.node.TransferLeadership(r.Context(), caller(r), ""); err != nil && !errors.Is(err, fault.ErrOnlyNode) {
		h.reject(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}
