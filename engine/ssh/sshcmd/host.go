package sshcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/renewal"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

const hostManual = `Set up this host's sshd for the SSH CA, and keep its files fresh. In --dir it writes:

  conclave_ca.pub                  the trusted CA keys
  conclave.krl                     the key revocation list (KRL)
  ssh_host_ed25519_key-cert.pub    the host certificate, with --name
  sshd_config.d/10-conclave.conf   the settings that make sshd use them

The CA keys and the KRL are replaced as soon as they change. The certificate is replaced after about
two thirds of its lifetime, or if it is missing, has other names, is revoked, or its CA key is no
longer trusted. Each file is checked first and replaced atomically; otherwise the old one stays.

The command after -- reloads sshd. It runs without a shell, when the certificate or the settings
have changed and sshd accepts its configuration. If it fails, it is retried, also by a later run.

The token needs read on MOUNT/trust and, with --name, update on MOUNT/sign/ROLE. Without --once the
command keeps running, and retries after failures. If its login or token is rejected, a host that is
set up still gets the CA keys and the KRL with each retry, from the paths that need no token.

` + cli.LoginManual

// The files in --dir.
const (
	caFile     = "conclave_ca.pub"
	krlFile    = "conclave.krl"
	dropInFile = "sshd_config.d/10-conclave.conf"
	// reloadMarker exists from before a change until the reload has succeeded, so it outlives a failed reload and a crash.
	reloadMarker = ".conclave.reload"
)

// A host keeps the files of one sshd fresh.
//
// Invariant: the drop-in names only a CA file and a KRL that exist and were checked, because sshd rejects all keys otherwise.
type host struct {
	inv                *cli.Invocation
	mount              offer.MountFlag
	hostMount          string
	role, ttl          string
	names              []string // in lower case, sorted
	dir, hostKey, sshd string
	extraCAs           []string
	reload             []string
	once               bool

	users, hosts *trust  // the last good ones; nil before the first
	extra        keyList // the last good keys of --extra-ca
	current      hostCertificate
}

// A trust is what a mount publishes.
type trust struct {
	keys keyList
	krl  []byte
}

func hostCommand(inv *cli.Invocation) *cobra.Command {
	h := &host{inv: inv}
	cmd := &cobra.Command{
		Use:   "setup-host [--name NAME] -- COMMAND...",
		Short: "Set up this host's sshd, and keep its CA keys, KRL and certificate fresh",
		Long:  hostManual,
		Example: `  conclave ssh setup-host --name web1.example.com -- systemctl try-reload-or-restart ssh
  conclave ssh setup-host --once --extra-ca /etc/ssh/vault_ca.pub -- systemctl reload sshd`,
		RunE: func(cmd *cobra.Command, args []string) error {
			h.reload = args
			if cmd.ArgsLenAtDash() != 0 || len(args) == 0 {
				return exit.UsageError("For example: conclave ssh setup-host --name web1.example.com -- systemctl reload ssh",
					"put the command that reloads sshd after --, and no argument before it")
			}
			if err := h.checkFlags(); err != nil {
				return err
			}
			return inv.WithCluster(h.run)
		},
	}
	inv.OwnLogin.Add(cmd)
	h.mount.Add(cmd, "ssh")
	f := cmd.Flags()
	f.StringVar(&h.hostMount, "host-mount", "", hostMountHelp)
	f.StringSliceVar(&h.names, "name", nil, "a `NAME` of this host, for its certificate; repeatable (default: no certificate)")
	f.StringVar(&h.role, "role", hostRole, "`NAME` of the role that signs the host key")
	f.StringVar(&h.ttl, "ttl", "", "the certificate's lifetime, a `DURATION` such as 72h (default: the role's)")
	f.StringVar(&h.dir, "dir", "/etc/ssh", "the `FOLDER` that has sshd_config")
	f.StringVar(&h.hostKey, "host-key", "", "the `FILE` of the host key to sign (default: ssh_host_ed25519_key in --dir)")
	f.StringArrayVar(&h.extraCAs, "extra-ca", nil, "also trust the CA keys in `FILE`, such as those of a former CA; repeatable")
	f.StringVar(&h.sshd, "sshd", "", "the `PROGRAM` that checks the configuration (default: sshd in PATH or /usr/sbin)")
	f.BoolVar(&h.once, "once", false, "update what is due, and exit; for cron and systemd timers")
	return cmd
}

