package client

import (
	"context"
	"errors"
	"sync"
	"time"
)

// A fixedToken is the token from CONCLAVE_TOKEN. The client renews it in the background, but cannot replace it, so calls do not wait for
// it and use no tokenManager.
type fixedToken struct {
	token   Token
	started sync.Once
}

// keepFixedToken starts the renewal, if a node has served a call with the token from CONCLAVE_TOKEN.
func (c *Client) keepFixedToken(used Token) {
	if fixed := c.config.fixed; fixed != nil && fixed.token == used {
		fixed.started.Do(func() { c.pool.tasks.start(c.as(used).Session().renewOwnToken) })
	}
}

// renewOwnToken renews the client's token after two thirds of its TTL, until a renewal no longer extends it.
func (c *Client) renewOwnToken(ctx context.Context) {
	ctx = withOptional(ctx)
	clock := c.config.Clock
	var asked time.Time
	var auth *Auth
	err := c.retryOutages(ctx, func() (err error) {
		asked = clock.Now()
		auth, err = c.lookUp(ctx, c.config.Token)
		return err
	})
	if err != nil || !auth.Renewable || auth.LeaseDuration == 0 {
		return // the token has a use limit, or needs no renewal, or the application's own calls report the error
	}
	for until := asked.Add(auth.LeaseDuration); ; {
		if clock.Wait(ctx, due(asked, until).Sub(clock.Now())) != nil {
			return
		}
		var answer *Answer
		err := c.retryOutages(ctx, func() (err error) {
			asked = clock.Now()
			answer, err = c.Paths.Write(ctx, "auth/token/renew-self", nil, PathOptions{})
			return err
		})
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			c.logFailure("CONCLAVE_TOKEN cannot be renewed; restart the program with a new token.", err)
			return
		}
		// A TTL is in whole seconds, so a smaller gain may be only a rounding error.
		if answer.Auth == nil || asked.Add(answer.Auth.LeaseDuration).Before(until.Add(time.Second)) {
			c.config.Logger.Warn("CONCLAVE_TOKEN has reached its maximum TTL; restart the program with a new token.", "expires", until)
			return
		}
		until = asked.Add(answer.Auth.LeaseDuration)
	}
}

// retryOutages repeats a request of the renewal while no node can serve it.
func (c *Client) retryOutages(ctx context.Context, request func() error) error {
	for pause := minRefreshBackoff; ; pause = min(2*pause, maxRefreshBackoff) {
		err := request()
		if ctx.Err() != nil || !outage(err) && !errors.Is(err, ErrQuota) {
			return err
		}
		c.logFailure("CONCLAVE_TOKEN could not be renewed; retrying.", err)
		if err := c.config.Clock.Wait(ctx, pause); err != nil {
			return err
		}
	}
}
