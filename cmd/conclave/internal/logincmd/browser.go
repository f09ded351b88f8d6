package logincmd

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/devicelogin"
	"github.com/conclave-secrets/conclave/internal/command/tokenfile"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// loginAt is "conclave login URL". Without direct, the user signs in with a browser.
func loginAt(ctx context.Context, inv *cli.Invocation, o loginFlags, link string, direct func() error) error {
	options := cli.DiscoverOptions{Ask: true, Addresses: inv.Addresses, Browser: direct == nil}
	if o.caHash != nil {
		hash, err := devicelogin.ParseHash(*o.caHash)
		if err != nil {
			return exit.UsageError("Copy the whole command from the web UI.", "reading --ca-hash: %w", err)
		}
		options.Hash = &hash
	}
	cluster, err := inv.Discover(ctx, link, options)
	if err != nil {
		return err
	}
	if direct != nil {
		err = direct()
	} else {
		o.method = ""
		err = loginWithBrowser(inv, o, cluster.URL)
	}
	if err == nil && !o.noStore {
		warnOfEnvironment(inv, cluster)
		show.Tell(inv.Err, "", "Next, run 'conclave init' in your application's folder to choose a project and an environment.")
	}
	return err
}

// warnOfEnvironment names the variables that would keep later commands from using the cluster of this login.
func warnOfEnvironment(inv *cli.Invocation, c tokenfile.Cluster) {
	text, _ := inv.Env("CONCLAVE_ADDR")
	if first, _, _ := strings.Cut(text, ","); text != "" && !slices.Contains(c.Addresses, first) && !strings.HasPrefix(first+"/", c.URL+"/") {
		show.Tell(inv.Err, "warning", "CONCLAVE_ADDR names another address, which later commands would use. Unset it.")
	}
	if file, _ := inv.Env("CONCLAVE_CACERT"); file != "" && file != c.CAFile {
		show.Tell(inv.Err, "warning", "CONCLAVE_CACERT takes precedence over this cluster's CA in later commands. Unset it.")
	}
}

func loginWithBrowser(inv *cli.Invocation, o loginFlags, origin string) error {
	var answer *client.Answer
	err := inv.With(inv.ConnectAs(client.Token{}), func(ctx context.Context, c *client.Client) error {
		var started devicelogin.Started
		err := answers.Write(ctx, c, devicelogin.Start, nil, &started)
		if err != nil {
			return err
		}
		showCode(inv, origin+devicelogin.Page, started.UserCode, !o.noBrowser && inv.HasBrowser())
		answer, err = awaitApproval(ctx, c, started)
		return err
	})
	if err != nil {
		return err
	}
	// The token must work from here, and the user must see whose it is: anyone who knew the code could have approved.
	return inv.With(inv.ConnectAs(answer.Auth.Token), func(ctx context.Context, c *client.Client) error {
		var own struct{ Identity string }
		if err := answers.Read(ctx, c, "auth/token/lookup-self", url.Values{"with_identity": {"true"}}, &own); err != nil {
			return err
		}
		if err := loggedIn(inv, o, answer); err != nil {
			return err
		}
		show.Tell(inv.Err, "", "You are logged in to "+origin+" as "+own.Identity+".")
		return nil
	})
}

// showCode tells the user where to approve the login, and opens that page if browse is set.
func showCode(inv *cli.Invocation, page, code string, browse bool) {
	if browse {
		link := page + "?code=" + url.QueryEscape(code)
		err := inv.Browse(link)
		if err == nil {
			fmt.Fprintf(inv.Err, "Approve the code %s in your browser. If no page opens, open this address on any device:\n\n    %s\n\n",
				show.Printable(code), link)
			return
		}
		show.Tell(inv.Err, "warning", "The browser failed to start: "+err.Error())
	}
	fmt.Fprintf(inv.Err, "Open this address on any device, and enter the code %s:\n\n    %s\n\n", show.Printable(code), page)
}

var errNotApproved = exit.Fail(exit.Usage, errors.New("logging in: the code has expired before it was approved"), "Run the command again.")

// worthWaiting reports whether a later poll may succeed, also after an election or a node's restart.
func worthWaiting(e *client.Error) bool {
	return e != nil && (e.Message == devicelogin.Pending || e.Is(client.ErrUnavailable) || e.Is(client.ErrNoLeader) || e.Is(client.ErrSealed))
}

// awaitApproval polls until the login is decided or expires.
func awaitApproval(ctx context.Context, c *client.Client, s devicelogin.Started) (*client.Answer, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, cli.DurationOf(s.ExpiresIn), errNotApproved)
	defer cancel()
	for {
		answer, err := c.Paths.Write(ctx, devicelogin.Token, map[string]string{"device_code": s.DeviceCode}, client.PathOptions{})
		switch e := client.AsError(err); {
		case err == nil && answer.Auth == nil:
			return nil, exit.Fail(exit.Server, errNoToken, "")
		case errors.Is(err, client.ErrDenied):
			return nil, exit.Fail(exit.Denied, errors.New("logging in: "+e.Message), "Run the command again.")
		case err == nil, ctx.Err() == nil && !worthWaiting(e):
			return answer, err
		}
		if backoff.Sleep(ctx, max(cli.DurationOf(s.Interval), time.Second)) != nil {
			return nil, context.Cause(ctx)
		}
	}
}
