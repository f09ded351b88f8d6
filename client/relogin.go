package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/conclave-secrets/conclave/internal/network/optional"
)

// Logins after a denial.
//
// A token keeps the policies that its role had at the login, so a policy that is added to the role reaches a running application only
// with a new token. After a denial the client therefore logs in again. It keeps its token unless the new one has other permissions,
// because a change of token replaces all leases, such as database users.

// reloginInterval is the shortest time from any login to one that a denial causes.
const reloginInterval = 30 * time.Second

// grants are the properties of a token that decide its permissions. Policy templates can use the metadata.
type grants struct {
	policies []string
	metadata map[string]string
}

func grantsOf(a *Auth) grants { return grants{a.Policies, a.Metadata} }

// exceeds reports whether g may allow something that old does not.
func (g grants) exceeds(old grants) bool {
	added := slices.ContainsFunc(g.policies, func(name string) bool { return !slices.Contains(old.policies, name) })
	return added || !maps.Equal(g.metadata, old.metadata)
}

// ReportDenial tells the client that a request with a token from Client.Token was denied. The client does this by itself for its own
// calls. It logs in again, at most every 30 seconds, and reports whether it now has another token, with which a retry may succeed.
func (c *Client) ReportDenial(ctx context.Context, t Token) bool {
	h := c.tokens
	if h == nil {
		return false
	}
	select {
	case h.turn <- struct{}{}:
		defer func() { <-h.turn }()
	case <-ctx.Done():
		return false
	}
	if err := h.relogIn(ctx, t); err != nil && ctx.Err() == nil {
		c.logFailure("The login after a denied request failed; the client keeps its token.", err)
	}
	now := h.current()
	return !now.IsZero() && now.Token != t
}

// relogIn replaces a denied token if a login gives one with other permissions. The caller holds h.turn.
func (h *tokenManager) relogIn(ctx context.Context, denied Token) error {
	asked := h.now()
	if h.current().Token != denied || h.reloginRejected || asked.Before(h.lastLogin.Add(reloginInterval)) {
		return nil
	}
	h.lastLogin = asked
	if h.login.read != nil {
		if !h.login.replaced(denied) {
			return nil
		}
		_, err := h.logIn(ctx)
		return err
	}
	auth, err := h.login.freshLogin(withOptional(ctx), h.client)
	if err != nil {
		// Repeating a rejected login could lock the user out.
		h.reloginRejected = errors.Is(err, ErrUnauthenticated) && AsError(err).Node != ""
		return err
	}
	if grantsOf(auth).exceeds(h.grants) {
		h.adopt(auth, asked)
		return nil
	}
	if auth.Type == "batch" { // it cannot be revoked, and the cluster does not store it
		return nil
	}
	_, err = h.client.as(auth.Token).Paths.Write(withOptional(ctx), "auth/token/revoke-self", nil, PathOptions{})
	if err != nil && ctx.Err() == nil {
		h.client.logFailure("An unneeded token could not be revoked; it will expire.", err)
	}
	return nil
}

// withOptional marks the requests that the application has not asked for, so that they spend no use of its credentials.
func withOptional(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, optional.Header, "1")
}
