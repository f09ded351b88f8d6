package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"github.com/conclave-secrets/conclave/internal/runtime/version"
	"github.com/conclave-secrets/conclave/seal/auto"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/server/disk"
	"github.com/conclave-secrets/conclave/server/logs"
	"github.com/conclave-secrets/conclave/storage/vfs"
	"github.com/conclave-secrets/conclave/transport/grpc"
)

// Version is the semantic version of this build. The linker may set it.
var Version string

func init() {
	if Version == "" {
		Version = version.Current()
	}
}

// Node is a running node. It serves its API from the start, but the available calls depend on its state: an empty node can be
// initialised, and a sealed one unsealed.
type Node struct {
	cfg       Config
	logger    *slog.Logger
	repeats   *logs.Repeats // filters logger
	recent    logs.Recent   // filters logger
	reloads   reloads
	traces    traces
	disks     *disk.Trends
	dir       dataDir
	creds     *certs.Credentials
	listeners listeners
	clients   *connections
	api       *grpc.Server

	changing sync.Mutex // serializes initialisation, joining and reloads
	// waitingRestore is set while a restore holds changing and collects its key shares, and until that restore has ended.
	waitingRestore atomic.Pointer[waitingRestore]

	waiting sync.WaitGroup // for joinWhenInvited and probeWhileEmpty

	providerProbe *auto.Opener // see probeWhileEmpty

	mu     sync.Mutex
	id     *identity // guarded by mu; swapped whole
	member *member   // guarded by mu; nil until the node belongs to a cluster

	fatal  chan error // capacity 1
	served chan error // capacity 1: the error that stopped the API
	closed chan struct{}
	once   sync.Once
}

// Start starts a node and returns once it is serving: as a member if its data directory has a cluster, after joining if the
// configuration says so, and otherwise empty and waiting to be initialised. ctx bounds only the startup.
func Start(ctx context.Context, cfg Config, logger *slog.Logger) (*Node, error) {
	cfg.Defaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	n := &Node{
		cfg:     cfg,
		repeats: logs.NewRepeats(),
		disks:   trendsOf(cfg),
		fatal:   make(chan error, 1),
		served:  make(chan error, 1),
		closed:  make(chan struct{}),
	}
	n.logger = n.repeats.Logger(n.recent.Logger(logger))
	n.providerProbe = newProviderProbe(cfg)
	n.traces.logger = n.logger.With("part", "tracing")
	n.reloads.running.Store(&cfg)
	if err := n.start(ctx, cfg); err != nil {
		if cerr := n.Close(); cerr != nil {
			n.logger.Debug("closing after a failed start", "error", cerr) // usually the same error again
		}
		return nil, err
	}
	return n, nil
}

// start opens the node, and begins to serve. cfg is the configuration as it was given; n.cfg gets the addresses of the listeners.
func (n *Node) start(ctx context.Context, cfg Config) error {
	if err := n.openDirAndListeners(); err != nil {
		return err
	}
	provider, err := n.traces.prepare(cfg, n.id.NodeID)
	if err != nil {
		return err
	}
	n.traces.use(provider)
	if err := n.buildAPI(); err != nil {
		return err
	}
	go warnOfKeyFiles(cfg, n.logger) // a key file on a network file system may hang
	nodeID := n.id.NodeID
	if err := n.enterCluster(ctx, cfg); err != nil {
		return err
	}
	n.waiting.Go(func() { n.probeWhileEmpty(nodeID) })
	n.serveHTTP()
	n.serveMetrics()
	n.servePKI()
	go func() { n.served <- n.api.Serve(n.clients.listen(n.cfg.API.Proxies.Protocol.Listen(n.listeners.api))) }()
	go n.publishReadiness()
	go n.disks.Watch(n.closed)
	n.logger.Info("node serves", "node", n.id.NodeID, "api", n.APIAddress(), "member", n.id.member(), "version", Version)
	return nil
}

// openDirAndListeners reads the node's identity from its data directory, binds its ports, and loads its certificates.
func (n *Node) openDirAndListeners() (err error) {
	n.dir = dataDir{path: n.cfg.DataDir, logger: n.logger}
	if n.id, err = n.dir.open(); err != nil {
		return err
	}
	if err := n.id.check(n.cfg.DataDir); err != nil {
		return err
	}
	if err := n.listeners.listen(&n.cfg, n.logger); err != nil {
		return err
	}
	if n.creds, err = newCredentials(n.id, n.cfg.API, n.logger); err != nil {
		return err
	}
	return n.dir.publish(n.creds)
}

