package process_test

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// The shares that sys/init issues, in hex and in base64, work in every command that takes shares.
func TestSharesFromHTTP(t *testing.T) {
	t.Parallel()
	n := emptyNode(t)
	made := overHTTP(t, &testprocess.Cluster{Nodes: []*testprocess.Node{n}}, "PUT", "sys/init", "",
		map[string]int{"secret_shares": 2, "secret_threshold": 2})
	shares, token := made.Keys[0]+"\n"+made.KeysBase64[1]+"\n", client.NewToken(made.RootToken)
	root, file := shellOf(t, n, token), filepath.Join(t.TempDir(), "last.snap")
	holders := root.input(shares)

	holders.run("operator", "unseal").wants(t, 0, "unsealed")
	testwait.For(t, "the node takes a write", func(context.Context) error {
		if got := root.run("kv", "put", "app/db", "v=kept"); got.code != 0 {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	root.run("backup", "save", file).wants(t, 0)
	holders.run("backup", "verify", file, "--open").wants(t, 0)
	holders.run("backup", "extract", file, "--path", "app/db").wants(t, 0, "kept")
	holders.run("operator", "generate-root").wants(t, 0, "hvs.")
	root.run("operator", "seal").wants(t, 0)
	holders.run("operator", "unseal", "--all").wants(t, 0, "unsealed")
	holders.run("operator", "rekey").wants(t, 0, "New share")

	restored := shellOf(t, emptyNode(t), token)
	restored.input(shares).run("backup", "restore", file).wants(t, 0)
	restored.run("kv", "get", "app/db", "--field", "v").wants(t, 0, "kept")
}
