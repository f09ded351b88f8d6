package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"os"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A node without a leader ends its clients' connections again and again, and still answers on new ones.
func TestNodeWithoutALeaderEndsItsConnections(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	second, third := f.join(), f.join()
	f.unseal(second)
	f.unseal(third)
	awaitAllVoters(t, f.first)
	f.hindered(f.first, conclavev1.Hindrance_HINDRANCE_UNSPECIFIED)

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(got(os.ReadFile(f.first.cfg.CAPath()))(t))
	conn := got(grpc.NewClient(f.first.APIAddress(), grpc.WithTransportCredentials(credentials.NewClientTLSFromCert(roots, ""))))(t)
	defer conn.Close()
	askStatus := func() { got(conclavev1.NewStatusClient(conn).Get(f.ctx, &conclavev1.GetStatusRequest{}))(t) }
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	defer web.CloseIdleConnections()
	closesHTTP := func() bool {
		response := got(web.Get("https://" + f.first.HTTPAddress() + "/v1/sys/live"))(t)
		defer response.Body.Close()
		return response.Close
	}
	testwait.Until(t, "a healthy node keeps its connections", func() bool { return !closesHTTP() })
	askStatus()

	if err := errors.Join(second.Close(), third.Close()); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "the node closes HTTP connections", closesHTTP)
	for range 2 {
		if !conn.WaitForStateChange(testwait.Context(t), connectivity.Ready) {
			t.Fatal("the node keeps the gRPC connection")
		}
		askStatus()
	}
}

func awaitAllVoters(t *testing.T, n *Node) {
	testwait.For(t, "voters", func(context.Context) error {
		_, m := n.identityAndMember()
		for _, other := range m.node.Members() {
			if !other.Voter {
				return errors.New(other.ID + " does not vote yet")
			}
		}
		return nil
	})
}
