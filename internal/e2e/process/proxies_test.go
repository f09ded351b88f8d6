package process_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Loopback has an address for each of the machines that docs/operations/load-balancers.md speaks of.
const (
	ofHAProxy = "127.0.0.9"
	ofNginx   = "127.0.0.10"
	ofClient  = "127.0.0.77"
	// front is the name by which clients know the proxies.
	front = "vault.example.org"
)

// The proxies of docs/operations/load-balancers.md, configured as the page says, find the nodes that can answer, and pass on requests, events and the
// addresses of clients.
func TestProxiesPage(t *testing.T) {
	t.Parallel()
	p := openPage(t, "operations/load-balancers.md")
	trust := p.Block("hcl").Replace("10.0.0.9\"", "127.0.0.1\"", "10.0.0.10\"", ofNginx+"\"") // HAProxy asks from the address that it asks
	c := startCluster(t, testprocess.Options{Nodes: 3, Production: true, Args: []string{"--config", trust.Save(testmanual.Notepad, p.dir, "trust.hcl")}})
	p.at(c.Nodes[0], c.RootToken)
	p.names["10.0.0.9"] = ofHAProxy
	p.names["https://vault.example.org:8200"] = "https://" + c.Nodes[0].HTTP // the machine does not resolve the name
	p.follow("Set the public URL")
	p.follow("Add names to the certificates")
	for _, n := range c.Nodes {
		testwait.For(t, "the certificate of "+n.HTTP+" has the name of the proxy", func(ctx context.Context) error {
			conn, err := (&tls.Dialer{Config: &tls.Config{RootCAs: authorities(t, c.CAFile()), ServerName: front}}).DialContext(ctx, "tcp", n.HTTP)
			if err != nil {
				return err
			}
			return conn.Close()
		})
	}
	if got := shellOf(t, c.Nodes[0], c.RootToken).run("kv", "put", "shop/db", "v=0"); got.code != 0 {
		t.Fatalf("%+v", got)
	}

	t.Run("HAProxy", func(t *testing.T) {
		program, err := testserver.Program("haproxy")
		testserver.Need(t, err)
		overHTTP, overGRPC := portOn(t, ofHAProxy), portOn(t, ofHAProxy)
		pairs := []string{"bind :8200", "bind " + overHTTP, "bind :8210", "bind " + overGRPC, "/etc/haproxy/conclave-ca.pem", c.CAFile()}
		for i, n := range c.Nodes {
			host := fmt.Sprintf("10.0.0.%d", i+1)
			pairs = append(pairs, host+":8210 port 8200", n.API+" port "+portOf(n.HTTP), host+":8200", n.HTTP)
		}
		startProxy(t, program, "-db", "-f", p.Block("haproxy").Replace(pairs...).Save(testmanual.Unix, p.dir, "haproxy.cfg"))
		behind := behindProxy{t, c, overHTTP, c.CAFile()}
		behind.works()

		through := shellOf(t, c.Nodes[0], c.RootToken).with("CONCLAVE_ADDR=" + overGRPC)
		testwait.For(t, "gRPC passes", func(context.Context) error {
			if got := through.run("kv", "get", "shop/db"); got.code != 0 {
				return fmt.Errorf("%+v", got)
			}
			return nil
		})
		behind.losesNodes()
	})

	t.Run("nginx", func(t *testing.T) {
		program, err := testserver.Program("nginx")
		testserver.Need(t, err)
		address := portOn(t, ofNginx)
		certificate, key := certify(t, p, front)
		pairs := []string{"listen 443", "listen " + address, "/etc/nginx/conclave-ca.pem", c.CAFile(),
			"/etc/nginx/vault.example.org.pem", certificate, "/etc/nginx/vault.example.org.key", key}
		for i, n := range c.Nodes {
			pairs = append(pairs, fmt.Sprintf("10.0.0.%d:8200", i+1), n.HTTP)
		}
		snippet := p.Block("nginx").Replace(pairs...).Save(testmanual.Unix, p.dir, "conclave.conf")
		whole := fmt.Sprintf("daemon off; master_process off; pid %[1]s/nginx.pid; error_log stderr warn; events {}\n"+
			"http { access_log off; client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/proxy; fastcgi_temp_path %[1]s/f; "+
			"uwsgi_temp_path %[1]s/u; scgi_temp_path %[1]s/s;\n"+
			"proxy_bind %[2]s; include %[3]s; }\n", p.dir, ofNginx, snippet)
		log := startProxy(t, program, "-e", "stderr", "-p", p.dir, "-c", p.file("nginx.conf", []byte(whole)))
		behind := behindProxy{t, c, address, certificate}
		behind.works()
		behind.large()
		if said := log.String(); strings.Contains(said, "temporary file") {
			t.Errorf("nginx writes secrets to its disk:\n%s", said)
		}
		behind.losesNodes()
	})
}

// behindProxy are clients of a cluster that know a proxy only.
type behindProxy struct {
	t         *testing.T
	c         *testprocess.Cluster
	address   string
	authority string // the file of what they trust
}

// client keeps its connections, as programs do. It speaks HTTP/2 or only 1.1.
func (b behindProxy) client(second bool) *http.Client {
	b.t.Helper()
	from := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ofClient)}}
	transport := &http.Transport{ForceAttemptHTTP2: second, TLSClientConfig: &tls.Config{RootCAs: authorities(b.t, b.authority)},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return from.DialContext(ctx, network, b.address)
		}}
	b.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

func (b behindProxy) ask(ctx context.Context, cl *http.Client, method, path, body string, header ...string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, "https://"+front+"/v1/"+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("X-Vault-Token", b.c.RootToken.Reveal())
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return cl.Do(r)
}

