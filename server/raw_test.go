package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
)

// printer is an engine whose responses are not JSON.
type printer struct{}

func (printer) Type() string    { return "printer" }
func (printer) Summary() string { return "bytes" }

const (
	der     = "\x30\x82\xff\x00canary of the printer"
	derType = "application/pkix-cert"
)

func (printer) Routes(map[string]string) ([]engine.Route, error) {
	type roll struct {
		Bytes engine.Int `json:"bytes"`
		Then  string     `json:"then"`
	}
	kinds := []string{derType}
	return []engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "page", ContentTypes: kinds},
			func(*engine.Call, *struct{}) (*engine.Raw, error) { return &engine.Raw{Body: []byte(der)}, nil }),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "page", Writes: true, ContentTypes: kinds},
			func(c *engine.Call, _ *struct{}) (*engine.Raw, error) {
				before, err := c.Record(engine.Path{"pages"})
				if err != nil {
					return nil, err
				}
				all := append(bytes.Clone(before), der...)
				return &engine.Raw{Body: all}, c.PutRecord(engine.Path{"pages"}, all)
			}),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "roll", ContentTypes: []string{"text/plain"}},
			func(_ *engine.Call, q *roll) (*engine.Raw, error) {
				return &engine.Raw{Stream: func(_ context.Context, w io.Writer) error {
					_, err := w.Write(bytes.Repeat([]byte("x"), int(q.Bytes)))
					switch q.Then {
					case "fail":
						return &engine.InvalidError{Why: "out of paper"}
					case "panic":
						panic("paper jam")
					}
					return err
				}}, nil
			}),
	}, nil
}

