package testprocess

import (
	"context"
	"errors"
	"os"
	"strings"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
)

// followProductionPage implements Options.Production.
func (c *Cluster) followProductionPage(ctx context.Context) (err error) {
	env := []string{
		"PATH=" + os.Getenv("PATH"),
		"CONCLAVE_ADDR=" + strings.Join(c.Addresses(), ","),
		"CONCLAVE_CACERT=" + c.CAFile(),
		"CONCLAVE_TOKEN=" + c.RootToken.Reveal(),
	}
	token, err := testmanual.BecomeAdministrator(ctx, c.opts.Binary, env)
	if err != nil {
		return err
	}
	root, err := c.Client()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	c.RootToken = client.NewToken(token)
	_, err = root.Paths.Write(ctx, "auth/token/revoke-self", nil, client.PathOptions{})
	return err
}
