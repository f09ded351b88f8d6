package sshcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/engine/internal/reload"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// A directive is a line of the drop-in.
type directive struct{ keyword, file string }

func (d directive) String() string { return d.keyword + ` "` + d.file + `"` }

func (h *host) directives() []directive {
	all := []directive{{"TrustedUserCAKeys", h.path(caFile)}, {"RevokedKeys", h.path(krlFile)}}
	if _, err := os.Stat(h.certFile()); err == nil && len(h.names) > 0 {
		all = append(all, directive{"HostCertificate", h.certFile()})
	}
	return all
}

// missingDirectory matches what sshd says before its service, which creates that directory, has run.
var missingDirectory = lazyregexp.New(`Missing privilege separation directory: (/[\w/.-]*\w)`)

// settings has sshd check its configuration, as 'sshd -t' does, with further directives. It returns the effective settings.
func (h *host) settings(ctx context.Context, more ...directive) (map[string][]string, error) {
	args := []string{"-T", "-f", h.path("sshd_config")}
	for _, d := range more {
		args = append(args, "-o", d.String())
	}
	out, err := runTool(ctx, h.sshd, args...)
	if dir := missingDirectory.FindStringSubmatch(fmt.Sprint(err)); dir != nil && os.Mkdir(dir[1], 0o755) == nil {
		out, err = runTool(ctx, h.sshd, args...)
	}
	if err != nil {
		return nil, fmt.Errorf("sshd rejects its configuration, so it is not changed or reloaded: %w", err)
	}
	return settingsOf(out), nil
}

// configure writes the drop-in. If sshd then does not use it, the previous state is restored.
func (h *host) configure(ctx context.Context) error {
	path, directives := h.path(dropInFile), h.directives()
	text := "# 'conclave ssh setup-host' maintains this file, and overwrites changes.\n"
	for _, d := range directives {
		text += d.String() + "\n"
	}
	old, errOld := bounded.Config.ReadFile(path)
	switch {
	case errOld != nil && !errors.Is(errOld, fs.ErrNotExist):
		return errOld
	case string(old) == text:
		return nil
	case errOld != nil: // an existing one may be damaged, and sshd would reject it
		if err := h.checkFirstSetup(ctx, directives); err != nil {
			return err
		}
	}
	_, errMarker := os.Stat(h.path(reloadMarker))
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), h.markForReload()); err != nil {
		return err
	}
	if _, err := replace(path, []byte(text)); err != nil {
		return err
	}
	err := h.checkEffective(ctx, directives)
	if err == nil {
		show.Tell(h.inv.Err, "", "Wrote "+path+".")
		return nil
	}
	if errMarker != nil {
		err = errors.Join(err, os.Remove(h.path(reloadMarker)))
	}
	if errOld != nil {
		return errors.Join(err, os.Remove(path))
	}
	_, errRestore := replace(path, old)
	return errors.Join(err, errRestore)
}

// checkFirstSetup rejects directives that sshd does not accept, or that would hide the present ones. sshd takes only one file of CA
// keys and one of revoked keys.
func (h *host) checkFirstSetup(ctx context.Context, directives []directive) error {
	present, err := h.settings(ctx)
	if err != nil {
		return err
	}
	for _, file := range present["trustedusercakeys"] {
		if !isAnyOf(file, h.path(caFile)) && !isAnyOf(file, h.extraCAs...) {
			return fmt.Errorf("sshd trusts the CA keys in %[1]s, whose users would be locked out: add --extra-ca %[1]s, or remove TrustedUserCAKeys", file)
		}
	}
	for _, file := range present["revokedkeys"] {
		if !isAnyOf(file, h.path(krlFile)) {
			return fmt.Errorf("sshd would accept the revoked keys in %s again: revoke them with 'conclave ssh revoke', and remove RevokedKeys", file)
		}
	}
	_, err = h.settings(ctx, directives...)
	return err
}

// isAnyOf reports whether a file exists, and one of the paths leads to it.
func isAnyOf(file string, paths ...string) bool {
	info, err := os.Stat(file)
	return err == nil && slices.ContainsFunc(paths, func(path string) bool {
		other, err := os.Stat(path)
		return err == nil && os.SameFile(info, other)
	})
}

// checkEffective returns an error unless sshd uses the directives.
func (h *host) checkEffective(ctx context.Context, directives []directive) error {
	effective, err := h.settings(ctx)
	if err != nil {
		return err
	}
	for _, d := range directives {
		if !isAnyOf(d.file, effective[strings.ToLower(d.keyword)]...) {
			return fmt.Errorf("sshd does not use the %s of the drop-in: make 'Include %s' the first line of %s, and remove %[1]s from other drop-ins",
				d.keyword, h.path("sshd_config.d/*.conf"), h.path("sshd_config"))
		}
	}
	own := parseCertificateFile(h.certFile())
	if own == nil || len(h.names) == 0 {
		return nil
	}
	if !isAnyOf(h.hostKey, effective["hostkey"]...) {
		return fmt.Errorf("sshd does not use the host key %s: name one of its HostKey files with --host-key", h.hostKey)
	}
	for _, file := range effective["hostcertificate"] {
		if other := parseCertificateFile(file); other != nil && sameKey(other.Key, own.Key) && !isAnyOf(file, h.certFile()) {
			return fmt.Errorf("sshd has another certificate for this host key, which nothing would renew: remove 'HostCertificate %s'", file)
		}
	}
	return nil
}

func (h *host) markForReload() error { return os.WriteFile(h.path(reloadMarker), nil, 0o600) }

// reloadIfChanged checks the configuration first, because sshd exits if it finds an error during a reload.
func (h *host) reloadIfChanged(ctx context.Context) error {
	if _, err := os.Stat(h.path(reloadMarker)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := h.settings(ctx); err != nil {
		return err
	}
	if err := reload.Run(ctx, h.inv, h.reload); err != nil {
		return fmt.Errorf("the new files are written, but the reload command has failed: %w", err)
	}
	return os.Remove(h.path(reloadMarker))
}
