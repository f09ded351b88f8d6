package cutover

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

const system = "the source of the cut-over"

// connections is shared by all mounts, so that its limit applies to the source as a whole.
var connections platform.Client

// send sends a request to the source, and decodes a response with status 200 into out. Without a body it is a GET, which lists a
// path that ends in a slash. An error status is returned only if it comes from Vault: a proxy's says nothing about the request.
func (s Source) send(ctx context.Context, path string, token engine.Secret, body, out any) (status int, err error) {
	q := platform.Request{System: system, Method: http.MethodGet, URL: s.Address + (&url.URL{Path: "/v1/" + path}).EscapedPath(), CA: s.CA,
		Header: http.Header{"X-Vault-Request": {"true"}}}
	if strings.HasSuffix(path, "/") {
		q.URL += "?list=true"
	}
	if token != "" {
		q.Header.Set("X-Vault-Token", string(token))
	}
	if s.Namespace != "" {
		q.Header.Set("X-Vault-Namespace", s.Namespace)
	}
	if body != nil {
		q.Method = http.MethodPost
		if q.Body, err = json.Marshal(body); err != nil {
			return 0, err
		}
	}
	status, raw, err := connections.Ask(ctx, q)
	switch {
	case err != nil, status == http.StatusNoContent:
	case status == http.StatusOK && json.Unmarshal(raw, out) != nil, status != http.StatusOK && !isVaultError(raw):
		err = ErrGarbled
	}
	return status, err
}

// isVaultError reports whether a body has one of Vault's two formats for errors. The lookup of an unknown accessor uses the second.
func isVaultError(body []byte) bool {
	var response struct {
		Errors []string
		Data   struct{ Error string }
	}
	return json.Unmarshal(body, &response) == nil && (response.Errors != nil || response.Data.Error != "")
}

// rejects reports whether Vault's status means that the request is invalid, or names something that does not exist.
func rejects(status int) bool {
	return status == http.StatusBadRequest || status == http.StatusNotFound
}

// clusterID returns the ID of the server at the source's address; "" if a proxy blocks that route.
func (s Source) clusterID(ctx context.Context) (string, error) {
	var status struct {
		ID string `json:"cluster_id"`
	}
	s.Namespace = ""
	code, err := s.send(ctx, "sys/seal-status", "", nil, &status)
	if code >= http.StatusBadRequest {
		return "", nil
	}
	return status.ID, err
}

type identity struct{ clusterID, accessor string }

// identify checks that this node reaches the source, and that the source accepts the token.
func identify(ctx context.Context, s Source) (found identity, err error) {
	var self struct{ Data struct{ Accessor string } }
	status := http.StatusOK
	if found.clusterID, err = s.clusterID(ctx); err == nil && s.Token != "" {
		status, err = s.send(ctx, "auth/token/lookup-self", s.Token, nil, &self)
	}
	switch found.accessor = self.Data.Accessor; {
	case err != nil:
		return found, platform.Invalid(err.Error() + `: check "address" and "ca_cert", and that the nodes can reach it`)
	case status != http.StatusOK:
		return found, platform.Invalid(fmt.Sprintf("the source rejects the token (status %d): use one that may read auth/token/lookup-self", status))
	case len(found.clusterID) > maxFieldBytes || len(found.accessor) > maxFieldBytes:
		return found, platform.Invalid(`the server does not respond like Vault: check "address"`)
	}
	return found, nil
}

// A Verdict is what the source says about a password.
type Verdict uint8

const (
	Wrong    Verdict = iota // the password is wrong, or the user does not exist
	Denied                  // the user is locked, disabled, or bound to other addresses than the node's
	NeedsMFA                // the password is correct, but not enough
	Correct
)

type passwordQuestion struct {
	source   Source
	name     string
	password engine.Secret
}

// CheckPassword logs in at the source, through engine.Ask.
func (s *Source) CheckPassword(c *engine.Call, name, password string) (Verdict, error) {
	return engine.Ask(c, passwordQuestion{*s, name, engine.Secret(password)}, func(ctx context.Context, q passwordQuestion) (Verdict, error) {
		// A cut-over often points the source's DNS name at this cluster, which would then forward each login to itself without end.
		id, err := q.source.clusterID(ctx)
		if err != nil {
			return Wrong, err
		}
		if id != q.source.ClusterID {
			return Wrong, platform.Unavailable(system, "it is sealed, or its address now belongs to another cluster")
		}
		sent := string(q.password)
		v, err := q.source.logIn(ctx, q.name, textfile.Line(sent))
		if err == nil && v == Wrong && textfile.Line(sent) != sent { // Vault keeps the newline of a password from a file
			return q.source.logIn(ctx, q.name, sent)
		}
		return v, err
	})
}

