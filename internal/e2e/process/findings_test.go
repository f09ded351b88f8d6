package process_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Two scanners report one source concurrently, through different nodes and in several requests each. Every finding is new for
// exactly one of them, none is lost, and the metrics count them.
func TestScannersAtOnce(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3})
	ctx := testwait.Context(t)
	if _, err := clientOf(t, c).Paths.Write(ctx, "sys/mounts/findings", map[string]string{"type": "findings"}, client.PathOptions{}); err != nil {
		t.Fatal(err)
	}
	const all = 2200
	found := make([]client.Finding, all)
	for i := range found {
		found[i] = client.Finding{ID: fmt.Sprintf("%08x", i*1_000_003), Rule: "github-pat",
			Place: client.FindingPlace{Path: fmt.Sprint("config/", i)}, Risk: client.FindingRisk{Score: 90}}
	}
	began := time.Now().Add(-time.Minute)
	got, errs := make([]client.Reported, 2), make([]error, 2)
	var group sync.WaitGroup
	for i := range got {
		cl := clientOf(t, c, c.Nodes[i])
		group.Go(func() {
			// Each has looked at two thirds, so one third was seen by both.
			part := found[i*all/3 : (i+2)*all/3]
			got[i], errs[i] = cl.Findings.Report(ctx, "git:github.com/acme/shop", part, client.ReportOptions{Complete: true, Began: began})
		})
	}
	group.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	if fresh := len(got[0].New) + len(got[1].New); fresh != all || got[0].Gone+got[1].Gone != 0 {
		t.Errorf("%d findings are new, want %d; gone are %d and %d", fresh, all, got[0].Gone, got[1].Gone)
	}
	// The metrics tell what their node has applied, and a read waits until that is everything.
	if _, err := clientOf(t, c, c.Nodes[0]).Paths.Read(ctx, "findings/summary", client.PathOptions{}); err != nil {
		t.Fatal(err)
	}
	if text, want := metrics(t, c), fmt.Sprintf("conclave_findings{risk=\"critical\"} %d\n", all); !strings.Contains(text, want) ||
		!strings.Contains(text, "conclave_findings_oldest_seconds ") {
		t.Errorf("the metrics lack %q:\n%s", want, text)
	}
	last, err := clientOf(t, c, c.Nodes[2]).Findings.Report(ctx, "git:github.com/acme/shop", found[:10], client.ReportOptions{Complete: true})
	if err != nil || last.Gone != all-10 || len(last.New) != 0 {
		t.Errorf("a later scan finds %d new ones, and %d gone; %v", len(last.New), last.Gone, err)
	}
}

// metrics are what the first node tells of itself.
func metrics(t *testing.T, c *testprocess.Cluster) string {
	t.Helper()
	pem, err := os.ReadFile(c.CAFile())
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	defer transport.CloseIdleConnections()
	q, err := http.NewRequestWithContext(testwait.Context(t), http.MethodGet, "https://"+c.Nodes[0].HTTP+"/v1/sys/metrics?format=prometheus", nil)
	if err != nil {
		t.Fatal(err)
	}
	q.Header.Set("X-Vault-Token", c.RootToken.Reveal())
	answer, err := transport.RoundTrip(q)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