func (h *host) checkFlags() (err error) {
	if h.role == "" || strings.Contains(h.role, "/") {
		return exit.UsageError("List the roles with 'conclave ssh role list'.", "--role must be the name of a role")
	}
	for i, name := range h.names {
		h.names[i] = strings.ToLower(strings.TrimSpace(name))
	}
	if h.names = sliceops.SortedSet(h.names); slices.Contains(h.names, "") {
		return exit.UsageError("For example: --name web1.example.com", "--name must not be empty")
	}
	h.hostKey = cmp.Or(h.hostKey, filepath.Join(h.dir, "ssh_host_ed25519_key"))
	for _, path := range []*string{&h.dir, &h.hostKey} {
		if *path, err = filepath.Abs(*path); err != nil {
			return err
		}
		if strings.ContainsAny(filepath.ToSlash(*path), `"\`) || strings.ContainsFunc(*path, unicode.IsControl) {
			return exit.UsageError("Use another path.", "sshd_config cannot name the path %q", *path)
		}
	}
	if _, err := os.Stat(h.path("sshd_config")); err != nil {
		return exit.UsageError("Install OpenSSH's server, or name its folder with --dir.", "%w", err)
	}
	if _, err := exec.LookPath("sshd"); h.sshd == "" && err != nil {
		h.sshd = "/usr/sbin/sshd" // cron's PATH lacks it
	}
	h.sshd = cmp.Or(h.sshd, "sshd")
	for _, program := range []string{h.sshd, "ssh-keygen", h.reload[0]} {
		if _, err := exec.LookPath(program); err != nil {
			return exit.UsageError("Check PATH and --sshd, and pass the reload command's arguments as separate words.", "a program cannot run: %w", err)
		}
	}
	if err := h.readExtraCAs(); err != nil {
		return exit.UsageError("Name a file with one public key on each line.", "%w", err)
	}
	return nil
}

func (h *host) path(name string) string { return filepath.Join(h.dir, name) }

// trustPaths returns where the CAs of users and of hosts publish. Usually that is one path.
func (h *host) trustPaths() []string {
	return slices.Compact([]string{h.mount.In("trust"), hostMount(h.hostMount, h.mount).In("trust")})
}

func (h *host) run(ctx context.Context, first *client.Client) (err error) {
	if h.once {
		defer h.inv.LogOut(first)
		return h.round(ctx, first)
	}
	c, err := h.inv.Lasting(first)
	if err != nil {
		return err
	}
	if c != first {
		defer func() { err = errors.Join(err, c.Close()) }()
	}
	var watches sync.WaitGroup
	defer watches.Wait()
	changed := make(chan struct{}, 1)
	for _, path := range h.trustPaths() {
		watches.Go(func() { watch(ctx, c, path, changed) })
	}
	renewal.Loop{
		Round:        func(ctx context.Context) error { return h.round(ctx, c) },
		Wait:         func() time.Duration { return h.current.wait() },
		LongestRetry: func() time.Duration { return h.current.longestRetry() },
		Changed:      changed,
		Warn:         h.inv.Warn,
	}.Run(ctx, c)
	return nil
}

// watch signals each change of a path, and each new connection, until ctx ends. It reports no errors: a round reads the same path
// at least every renewal.CheckInterval, and reports them.
func watch(ctx context.Context, c *client.Client, path string, changed chan<- struct{}) {
	_ = c.Paths.Follow(ctx, path, nil, client.Follower{Stale: func(error) {}, Retry: func(error) bool { return true },
		Read: func(context.Context) error {
			select {
			case changed <- struct{}{}:
			default:
			}
			return nil
		}})
}

// round brings all files up to date. Revocations come first, and no later failure holds them back. While the cluster is
// unreachable, it still restores a file that was deleted or damaged.
func (h *host) round(ctx context.Context, c *client.Client) error {
	errFetch := h.fetch(ctx, c)
	if h.users == nil {
		return errFetch
	}
	warnOfLostRevocations(h.inv, h.path(krlFile), h.users.krl)
	if err := h.write(h.path(krlFile), h.users.krl); err != nil {
		return errors.Join(errFetch, err)
	}
	errExtra := h.readExtraCAs()
	if err := h.writeCAs(slices.Concat(h.users.keys, h.extra)); err != nil {
		return errors.Join(errFetch, errExtra, err)
	}
	var errRenew error
	if errFetch == nil && len(h.names) > 0 {
		errRenew = h.renew(ctx, c)
	}
	return errors.Join(errFetch, errExtra, errRenew, h.configure(ctx), h.reloadIfChanged(ctx))
}

func (h *host) fetch(ctx context.Context, c *client.Client) error {
	paths := h.trustPaths()
	users, err := h.readTrust(ctx, c, paths[0], h.users)
	if err != nil {
		return errors.Join(err, h.fetchPublic(ctx, c, err))
	}
	h.users = users
	hosts := users
	if len(paths) > 1 {
		if hosts, err = h.readTrust(ctx, c, paths[1], h.hosts); err != nil {
			return err
		}
	}
	h.hosts = hosts
	return nil
}

// fetchPublic reads the CA keys and the KRL without a token, so that a host whose login is rejected still learns of revocations.
// It does not hide a wrong login from the first set-up, and does not wait for an unreachable cluster a second time.
func (h *host) fetchPublic(ctx context.Context, c *client.Client, cause error) error {
	_, errDropIn := os.Stat(h.path(dropInFile))
	is := func(target error) bool { return errors.Is(cause, target) }
	if h.users == nil && errDropIn != nil || slices.ContainsFunc([]error{errUnusable, client.ErrUnavailable, client.ErrNoLeader, client.ErrSealed}, is) {
		return nil
	}
	anonymous, err := c.WithToken(client.Token{})
	if err != nil {
		return err
	}
	krl, err := download(ctx, anonymous, h.mount.In("krl"))
	if err != nil {
		return err
	}
	keys, err := download(ctx, anonymous, h.mount.In("trusted_keys"))
	if err != nil {
		return err
	}
	users, err := h.checkTrust(ctx, h.mount.Path, string(keys), krl, h.users)
	if err == nil {
		h.users = users
	}
	return err
}

var errUnusable = errors.New("cannot be used, so the files stay as they are")

// readTrust reads and checks what a mount publishes. last is the previous result, or nil.
func (h *host) readTrust(ctx context.Context, c *client.Client, path string, last *trust) (*trust, error) {
	var sent struct {
		Keys string `json:"trusted_keys"`
		KRL  []byte `json:"krl"`
	}
	if err := answers.Read(ctx, c, path, nil, &sent); err != nil {
		return nil, err
	}
	return h.checkTrust(ctx, path, sent.Keys, sent.KRL, last)
}

func (h *host) checkTrust(ctx context.Context, path, keysText string, krl []byte, last *trust) (*trust, error) {
	keys, err := parseKeys(keysText)
	if err == nil && (last == nil || !bytes.Equal(last.krl, krl)) {
		_, err = queryKRL(ctx, h.dir, krl)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %w: %w", path, errUnusable, err)
	}
	if len(keys) == 0 && (last == nil || len(last.keys) > 0) {
		h.inv.Warn([]string{path + " has no CA key, so its certificates are not accepted: create one with 'conclave ssh init'"})
	}
	return &trust{keys, krl}, nil
}

func (h *host) readExtraCAs() error {
	var all keyList
	for _, file := range h.extraCAs {
		keys, err := readKeys(file)
		if err != nil {
			return fmt.Errorf("--extra-ca: %w", err)
		}
		all = append(all, keys...)
	}
	h.extra = all
	return nil
}

func readKeys(file string) (keyList, error) {
	text, err := bounded.PEM.ReadFile(file)
	if err != nil {
		return nil, err
	}
	keys, err := parseKeys(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return keys, nil
}

// writeCAs replaces the CA file. The first set-up does not remove a key that someone else has put there.
func (h *host) writeCAs(keys keyList) error {
	if _, err := os.Stat(h.path(dropInFile)); err != nil {
		old, _ := readKeys(h.path(caFile)) // a missing or damaged file is replaced
		if slices.ContainsFunc(old, func(key ssh.PublicKey) bool { return !keys.has(key) }) {
			return fmt.Errorf("%s has a key of another CA, whose users would be locked out: "+
				"remove it, or keep trusting it with --extra-ca and a file that has it", h.path(caFile))
		}
	}
	return h.write(h.path(caFile), keys.text())
}

// write replaces a file if it differs, and says so.
func (h *host) write(path string, text []byte) error {
	changed, err := replace(path, text)
	if changed && err == nil {
		show.Tell(h.inv.Err, "", "Wrote "+path+".")
	}
	return err
}
