package sshcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

type knownHosts struct {
	inv           *cli.Invocation
	mount         offer.MountFlag
	file, krlFile string
	patterns      []string
}

func knownHostsCommand(inv *cli.Invocation) *cobra.Command {
	k := &knownHosts{inv: inv}
	cmd := &cobra.Command{
		Use:   "known-hosts PATTERN...",
		Short: "Make ssh trust the host certificates of the CA",
		Long: `Make ssh trust the CA's host certificates for the hosts that match the patterns, on any port.

It writes a @cert-authority line for each pattern and trusted CA key, and replaces those that it has
written for the same pattern and mount. All other lines stay. Run it again after a CA key is added or
deleted. It needs no token.

With --krl-file it also saves the revocation list, for RevokedHostKeys in ssh's configuration.`,
		Example: `  conclave ssh known-hosts '*.example.com'
  conclave ssh known-hosts '*.example.com' --file /etc/ssh/ssh_known_hosts --krl-file /etc/ssh/revoked_hosts`,
		RunE: func(_ *cobra.Command, args []string) error {
			if err := k.setPatterns(args); err != nil {
				return err
			}
			return inv.WithCluster(k.run)
		},
	}
	k.mount.Add(cmd, "ssh")
	cmd.Flags().StringVar(&k.file, "file", "", "the `FILE` to update (default: ~/.ssh/known_hosts)")
	cmd.Flags().StringVar(&k.krlFile, "krl-file", "", "also write the key revocation list to `FILE`")
	return cmd
}

// setPatterns adds to each pattern the form under which ssh looks up a host on another port than 22.
func (k *knownHosts) setPatterns(args []string) error {
	for pattern := range strings.SplitSeq(strings.ToLower(strings.Join(args, ",")), ",") {
		if pattern == "" || strings.ContainsFunc(pattern, func(r rune) bool {
			return r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("*?.-_:", r)
		}) {
			return exit.UsageError("For example: conclave ssh known-hosts '*.example.com'", "name hosts or addresses, in which * and ? are wildcards")
		}
		k.patterns = append(k.patterns, pattern+",["+pattern+"]:*")
	}
	k.patterns = sliceops.SortedSet(k.patterns)
	return nil
}

func (k *knownHosts) run(ctx context.Context, c *client.Client) error {
	text, err := download(ctx, c, k.mount.In("trusted_keys"))
	if err != nil {
		return err
	}
	keys, err := parseKeys(string(text))
	if err != nil {
		return fmt.Errorf("%s cannot be used: %w", k.mount.In("trusted_keys"), err)
	}
	if len(keys) == 0 {
		k.inv.Warn([]string{"the mount has no CA key, so none is trusted: create one with 'conclave ssh init'"})
	}
	if err := k.update(keys); err != nil || k.krlFile == "" {
		return err
	}
	krl, err := download(ctx, c, k.mount.In("krl"))
	if err != nil {
		return err
	}
	if _, err := queryKRL(ctx, filepath.Dir(k.krlFile), krl); err != nil {
		return err
	}
	warnOfLostRevocations(k.inv, k.krlFile, krl)
	return k.write(k.krlFile, krl)
}

func (k *knownHosts) update(keys keyList) error {
	if k.file == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return exit.UsageError("Name the file with --file.", "%w", err)
		}
		k.file = filepath.Join(home, ".ssh", "known_hosts")
		if err := os.MkdirAll(filepath.Dir(k.file), 0o700); err != nil {
			return err
		}
	}
	old, err := bounded.Data.ReadFile(k.file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return k.write(k.file, []byte(k.merge(string(old), keys)))
}

// merge returns the file's new text. The lines of this command end in a comment that names the mount.
func (k *knownHosts) merge(old string, keys keyList) string {
	comment := "conclave:" + url.PathEscape(k.mount.In())
	var wanted []string
	for _, pattern := range k.patterns {
		for _, key := range keys {
			wanted = append(wanted, fmt.Sprintf("@cert-authority %s %s %s\n", pattern, strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key))), comment))
		}
	}
	var text strings.Builder
	for line := range strings.Lines(old) {
		fields := strings.Fields(line)
		if i := slices.Index(wanted, line); i >= 0 {
			wanted = slices.Delete(wanted, i, i+1) // it keeps its place, so that an up-to-date file is not written
		} else if len(fields) == 5 && fields[0] == "@cert-authority" && slices.Contains(k.patterns, fields[1]) && fields[4] == comment {
			continue
		}
		text.WriteString(strings.TrimSuffix(line, "\n") + "\n")
	}
	return text.String() + strings.Join(wanted, "")
}

func (k *knownHosts) write(file string, text []byte) error {
	changed, err := replace(file, text)
	if err == nil && changed {
		show.Tell(k.inv.Err, "", "Wrote "+file+".")
	} else if err == nil {
		show.Tell(k.inv.Err, "", file+" is up to date.")
	}
	return err
}