func (s Source) logIn(ctx context.Context, name, password string) (Verdict, error) {
	var response struct {
		Auth struct {
			Token engine.Secret `json:"client_token"`
			MFA   *struct{}     `json:"mfa_requirement"`
		}
	}
	status, err := s.send(ctx, "auth/"+s.Mount+"/login/"+name, "", map[string]string{"password": password}, &response)
	switch {
	case err != nil:
		return Wrong, err
	case status == http.StatusForbidden:
		return Denied, nil
	case response.Auth.MFA != nil:
		return NeedsMFA, nil
	case rejects(status):
		return Wrong, nil
	case response.Auth.Token == "":
		return Wrong, ErrGarbled
	}
	// A batch token, or one without the default policy, cannot revoke itself. Nobody keeps it, so it may as well expire.
	_, _ = s.send(ctx, "auth/token/revoke-self", response.Auth.Token, map[string]string{}, &struct{}{})
	return Correct, nil
}

// A Secret is the source's description of a secret ID.
type Secret struct {
	Accessor    string            `json:"secret_id_accessor"`
	Uses        int64             `json:"secret_id_num_uses"` // remaining; 0 means unlimited
	TTL         engine.Duration   `json:"secret_id_ttl"`
	Created     time.Time         `json:"creation_time"`
	Expires     time.Time         `json:"expiration_time"` // wall time; zero: never
	Metadata    map[string]string `json:"metadata"`
	Ranges      []string          `json:"cidr_list"`
	TokenRanges []string          `json:"token_bound_cidrs"`
}

type secretQuestion struct {
	source             Source
	role, route, field string
	value              engine.Secret
}

// LookUp returns the source's description of a secret ID, through engine.Ask; nil if it has none. That spends no use.
func (s *Source) LookUp(c *engine.Call, role, id string) (*Secret, error) {
	return engine.Ask(c, secretQuestion{*s, role, "secret-id/lookup", "secret_id", engine.Secret(id)}, askSecret)
}

// LookUpAccessor is LookUp by accessor.
func (s *Source) LookUpAccessor(c *engine.Call, role, accessor string) (*Secret, error) {
	return engine.Ask(c, secretQuestion{*s, role, "secret-id-accessor/lookup", "secret_id_accessor", engine.Secret(accessor)}, askSecret)
}

// Destroy destroys a secret ID at the source, through engine.Ask. It succeeds if there is none.
func (s *Source) Destroy(c *engine.Call, role, id string) error {
	_, err := engine.Ask(c, secretQuestion{*s, role, "secret-id/destroy", "secret_id", engine.Secret(id)}, askSecret)
	return err
}

type listQuestion struct {
	source Source
	role   string
}

// ListAccessors returns the accessors of a role's secret IDs at the source, through engine.Ask. The caller must not modify them.
func (s *Source) ListAccessors(c *engine.Call, role string) ([]string, error) {
	return engine.Ask(c, listQuestion{*s, role}, func(ctx context.Context, q listQuestion) ([]string, error) {
		var response struct{ Data struct{ Keys []string } }
		status, err := q.source.sendToRole(ctx, q.role, "secret-id/", nil, &response)
		if err == nil && !rejects(status) && response.Data.Keys == nil {
			err = ErrGarbled
		}
		return response.Data.Keys, err
	})
}

func askSecret(ctx context.Context, q secretQuestion) (*Secret, error) {
	var response struct{ Data *Secret }
	switch status, err := q.source.sendToRole(ctx, q.role, q.route, map[string]string{q.field: string(q.value)}, &response); {
	case err != nil, rejects(status), status == http.StatusNoContent: // Vault sends 204 for an unknown secret ID, and after a destroy
		return nil, err
	case response.Data == nil || response.Data.Accessor == "":
		return nil, ErrGarbled
	}
	return response.Data, nil
}

// sendToRole sends a request with the cut-over's token. A role that the source lacks gives status 400 or 404.
func (s Source) sendToRole(ctx context.Context, name, route string, body, out any) (int, error) {
	role := "auth/" + s.Mount + "/role/" + name + "/"
	status, err := s.send(ctx, role+route, s.Token, body, out)
	if err != nil { // Vault also responds with 500 if the role does not exist
		if status, roleErr := s.send(ctx, role+"bind-secret-id", s.Token, nil, &struct{}{}); roleErr == nil && status == http.StatusNotFound {
			return status, nil
		}
	}
	if err == nil && (status == http.StatusForbidden || status == http.StatusUnauthorized) {
		err = errToken
	}
	return status, err
}
