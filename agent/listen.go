package agent

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/net/netutil"

	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/command/outfile"
	"github.com/conclave-secrets/conclave/transport/door"
)

// A request to the agent uses the agent's token, so access is restricted: on a socket by its file mode, and on a TCP port by the
// user who owns the other end of the connection. Both reject browsers, because any web page could send requests here.

const maxConnections = 256

// ErrListen marks a listener that cannot be opened.
var ErrListen = errors.New("listening")

type admittedKey struct{}

// serve opens all listeners, and serves them until ctx ends.
func (a *agent) serve(ctx context.Context) error {
	if len(a.config.Listeners) == 0 {
		return nil
	}
	p, err := a.newProxy()
	if err != nil {
		return err
	}
	for _, l := range a.config.Listeners {
		name := cmp.Or(l.Address, l.Socket.Path)
		admits, err := a.admission(l)
		var listener net.Listener
		if err == nil {
			listener, err = l.listen()
		}
		if err != nil {
			return fmt.Errorf("%w at %s: %w", ErrListen, name, err)
		}
		s := &http.Server{Handler: l.guard(p), ErrorLog: log.New(io.Discard, "", 0), // the server logs only disconnected clients
			ConnContext: func(ctx context.Context, c net.Conn) context.Context {
				return context.WithValue(ctx, admittedKey{}, sync.OnceValue(func() bool { return admits(c) }))
			}}
		door.Harden(s)
		a.tasks.Go(func() { a.keepServing(ctx, l, s, listener) })
		a.Tell(false, "serving the API at "+name)
	}
	return nil
}

// keepServing serves a listener, and recreates its socket if that is removed.
func (a *agent) keepServing(ctx context.Context, l Listener, s *http.Server, listener net.Listener) {
	activity := "serving at " + cmp.Or(l.Address, l.Socket.Path)
	accept := func(listener net.Listener) {
		listener = netutil.LimitListener(listener, maxConnections)
		if l.TLS != nil {
			listener = tls.NewListener(listener, l.TLS)
		}
		a.tasks.Go(func() {
			if err := s.Serve(listener); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
				a.reportFailure(activity, err)
			}
		})
	}
	for accept(listener); await(ctx, filePollInterval, nil); {
		if _, err := os.Lstat(l.Socket.Path); l.Address != "" || err == nil {
			continue
		}
		if next, err := l.listen(); !a.reportFailure(activity, cause(err)) {
			a.reportFailure(activity, listener.Close())
			listener = next
			accept(listener)
		}
	}
	err := s.Close()
	if l.Address == "" {
		err = errors.Join(err, os.Remove(l.Socket.Path))
	}
	a.reportFailure(activity, err)
}

func (l Listener) listen() (net.Listener, error) {
	if l.Address == "" {
		return listenAt(l.Socket)
	}
	host, port, err := net.SplitHostPort(strings.ToLower(l.Address))
	if err != nil || !reach.Loopback(host) {
		return nil, errors.New("it is not a loopback address, such as 127.0.0.1:8100")
	}
	if host == "localhost" {
		host = "127.0.0.1"
	}
	return net.Listen("tcp", net.JoinHostPort(host, port))
}

// listenAt creates the socket in a private folder, so that nobody can connect before its mode is set.
func listenAt(f File) (net.Listener, error) {
	if there, err := os.Lstat(f.Path); err == nil {
		if there.Mode().Type() != fs.ModeSocket {
			return nil, errors.New("a file that is not a socket exists at that path")
		}
		if c, err := net.Dial("unix", f.Path); err == nil {
			return nil, errors.Join(errors.New("another process is listening there"), c.Close())
		}
	}
	uid, gid, err := outfile.LookUpOwner(f.Owner, -1, -1)
	if err = errors.Join(err, os.MkdirAll(filepath.Dir(f.Path), 0o755)); err != nil {
		return nil, err
	}
	private, err := os.MkdirTemp(filepath.Dir(f.Path), ".")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(private)
	made := filepath.Join(private, "s")
	listener, err := net.Listen("unix", made)
	if err != nil {
		return nil, err
	}
	if f.Owner != "" {
		err = os.Chown(made, uid, gid)
	}
	if err = errors.Join(err, os.Chmod(made, cmp.Or(f.Mode, 0o600))); err == nil {
		err = os.Rename(made, f.Path)
	}
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return listener, nil
}

// admission returns the function that decides which connections a listener accepts.
func (a *agent) admission(l Listener) (func(net.Conn) bool, error) {
	if l.Address == "" || slices.Contains(a.config.Users, AnyUser) {
		return func(net.Conn) bool { return true }, nil
	}
	if !knowsPeers {
		return nil, errors.New("this system cannot identify the user of a TCP connection: use a socket, or --allow-user any")
	}
	users := []int{0, os.Getuid()}
	for _, name := range a.config.Users {
		uid, _, err := outfile.LookUpOwner(name, 0, 0)
		if err != nil {
			return nil, err
		}
		users = append(users, uid)
	}
	return func(c net.Conn) bool {
		uid, found := peerUser(c)
		return found && slices.Contains(users, uid)
	}, nil
}

func (l Listener) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header["Origin"] != nil, r.Header["Sec-Fetch-Site"] != nil:
			reject(w, http.StatusForbidden, "the agent rejects requests from browsers")
		// DNS rebinding: a web page's host name may resolve to this address
		case l.Address != "" && !reach.Loopback((&url.URL{Host: strings.ToLower(r.Host)}).Hostname()):
			reject(w, http.StatusForbidden, "address the agent as 127.0.0.1 or localhost")
		case !r.Context().Value(admittedKey{}).(func() bool)():
			reject(w, http.StatusForbidden, "this local user is not allowed to use the agent; --allow-user allows others")
		case l.NeedHeader && r.Header.Get("X-Vault-Request") != "true":
			reject(w, http.StatusPreconditionFailed, "missing 'X-Vault-Request' header")
		case !strings.HasPrefix(r.URL.Path, apiPrefix):
			reject(w, http.StatusNotFound, "the agent serves only paths below "+apiPrefix)
		default:
			next.ServeHTTP(w, r)
		}
	})
}
