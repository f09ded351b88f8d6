package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// An oidcLogin is a user's login at an identity provider. Only this process knows its nonce, so nobody else can complete it.
type oidcLogin struct {
	inv         *Invocation
	c           *client.Client
	path, nonce string
}

// oidcStart is the response of oidc/auth_url.
type oidcStart struct {
	URL      string `json:"auth_url"`
	UserCode string `json:"user_code"`
	State    string `json:"state"`
	Interval int    `json:"poll_interval,string"`
}

// signInTime is the timeout for the user's sign-in, which matches the cluster's.
const signInTime = 15 * time.Minute

var errSignInTimeout = exit.Fail(exit.Usage, errors.New("logging in: the sign-in was not completed within 15 minutes"), "Run the command again.")

func loginWithOIDC(ctx context.Context, inv *Invocation, c *client.Client, mount string, fields map[string]string) (*client.Answer, error) {
	mode := fields["callbackmode"]
	if mode != "" && mode != "client" && mode != "device" {
		return nil, exit.UsageError("Use client for a browser on this machine, or device for a device code.", "unknown callbackmode %q", mode)
	}
	if mode == "" && !inv.HasBrowser() {
		mode = "device"
	}
	ctx, cancel := context.WithTimeoutCause(ctx, signInTime, errSignInTimeout)
	defer cancel()
	l := oidcLogin{inv, c, "auth/" + mount + "/oidc/", rand.Text()}
	// The role decides between a browser and a device code, so listen in either case.
	port := cmp.Or(fields["port"], "8250")
	listener, deaf := net.Listen("tcp", net.JoinHostPort("127.0.0.1", port))
	if deaf == nil {
		defer listener.Close()
		port = strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
	}
	answer, err := l.send(ctx, "auth_url",
		map[string]string{"role": fields["role"], "callback_mode": mode, "redirect_uri": "http://localhost:" + port + "/oidc/callback"})
	if err != nil {
		return nil, err
	}
	var b oidcStart
	if err := answer.Decode(&b); err != nil {
		return nil, err
	}
	switch {
	case b.State != "":
		return l.poll(ctx, b)
	case deaf != nil:
		return nil, exit.UsageError("Stop the other login, or set port=N to a port that the provider allows.", "waiting for the browser: %w", deaf)
	case mode == "device":
		show.Tell(inv.Err, "",
			"The role does not allow device codes, "+
				"so the browser must reach port "+port+" on this machine, for example through 'ssh -L "+port+":localhost:"+port+"'.")
	}
	return l.await(ctx, listener, b.URL)
}

func (l oidcLogin) send(ctx context.Context, step string, body map[string]string) (*client.Answer, error) {
	body["client_nonce"] = l.nonce
	answer, err := l.c.Paths.Write(ctx, l.path+step, body, client.PathOptions{})
	return answer, err
}

// poll waits until the user has entered the code on another device (RFC 8628).
func (l oidcLogin) poll(ctx context.Context, b oidcStart) (*client.Answer, error) {
	fmt.Fprintf(l.inv.Err, "Open this address on any device, and confirm the code %s:\n\n    %s\n\n", show.Printable(b.UserCode), show.Printable(b.URL))
	for pause := time.Duration(max(b.Interval, 1)) * time.Second; ; {
		if backoff.Sleep(ctx, pause) != nil {
			return nil, context.Cause(ctx)
		}
		answer, err := l.send(ctx, "poll", map[string]string{"state": b.State})
		switch e := client.AsError(err); {
		case e != nil && e.Message == "slow_down":
			pause += 5 * time.Second
		case e == nil || e.Message != "authorization_pending":
			return answer, err
		}
	}
}

// await lets the user sign in with a browser, which the provider redirects back to the listener.
func (l oidcLogin) await(ctx context.Context, listener net.Listener, address string) (*client.Answer, error) {
	at, err := url.Parse(address)
	if err != nil {
		return nil, exit.Fail(exit.Server, errors.New("logging in: the provider's URL is invalid"), "")
	}
	type outcome struct {
		answer *client.Answer
		err    error
	}
	done, first := make(chan outcome, 2), make(chan struct{}, 1)
	first <- struct{}{}
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, 1<<20)
		if r.URL.Path != "/oidc/callback" || r.FormValue("state") != at.Query().Get("state") { // any page can send the browser here
			http.Error(w, "This is not the login that the terminal is waiting for.", http.StatusBadRequest)
			return
		}
		select {
		case <-first:
		default:
			http.Error(w, "This login is no longer active. See the terminal.", http.StatusBadRequest)
			return
		}
		body := map[string]string{}
		for _, name := range []string{"state", "code", "iss", "error", "error_description"} {
			body[name] = r.FormValue(name) // with form_post, they are in the body
		}
		if at.Query().Get("response_mode") == "form_post" {
			body["redeem"] = "true"
		}
		answer, err := l.send(ctx, "callback", body)
		done <- (outcome{answer, err})
		if err != nil {
			http.Error(w, "The login failed. See the terminal for the reason.", http.StatusForbidden)
			return
		}
		fmt.Fprintln(w, "You are logged in to Conclave. You can close this window.")
	})}
	go func() { done <- outcome{err: server.Serve(listener)} }()
	defer func() {
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = server.Shutdown(short) // this only gives the browser time to load its page
	}()
	fmt.Fprintf(l.inv.Err, "Sign in at this address:\n\n    %s\n\n", show.Printable(address))
	if l.inv.HasBrowser() {
		if err := l.inv.Browse(address); err != nil {
			show.Tell(l.inv.Err, "warning", "Open the URL yourself; the browser failed to start: "+err.Error())
		}
	}
	select {
	case o := <-done:
		return o.answer, o.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