// buildAPI constructs the gRPC server, and the limits on clients' connections.
func (n *Node) buildAPI() error {
	files, err := vfs.MaxOpenFiles()
	if err != nil {
		return fmt.Errorf("reading the limit on open files: %w", err)
	}
	limits := n.cfg.Limits
	n.clients = newConnections(limits, files, n.logger)
	n.api = grpc.New(grpc.Options{
		TLS:                  n.creds.ForClients(),
		Node:                 n,
		Logger:               n.logger.With("part", "api"),
		Tracer:               &n.traces.tracer,
		Proxies:              n.cfg.API.Proxies.ForwardedFor,
		MaxInFlight:          limits.MaxInFlight,
		MaxMessageBytes:      limits.MaxValueBytes + (1 << 20),
		MaxConcurrentStreams: uint32(limits.MaxCallsPerConnection),
		MaxHeld:              int64(limits.MaxGRPCBytes),
		Cut:                  n.clients.cut,
		Busy:                 n.clients.busy,
	})
	return nil
}

// enterCluster opens the member of a node that has a cluster, or joins one. Without either, the node waits to be initialised.
func (n *Node) enterCluster(ctx context.Context, cfg Config) error {
	switch {
	case n.id.member():
		if err := cfg.Join.check(cfg.DataDir, n.id); err != nil {
			return err
		}
		if err := cfg.checkSite(n.id); err != nil {
			return err
		}
		return n.openMember(ctx, n.id, startExisting)
	case cfg.Join.Wait:
		n.waiting.Go(n.joinWhenInvited)
	case len(cfg.Join.Addresses) > 0:
		return n.join(ctx)
	}
	return nil
}

// openMember opens the member for id and installs it in n.
func (n *Node) openMember(ctx context.Context, id *identity, as startMode) error {
	cfg := n.cfg
	cfg.Audit = n.running().Audit
	m, err := openMember(ctx, memberOptions{
		cfg:            cfg,
		id:             id,
		mode:           as,
		dir:            &n.dir,
		creds:          n.creds,
		listeners:      n.listeners,
		clients:        n.clients,
		logger:         n.logger,
		tracer:         &n.traces.tracer,
		processMetrics: n.metrics,
		setServing:     n.api.SetServing,
		fail:           n.fail,
	})
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.id, n.member = id, m
	return nil
}

// fail records a fatal error; nil means that the node has left the cluster. Wait returns the first one.
func (n *Node) fail(err error) {
	select {
	case n.fatal <- err:
	default:
	}
}

func (n *Node) identityAndMember() (*identity, *member) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.id, n.member
}

// APIAddress is the address that the API listens on.
func (n *Node) APIAddress() string { return n.listeners.api.Addr().String() }

// Wait returns the node's fatal error, or nil once it has left the cluster or was closed.
func (n *Node) Wait() error {
	select {
	case err := <-n.fatal:
		return err
	case err := <-n.served:
		return err
	case <-n.closed:
		return nil
	}
}

// Close stops the node: it finishes calls in progress, transfers leadership, wipes the keys and closes the files. It is
// idempotent.
func (n *Node) Close() (err error) {
	n.once.Do(func() {
		close(n.closed)
		n.waiting.Wait()
		err = n.shutDown()
	})
	return err
}

func (n *Node) shutDown() error {
	ctx, cancel := context.WithTimeout(context.Background(), n.cfg.ShutdownTimeout)
	defer cancel()
	var errs []error
	if n.dir.disk != nil {
		defer n.dir.disk.Close()
		stop := context.AfterFunc(ctx, n.dir.disk.Close) // otherwise a write that waits for disk space blocks shutdown
		defer stop()
	}
	errs = append(errs, n.listeners.http.close(ctx), n.listeners.metrics.close(ctx), n.listeners.pki.close(ctx))
	if n.api != nil {
		n.api.Close(ctx)
	}
	if _, m := n.identityAndMember(); m != nil {
		errs = append(errs, m.shutDown())
	} else if n.listeners.peer != nil {
		errs = append(errs, ignoreClosed(n.listeners.peer.Close()))
	}
	if n.listeners.api != nil {
		errs = append(errs, ignoreClosed(n.listeners.api.Close()))
	}
	errs = append(errs, n.listeners.gossip.release())
	if n.dir.lock != nil {
		errs = append(errs, n.dir.lock.Close())
	}
	n.traces.use(nil)
	n.repeats.Close()
	return errors.Join(errs...)
}

// ignoreClosed drops the error for a listener that is already closed.
func ignoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
