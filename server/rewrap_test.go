package server

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// The typed method fails for one bad item, and the audit log says so. The route by path returns the error of each item.
func TestRewrapWithAFailedItem(t *testing.T) {
	f, c := typedCluster(t, "transit")
	f.write("transit/keys/orders", nil)
	valid := got(c.Transit.Encrypt(f.ctx, "orders", []byte("row"), client.CryptOptions{}))(t)

	trust := got(credentials.NewClientTLSFromFile(f.first.cfg.CAPath(), ""))(t)
	conn := got(grpc.NewClient(f.first.APIAddress(), grpc.WithTransportCredentials(trust)))(t)
	defer conn.Close()
	ctx := metadata.AppendToOutgoingContext(f.ctx, "authorization", "Bearer "+f.made.RootToken)
	batch := []*conclavev1.CryptItem{{Ciphertext: valid}, {Ciphertext: "vault:v9:AAAA"}}
	_, err := conclavev1.NewTransitClient(conn).Rewrap(ctx, &conclavev1.DecryptRequest{Name: "orders", BatchInput: batch})
	if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "item 2") {
		t.Errorf("got %v, want an error that names item 2", err)
	}
	testwait.Equal(t, "the audited outcome", "failed", func() string {
		for line := range strings.Lines(string(got(os.ReadFile(f.first.cfg.Audit.File))(t))) {
			var record struct{ Path, Outcome string }
			if json.Unmarshal([]byte(line), &record) == nil && record.Path == "transit/rewrap/orders" && record.Outcome != "" {
				return record.Outcome
			}
		}
		return "no record"
	})

	var response struct {
		Items []struct{ Ciphertext, Error string } `json:"batch_results"`
	}
	err = f.write("transit/rewrap/orders", fields{"batch_input": batch}).Decode(&response)
	if err != nil || len(response.Items) != 2 || response.Items[0].Ciphertext == "" || response.Items[1].Error == "" {
		t.Errorf("by path: got %+v and %v, want a ciphertext and an error", response, err)
	}
}
