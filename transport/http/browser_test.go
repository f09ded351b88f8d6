package http

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/transport/door"
)

// countingNode is a node that executes and counts every request.
type countingNode struct {
	recorder
	done int
}

func (n *countingNode) Init(context.Context, *conclavev1.InitRequest) (*conclavev1.InitResponse, error) {
	n.done++
	return &conclavev1.InitResponse{}, nil
}

func (n *countingNode) Unseal(context.Context, core.Caller, *conclavev1.UnsealRequest) (*conclavev1.UnsealResponse, error) {
	n.done++
	return &conclavev1.UnsealResponse{}, nil
}

func (n *countingNode) Serve(context.Context, core.Caller, core.Request) (*core.Reply, error) {
	n.done++
	return &core.Reply{}, nil
}

// A cross-site browser request cannot initialise a cluster, affect unsealing or try a password. The same request from other
// clients, or from the node's own pages, is served.
func TestPagesOfOtherSites(t *testing.T) {
	const (
		form    = "application/x-www-form-urlencoded"
		initial = `{"secret_shares":1,"secret_threshold":1}`
		reset   = `{"reset":true}`
		login   = `{"password":"a guess"}`
	)
	for name, c := range map[string]struct {
		method, host, path, body string
		headers                  []string
		refused                  bool
	}{
		"founding by a page": {"POST", "localhost:8200", "sys/init", initial,
			[]string{"Origin", "https://evil.test", "Sec-Fetch-Site", "cross-site", "Content-Type", "text/plain"}, true},
		"a page without an origin": {"POST", "localhost:8200", "sys/init", initial, []string{"Origin", "null", "Content-Type", "text/plain"}, true},
		"a page next door": {"POST", "vault.corp.test", "sys/unseal", reset,
			[]string{"Origin", "https://wiki.corp.test", "Sec-Fetch-Site", "same-site"}, true},
		"an older browser": {"POST", "127.0.0.1:8200", "sys/unseal", reset, []string{"Origin", "http://evil.test"}, true},
		"another port":     {"POST", "localhost:8200", "sys/unseal", reset, []string{"Origin", "http://localhost:3000"}, true},
		"with leave of a proxy": {"PUT", "localhost:8200", "sys/unseal", reset,
			[]string{"Origin", "https://evil.test", "Sec-Fetch-Site", "cross-site", "Content-Type", "application/json"}, true},
		"a name bound anew": {"PUT", "evil.test:8200", "sys/init", initial,
			[]string{"Origin", "http://evil.test:8200", "Content-Type", "application/json"}, true},
		"guessing by a page": {"POST", "localhost:8200", "auth/userpass/login/ada", login,
			[]string{"Origin", "https://evil.test", "Sec-Fetch-Site", "cross-site", "Content-Type", form}, true},

		"curl":                         {"POST", "localhost:8200", "sys/init", initial, []string{"Content-Type", form, "User-Agent", "curl/8.5.0"}, false},
		"curl by a name of a balancer": {"PUT", "vault.example", "sys/unseal", reset, []string{"Content-Type", form}, false},
		"a client of Vault":            {"PUT", "vault.example", "sys/unseal", reset, []string{"X-Vault-Request", "true"}, false},
		"a page of its own, by TLS": {"POST", "vault.example", "sys/unseal", reset,
			[]string{"Origin", "https://vault.example", "Sec-Fetch-Site", "same-origin"}, false},
		"a page of its own, by address": {"POST", "10.0.0.1:8200", "sys/unseal", reset, []string{"Origin", "http://10.0.0.1:8200"}, false},
		"a page of its own, by IPv6":    {"POST", "[::1]:8200", "sys/unseal", reset, []string{"Origin", "http://[::1]:8200"}, false},
		"a page of its own, by name":    {"POST", "Node1.corp.test:8200", "sys/unseal", reset, []string{"Origin", "http://node1.corp.test:8200"}, false},
		"a login with leave": {"POST", "vault.example", "auth/userpass/login/ada", login,
			[]string{"Origin", "https://ui.example", "Sec-Fetch-Site", "same-site", "Content-Type", "application/json"}, false},
		"a token from a page": {"POST", "vault.example", "secret/data/a", "{}",
			[]string{"Origin", "https://ui.example", "X-Vault-Token", "t"}, false},
		"an extension's login": {"POST", "vault.example", "auth/userpass/login/ada", login,
			[]string{"Origin", "chrome-extension://abc", "Sec-Fetch-Site", "none"}, false},
		"a link to a health check": {"GET", "vault.example", "sys/health", "", []string{"Sec-Fetch-Site", "cross-site"}, false},
	} {
		n := &countingNode{status: &conclavev1.GetStatusResponse{Initialized: true, Role: "leader"}}
		h := Handler(Options{Node: n, Logger: slog.New(slog.DiscardHandler), Door: door.New(door.Options{Hosts: []string{"node1.corp.test"}})})
		r := httptest.NewRequest(c.method, "/v1/"+c.path, strings.NewReader(c.body))
		r.Host = c.host
		for i := 0; i < len(c.headers); i += 2 {
			r.Header.Set(c.headers[i], c.headers[i+1])
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if c.refused && (w.Code != 403 || n.done > 0) || !c.refused && w.Code >= 300 {
			t.Errorf("%s: %d %s, done %d times; refused shall be %v", name, w.Code, w.Body, n.done, c.refused)
		}
	}
}