// Raw bodies and streams reach HTTP and SDK clients through a follower, and the audit log shows none of them.
func TestRawAnswers(t *testing.T) {
	t.Parallel()
	cfg := Config{Catalog: core.Catalog{Engines: map[string]engine.Backend{"printer": printer{}}}}
	f := foundClusterWith(t, cfg)
	follower := f.joinWith(cfg)
	f.unseal(follower)
	c, err := client.New(client.Config{Addresses: []string{follower.APIAddress()}, CAPEM: f.made.CaPem, Token: client.NewToken(f.made.RootToken)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Paths.Write(f.ctx, "sys/mounts/p", map[string]string{"type": "printer"}, client.PathOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Run("HTTP", func(t *testing.T) { rawOverHTTP(t, f, follower) })
	t.Run("SDK", func(t *testing.T) { rawBySDK(t, c.Paths) })

	var log []byte
	files, _ := filepath.Glob(filepath.Join(follower.cfg.DataDir, "audit", "*"))
	for _, name := range files {
		part, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		log = append(log, part...)
	}
	for text, want := range map[string]bool{`"content_type":"` + derType + `","body":"hmac`: true, `"size":25`: true, `"stream":true`: true,
		"canary": false, base64.StdEncoding.EncodeToString([]byte(der)): false} {
		if bytes.Contains(log, []byte(text)) != want {
			t.Errorf("the audit log has %s: %v, want %v\n%s", text, !want, want, log)
		}
	}
}

func rawOverHTTP(t *testing.T, f *testCluster, n *Node) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(f.made.CaPem)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	defer transport.CloseIdleConnections()
	const cut, json = "cut off", "application/json"
	for _, c := range []struct {
		method, path, sent, header string
		code                       int
		kind, body, has            string // body is the whole body of a 200, or a part of a JSON error; has is a header
	}{
		{"GET", "p/page", "", "", 200, derType, der, "Content-Length: 25"},
		{"HEAD", "p/page", "", "", 200, derType, "", "Content-Length: 25"},
		{"PUT", "p/page", "", "Idempotency-Key: a", 200, derType, der, ""},
		{"PUT", "p/page", "", "Idempotency-Key: a", 200, derType, der, ""},
		{"PUT", "p/page", `{"colour":1}`, "", 200, derType, der + der, `Warning: 299 - "Endpoint ignored these unrecognized parameters: [colour]"`},
		{"GET", "p/page", "", "X-Vault-Wrap-TTL: 60", 200, json, `"creation_path":"p/page"`, ""},
		{"GET", "p/page", "", "X-Vault-Token: wrong", 403, json, `* permission denied\n\t* invalid token`, ""},
		{"GET", "p/page?help=1", "", "", 200, json, "It returns " + derType, ""},
		{"GET", "sys/internal/specs/openapi", "", "", 200, json, `"` + derType + `":{"schema":{"type":"string","format":"binary"}}`, ""},
		{"HEAD", "sys/mounts", "", "", 405, json, "", ""},
		{"GET", "p/roll?bytes=100000", "", "", 200, "text/plain", strings.Repeat("x", 100000), ""},
		{"GET", "p/roll", "", "", 200, "text/plain", "", ""},
		{"HEAD", "p/roll?then=panic", "", "", 200, "text/plain", "", ""},
		{"GET", "p/roll?then=fail", "", "", 400, json, "out of paper", ""},
		{"GET", "p/roll?bytes=100000&then=fail", "", "", 200, "text/plain", cut, ""},
		{"GET", "p/roll?bytes=100000&then=panic", "", "", 200, "text/plain", cut, ""},
		{"GET", "p/roll", "", "X-Vault-Wrap-TTL: 60", 400, json, "cannot be wrapped", ""},
		{"GET", "p/roll", "", "Accept: text/event-stream", 400, json, "cannot be watched", ""},
	} {
		r, err := http.NewRequestWithContext(f.ctx, c.method, "https://"+n.HTTPAddress()+"/v1/"+c.path, strings.NewReader(c.sent))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("X-Vault-Token", f.made.RootToken)
		if name, value, ok := strings.Cut(c.header, ": "); ok {
			r.Header.Set(name, value)
		}
		answer, err := transport.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		raw, err := io.ReadAll(answer.Body)
		body := string(raw)
		if err = errors.Join(err, answer.Body.Close()); err != nil {
			body = cut
		}
		name, value, _ := strings.Cut(c.has, ": ")
		fits := body == c.body || c.kind == json && strings.Contains(body, c.body)
		if !fits || answer.StatusCode != c.code || answer.Header.Get("Content-Type") != c.kind || answer.Header.Get(name) != value {
			t.Errorf("%s %s %s: got %d %v %.200q, want %d %s %s %.200q", c.method, c.path, c.header, answer.StatusCode,
				answer.Header, body, c.code, c.kind, c.has, c.body)
		}
	}
}

func rawBySDK(t *testing.T, p client.Paths) {
	ctx := t.Context()
	with := func(bytes, then string) client.PathOptions {
		return client.PathOptions{Parameters: map[string][]string{"bytes": {bytes}, "then": {then}}}
	}
	if a, err := p.Read(ctx, "p/page", client.PathOptions{}); err != nil || string(a.Raw.Reveal()) != der || a.ContentType != derType || !a.Data.IsZero() {
		t.Errorf("bytes: got %+v, %v", a, err)
	}
	if a, err := p.Read(ctx, "p/roll", with("3", "")); err != nil || string(a.Raw.Reveal()) != "xxx" {
		t.Errorf("a short stream: got %+v, %v", a, err)
	}
	const long = "16777217"
	if _, err := p.Read(ctx, "p/roll", with(long, "")); err == nil || !strings.Contains(err.Error(), "more than 16777216 bytes") {
		t.Errorf("a long stream in one message: got %v", err)
	}
	var file bytes.Buffer
	if a, err := p.Download(ctx, "p/roll", &file, with(long, "")); err != nil || a.ContentType != "text/plain" || file.Len() != engine.MaxRawBytes+1 {
		t.Errorf("a download: got %+v and %d bytes, %v", a, file.Len(), err)
	}
	if _, err := p.Download(ctx, "p/roll", io.Discard, with("1000000", "fail")); err == nil || !strings.Contains(err.Error(), "out of paper") {
		t.Errorf("a download that breaks off: got %v", err)
	}
	file.Reset()
	if a, err := p.Download(ctx, "sys/mounts", &file, client.PathOptions{}); err != nil || a.Data.IsZero() || file.Len() > 0 {
		t.Errorf("a download of JSON: got %+v and %d bytes, %v", a, file.Len(), err)
	}
	a, err := p.Read(ctx, "p/page", client.PathOptions{WrapTTL: time.Minute})
	if err == nil {
		a, err = p.Write(ctx, "sys/wrapping/unwrap", map[string]string{"token": a.Wrap.Token.Reveal()}, client.PathOptions{})
	}
	var opened engine.Raw
	if err != nil || a.Decode(&opened) != nil || string(opened.Body) != der || opened.ContentType != derType {
		t.Errorf("wrapped and opened: got %+v, %v", opened, err)
	}
}
