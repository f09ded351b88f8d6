package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// The data of the HTTP workloads.
const (
	httpSecrets = 1000
	httpValue   = 100 // bytes
)

var httpBody = fmt.Appendf(nil, `{"data": {"value": %q}}`, strings.Repeat("x", httpValue))

// A vaultAPI is a server with Vault's HTTP API: Conclave or another product.
type vaultAPI struct {
	addresses []string
	trust     *tls.Config // nil: no TLS
	header    string      // extra header lines for each request

	kv, approle, policy string // the names that populate creates; the mount "secret" already exists

	token string // may read and write secrets and use the mounts of engineWorkloads, and no more
	login []byte // body of an AppRole login
}

// connect makes a connection for each client, spread over the addresses.
func (h *vaultAPI) connect(ctx context.Context, clients int) (all httpConns, err error) {
	for i := range clients {
		w, err := dial(ctx, h.addresses[i%len(h.addresses)])
		if err != nil {
			return nil, errors.Join(err, all.close())
		}
		w.header = h.header
		if h.trust != nil {
			conn := tls.Client(w.conn, h.trust)
			w.conn, w.in, err = conn, bufio.NewReader(conn), conn.HandshakeContext(ctx)
		}
		all = append(all, w)
		if err != nil {
			return nil, errors.Join(err, all.close())
		}
	}
	return all, nil
}

// An adminSession sends administrative requests, and stops at the first failure.
type adminSession struct {
	wire *httpConn
	root string
	err  error
}

// adminTimeout is long because a server may revoke thousands of tokens before it responds.
const adminTimeout = 10 * time.Minute

func (h *vaultAPI) adminSession(ctx context.Context, root string, run func(*adminSession)) error {
	all, err := h.connect(ctx, 1)
	if err != nil {
		return err
	}
	e := &adminSession{wire: all[0], root: root}
	e.wire.header, e.wire.timeout = "", adminTimeout
	run(e)
	return errors.Join(e.err, all.close())
}

// do sends a request, and decodes the response into out unless that is nil.
func (e *adminSession) do(method, path, body string, out any) {
	if e.err != nil {
		return
	}
	code, answer, err := e.wire.exchange(method, path, e.root, []byte(body))
	switch {
	case err != nil:
		e.err = fmt.Errorf("%s %s: %w", method, path, err)
	case code == http.StatusTemporaryRedirect:
		e.err = fmt.Errorf("%s %s: this node is a standby; name the active one", method, path)
	case code/100 != 2:
		e.err = fmt.Errorf("%s %s: %d %s", method, path, code, strings.TrimSpace(string(answer)))
	case out != nil:
		e.err = json.Unmarshal(answer, out)
	}
}

// populate creates the mounts, policy and secrets that the workloads need.
func (h *vaultAPI) populate(ctx context.Context, root string) error {
	var made struct {
		Auth struct {
			Token string `json:"client_token"`
		}
	}
	var secret struct {
		Data struct {
			SecretID string `json:"secret_id"`
		}
	}
	err := h.adminSession(ctx, root, func(e *adminSession) {
		if h.kv != "secret" {
			e.do("POST", "sys/mounts/"+h.kv, `{"type": "kv", "options": {"version": "2"}}`, nil)
		}
		role := "auth/" + h.approle + "/role/app"
		e.do("POST", "sys/policies/acl/"+h.policy, fmt.Sprintf(`{"policy": %q}`, fmt.Sprintf(
			`path "%s/*" { capabilities = ["create", "update", "read"] } path "%s-*" { capabilities = ["update"] }`, h.kv, h.policy)), nil)
		e.do("POST", "auth/token/create", fmt.Sprintf(`{"policies": [%q], "ttl": "24h"}`, h.policy), &made)
		e.do("POST", "sys/auth/"+h.approle, `{"type": "approle"}`, nil)
		e.do("POST", role, fmt.Sprintf(`{"token_policies": %q, "token_ttl": "1h"}`, h.policy), nil)
		e.do("POST", role+"/secret-id", `{}`, &secret)
		e.do("POST", role+"/role-id", `{"role_id": "app"}`, nil)
		for i := range httpSecrets {
			e.do("POST", h.path(i), string(httpBody), nil)
		}
	})
	h.token, h.login = made.Auth.Token, fmt.Appendf(nil, `{"role_id": "app", "secret_id": %q}`, secret.Data.SecretID)
	return err
}

// clear removes what populate created.
func (h *vaultAPI) clear(ctx context.Context, root string) error {
	return h.adminSession(ctx, root, func(e *adminSession) {
		if h.token != "" {
			e.do("POST", "auth/token/revoke", fmt.Sprintf(`{"token": %q}`, h.token), nil)
		}
		for _, path := range []string{"sys/policies/acl/" + h.policy, "sys/mounts/" + h.kv, "sys/auth/" + h.approle} {
			e.do("DELETE", path, "", nil)
		}
	})
}

func (h *vaultAPI) path(n int) string { return fmt.Sprintf("%s/data/bench/s%04d", h.kv, n%httpSecrets) }

// drive runs one workload, whose requests do sends. cluster is nil for another product.
func (h *vaultAPI) drive(ctx context.Context, cluster *testprocess.Cluster, clients int, length time.Duration, do func(w *httpConn,
	worker, n int) (code int, err error)) (outcome, error) {
	all, err := h.connect(ctx, clients)
	if err != nil {
		return outcome{}, err
	}
	out, err := metered(cluster, func() outcome {
		return closedLoop(ctx, clients, length, func(_ context.Context, w, n int) error {
			code, err := do(all[w], w, n)
			if err == nil && code != http.StatusOK {
				err = fmt.Errorf("answered %d", code)
			}
			return err
		})
	})
	return out, errors.Join(err, all.close())
}

func (h *vaultAPI) readSecret(w *httpConn, worker, n int) (int, error) {
	code, _, err := w.exchange("GET", h.path(spread(worker, n)), h.token, nil)
	return code, err
}

func (h *vaultAPI) writeSecret(w *httpConn, worker, n int) (int, error) {
	code, _, err := w.exchange("POST", h.path(spread(worker, n)), h.token, httpBody)
	return code, err
}

func (h *vaultAPI) logIn(w *httpConn, _, _ int) (int, error) {
	code, _, err := w.exchange("POST", "auth/"+h.approle+"/login", "", h.login)
	return code, err
}