// write writes the secret, and wants it done.
func (b behindProxy) write(ctx context.Context, cl *http.Client) error {
	answer, err := b.ask(ctx, cl, http.MethodPost, "secret/data/shop/db", `{"data":{"v":"1"}}`)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	said, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", answer.Status, said)
	}
	return err
}

// works checks that a request passes, that the audit log has the client's address, and that a watch receives a change.
func (b behindProxy) works() {
	b.t.Helper()
	cl := b.client(true)
	testwait.For(b.t, "a request passes", func(ctx context.Context) error { return b.write(ctx, cl) })
	got := shellOf(b.t, b.c.Nodes[0], b.c.RootToken).run("audit", "query", "--path", "shop/db", "--operation", "write", "--format", "json")
	if !strings.Contains(got.out, ofClient) {
		b.t.Errorf("the audit log does not know the client: %+v", got)
	}

	// nginx keeps events back over HTTP/1.1 only.
	answer, err := b.ask(testwait.Context(b.t), b.client(false), http.MethodGet, "secret/data/shop/db", "", "Accept", "text/event-stream")
	if err != nil {
		b.t.Fatal(err)
	}
	defer answer.Body.Close()
	events := bufio.NewScanner(answer.Body)
	next := func() string {
		for events.Scan() {
			if id, ok := strings.CutPrefix(events.Text(), "id: "); ok {
				return id
			}
		}
		b.t.Fatalf("the watch ends: %v", events.Err())
		return ""
	}
	before := next()
	if err := b.write(testwait.Context(b.t), cl); err != nil {
		b.t.Fatal(err)
	}
	if after := next(); after == before {
		b.t.Errorf("the watch tells %s twice", after)
	}
}

// large writes and reads a secret that fits into no buffer of usual size.
func (b behindProxy) large() {
	b.t.Helper()
	cl, value := b.client(true), strings.Repeat("x", 600<<10)
	for _, r := range []struct{ method, body string }{{http.MethodPost, `{"data":{"v":"` + value + `"}}`}, {http.MethodGet, ""}} {
		answer, err := b.ask(testwait.Context(b.t), cl, r.method, "secret/data/shop/large", r.body)
		if err != nil {
			b.t.Fatal(err)
		}
		said, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		if err != nil || answer.StatusCode != http.StatusOK || r.body == "" && !bytes.Contains(said, []byte(value)) {
			b.t.Errorf("%s of a large secret: %s with %d bytes, %v", r.method, answer.Status, len(said), err)
		}
	}
}

// losesNodes seals a node, and then stops it. Clients with open connections go on at the others, and come back to it.
func (b behindProxy) losesNodes() {
	b.t.Helper()
	n := b.c.Nodes[1]
	cl := b.client(true)
	atNode := shellOf(b.t, n, b.c.RootToken)
	goesOn := func(what string) {
		b.t.Helper()
		inARow := 0 // more than there are nodes, so each had its turn
		testwait.For(b.t, what, func(ctx context.Context) error {
			if err := b.write(ctx, cl); err != nil {
				inARow = 0
				return err
			}
			if fresh := b.client(true); b.write(ctx, fresh) != nil {
				inARow = 0
			}
			if inARow++; inARow < 2*len(b.c.Nodes) {
				return errors.New("not often enough yet")
			}
			return nil
		})
	}
	if got := atNode.run("operator", "seal"); got.code != 0 {
		b.t.Fatalf("%+v", got)
	}
	goesOn("requests pass while a node is sealed")
	if err := n.Kill(); err != nil {
		b.t.Fatal(err)
	}
	goesOn("requests pass while a node is down")
	log := filepath.Join(n.DataDir, "audit", "audit.log")
	old, err := os.ReadFile(log)
	if err := errors.Join(err, n.Start(), n.Unseal(testwait.Context(b.t))); err != nil {
		b.t.Fatal(err)
	}
	testwait.For(b.t, "the node gets requests again", func(ctx context.Context) error {
		if err := b.write(ctx, b.client(true)); err != nil {
			return err
		}
		now, err := os.ReadFile(log)
		if err == nil && !bytes.Contains(now[len(old):], []byte(ofClient)) {
			err = errors.New("its audit log does not know this client yet")
		}
		return err
	})
}

// authorities are those of a file.
func authorities(t *testing.T, file string) *x509.CertPool {
	t.Helper()
	pool := x509.NewCertPool()
	raw, err := os.ReadFile(file)
	if err != nil || !pool.AppendCertsFromPEM(raw) {
		t.Fatalf("%s has no certificate: %v", file, err)
	}
	return pool
}

// startProxy runs a proxy until the test ends.
func startProxy(t *testing.T, program string, args ...string) (said *growing) {
	t.Helper()
	cmd := exec.Command(program, args...)
	said = &growing{}
	cmd.Stdout, cmd.Stderr = said, said
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Errorf("the proxy had ended by itself: %v", err)
		}
		_ = cmd.Wait() // haproxy ends with the signal
		if t.Failed() {
			t.Log(said)
		}
	})
	return said
}

// portOn returns an address with a free port on another host of loopback.
func portOn(t *testing.T, host string) string {
	t.Helper()
	return net.JoinHostPort(host, portOf(testport.One(t)))
}

func portOf(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }

// certify makes a certificate that signs itself.
func certify(t *testing.T, p *page, host string) (certificate, key string) {
	t.Helper()
	pair, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	about := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{host}, NotBefore: time.Now().Add(-time.Hour),
		NotAfter: time.Now().Add(24 * time.Hour)}
	signed, err := x509.CreateCertificate(rand.Reader, about, about, pair.Public(), pair)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(pair)
	if err != nil {
		t.Fatal(err)
	}
	return p.file("front.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed})),
		p.file("front.key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}))
}
