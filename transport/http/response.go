package http

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
)

// envelope wraps nearly every response. All keys are always present.
type envelope struct {
	RequestID     string     `json:"request_id"`
	LeaseID       string     `json:"lease_id"`
	Renewable     bool       `json:"renewable"`
	LeaseDuration int64      `json:"lease_duration"`
	Data          any        `json:"data"`
	WrapInfo      *wrapInfo  `json:"wrap_info"`
	Warnings      []string   `json:"warnings"`
	Auth          *authBlock `json:"auth"`
	MountType     string     `json:"mount_type"`
}

type authBlock struct {
	ClientToken      string            `json:"client_token"`
	Accessor         string            `json:"accessor"`
	Policies         []string          `json:"policies"`
	TokenPolicies    []string          `json:"token_policies"`
	IdentityPolicies []string          `json:"identity_policies,omitempty"`
	Metadata         map[string]string `json:"metadata"`
	LeaseDuration    int64             `json:"lease_duration"`
	Renewable        bool              `json:"renewable"`
	EntityID         string            `json:"entity_id"`
	TokenType        string            `json:"token_type"`
	Orphan           bool              `json:"orphan"`
	MFARequirement   any               `json:"mfa_requirement"`
	NumUses          uint64            `json:"num_uses"`
}

type wrapInfo struct {
	Token           string `json:"token"`
	Accessor        string `json:"accessor"`
	TTL             int64  `json:"ttl"`
	CreationTime    string `json:"creation_time"`
	CreationPath    string `json:"creation_path"`
	WrappedAccessor string `json:"wrapped_accessor,omitempty"`
}

// respond writes the result of a request.
func (h *handler) respond(w http.ResponseWriter, asked *http.Request, r *core.Reply) {
	if mark := h.mark(r.Index); mark != "" {
		w.Header().Set(indexHeader, mark)
	}
	if r.Data == nil && r.Auth == nil && r.Wrap == nil && r.LeaseID == "" && len(r.Warnings) == 0 {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	code := http.StatusOK
	if r.Missing {
		code = http.StatusNotFound
	}
	if raw := r.Raw(); raw != nil {
		h.sendRaw(w, asked, code, raw, warningHeader(r.Warnings))
		return
	}
	if r.Form == engine.Bare && r.Wrap == nil {
		write(w, code, r.Data)
		return
	}
	write(w, code, bodyOf(r))
}

// bodyOf returns a reply in its envelope.
func bodyOf(r *core.Reply) any {
	e := envelope{RequestID: r.RequestID, Data: r.Data, Warnings: r.Warnings, Auth: formatAuth(r.Auth), MountType: r.MountType,
		LeaseID: r.LeaseID, LeaseDuration: int64(r.LeaseDuration / time.Second), Renewable: r.Renewable}
	if r.Demand != nil {
		e.Auth = &authBlock{MFARequirement: r.Demand}
	}
	if r.Wrap != nil {
		e.RequestID = "" // do not link the wrapping token to the wrapped response
		e.WrapInfo = &wrapInfo{string(r.Wrap.Token.Expose()), r.Wrap.Accessor, int64(r.Wrap.TTL / time.Second),
			r.Wrap.CreatedAt.UTC().Format(time.RFC3339Nano), r.Wrap.CreationPath, r.Wrap.WrappedAccessor}
	}
	if r.Data != nil && r.Form == engine.AtTop {
		return atTop(&e)
	}
	return &e
}

func formatAuth(a *core.Auth) *authBlock {
	if a == nil {
		return nil
	}
	return &authBlock{
		ClientToken: string(a.Text), Accessor: a.Token.Accessor, Policies: a.Token.AllPolicies(), TokenPolicies: a.Token.Policies,
		IdentityPolicies: a.Token.IdentityPolicies,
		Metadata:         a.Token.Metadata, LeaseDuration: int64(a.TTL / time.Second), Renewable: a.Renewable,
		EntityID: a.Token.EntityID, TokenType: a.Token.Type(),
		Orphan: a.Token.Alone(), NumUses: a.Token.UsesLeft,
	}
}

// atTop returns the envelope with the data's keys copied to the top level.
func atTop(e *envelope) any {
	raw, err := json.Marshal(e.Data)
	if err != nil {
		return e
	}
	var data map[string]json.RawMessage
	if json.Unmarshal(raw, &data) != nil {
		return e
	}
	raw, err = json.Marshal(e)
	if err != nil {
		return e
	}
	var all map[string]json.RawMessage
	if json.Unmarshal(raw, &all) != nil {
		return e
	}
	for k, v := range data {
		if _, own := all[k]; !own {
			all[k] = v
		}
	}
	return all
}

func write(w http.ResponseWriter, code int, v any) {
	var buf bytes.Buffer
	encoder := json.NewEncoder(&buf)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		fail(w, http.StatusInternalServerError, "internal error")
		return
	}
	if code < 200 || code == http.StatusNoContent || code == http.StatusNotModified {
		// A response with this code has no body. A health check may request such a code.
		w.WriteHeader(code)
		return
	}
	w.Header().Set("Content-Length", strconv.Itoa(buf.Len()))
	w.WriteHeader(code)
	// A failed write means that the client is gone.
	_, _ = w.Write(buf.Bytes())
}

// fail writes an error response; texts may be empty.
func fail(w http.ResponseWriter, code int, texts ...string) {
	if texts == nil {
		texts = []string{}
	}
	write(w, code, map[string][]string{"errors": texts})
}
