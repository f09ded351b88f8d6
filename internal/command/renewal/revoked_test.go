package renewal

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

type revokingNode struct {
	conclavev1.UnimplementedPathsServer
}

func (revokingNode) Watch(r *conclavev1.WatchPathRequest, to grpc.ServerStreamingServer[conclavev1.PathChange]) error {
	return to.Send(&conclavev1.PathChange{Gone: r.LeaseId == "db/a"})
}

func TestRevokedLeaseIsNotKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		address, ca := clitest.Serve(t, func(g *grpc.Server) { conclavev1.RegisterPathsServer(g, revokingNode{}) })
		c, err := client.New(client.Config{Addresses: []string{address}, CAFile: ca, Dial: testnet.DialTCP})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		began := time.Now()
		if ends := (Lease{ID: "db/a", Life: time.Hour, Failed: func(err error) { t.Error(err) }}).Keep(t.Context(), c); ends.Sub(began) > time.Second {
			t.Errorf("it is kept for %v", ends.Sub(began))
		}
	})
}
