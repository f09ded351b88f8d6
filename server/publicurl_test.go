package server

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/devicelogin"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/ui"
)

// startUnsealed returns a cluster of one node, which two of three shares unseal.
func startUnsealed(t *testing.T, cfg Config) (*Node, *conclavev1.InitResponse) {
	t.Helper()
	n := startNode(t, cfg)
	made, err := n.Init(testwait.Context(t), &conclavev1.InitRequest{Shares: 3, Threshold: 2})
	if err != nil {
		t.Fatal(err)
	}
	for _, share := range made.Shares[:2] {
		if _, err := n.Unseal(testwait.Context(t), core.Caller{}, &conclavev1.UnsealRequest{Share: share}); err != nil {
			t.Fatal(err)
		}
	}
	return n, made
}

func serveJSON(t *testing.T, n *Node, token string, verb engine.Verb, path, body string) error {
	parsed, err := engine.ParseBody([]byte(body))
	if err != nil {
		return err
	}
	_, err = n.Serve(testwait.Context(t), callerOf(token), core.Request{Verb: verb, Path: path, Input: engine.Input{Body: parsed}})
	return err
}

func TestStoredPublicURLReplacesTheSetting(t *testing.T) {
	t.Parallel()
	n, made := startUnsealed(t, Config{PublicURL: "https://Setting.example.com:443/"})
	send := func(verb engine.Verb, path, body string) {
		t.Helper()
		if err := serveJSON(t, n, made.RootToken, verb, path, body); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(url string, hosts ...string) {
		t.Helper()
		status, err := n.Status(testwait.Context(t))
		if status.GetPublicUrl() != url {
			t.Fatalf("the public URL is %q (%v), want %q", status.GetPublicUrl(), err, url)
		}
		testwait.For(t, "a certificate for "+strings.Join(hosts, " and "), func(context.Context) (err error) {
			for _, host := range hosts {
				err = errors.Join(err, n.creds.Current().Leaf.VerifyHostname(host))
			}
			return err
		})
	}
	expect("https://setting.example.com", "setting.example.com")

	send(engine.VerbWrite, "sys/config/names", `{"names": "first.example.com"}`)
	send(engine.VerbWrite, "sys/config/public-url", `{"url": "https://stored.example.com:8200"}`)
	expect("https://stored.example.com:8200", "stored.example.com", "first.example.com")
	send(engine.VerbWrite, "sys/config/names", `{"names": "second.example.com"}`)
	expect("https://stored.example.com:8200", "stored.example.com", "second.example.com")

	send(engine.VerbWrite, "sys/config/public-url", `{"url": "https://moved.example.com"}`)
	expect("https://moved.example.com", "moved.example.com", "stored.example.com", "setting.example.com")

	send(engine.VerbDelete, "sys/config/public-url", "")
	expect("https://setting.example.com", "setting.example.com", "second.example.com")
	if err := n.Seal(testwait.Context(t), callerOf(made.RootToken)); err != nil {
		t.Fatal(err)
	}
	expect("https://setting.example.com")
}

// A certificate with such a name would pass for that of another node.
func TestPublicURLCannotNameANodeIdentity(t *testing.T) {
	t.Parallel()
	n, made := startUnsealed(t, Config{})
	var identity string
	for _, name := range n.creds.Current().Leaf.DNSNames {
		if strings.HasPrefix(name, n.id.NodeID) {
			identity = "https://" + name
		}
	}
	err := serveJSON(t, n, made.RootToken, engine.VerbWrite, "sys/config/public-url", `{"url": "`+identity+`"}`)
	cfg := n.cfg
	cfg.PublicURL = identity
	for what, err := range map[string]error{"the request": err, "the setting": cfg.Validate()} {
		if err == nil || !strings.Contains(err.Error(), "reserved for node identities") {
			t.Errorf("%s with %q: %v", what, identity, err)
		}
	}
}

// Generated CI workflows have only the public URL, from which the CLI must find the gRPC API.
func TestCLIFindsTheAPIWithoutTheWebUI(t *testing.T) {
	t.Parallel()
	n, _ := startUnsealed(t, Config{Page: ui.NewSite(), HTTP: HTTPConfig{UIDisable: true}})
	anyCertificate := &tls.Config{InsecureSkipVerify: true}
	code, text, err := fetch(t, n, anyCertificate, devicelogin.SitePath, "")
	if code != http.StatusOK || !strings.Contains(text, n.cfg.API.Advertise) || !strings.Contains(text, `"ui_disabled":true`) {
		t.Errorf("%s: %d %s %v", devicelogin.SitePath, code, text, err)
	}
	for _, path := range []string{"/ui", "/ui/", "/ui/sign-in", devicelogin.SitePath + "/"} {
		if code, _, err := fetch(t, n, anyCertificate, path, ""); code != http.StatusNotFound {
			t.Errorf("%s: %d %v", path, code, err)
		}
	}
}
