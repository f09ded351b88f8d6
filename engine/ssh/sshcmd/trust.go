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
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/outfile"
	"github.com/conclave-secrets/conclave/internal/format/sshkey"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// toolTimeout limits one run of sshd or ssh-keygen.
const toolTimeout = 30 * time.Second

// A keyList is a list of CA keys.
type keyList []ssh.PublicKey

// parseKeys reads one key on each line, or a single key in any format of sshkey.Parse.
func parseKeys(text string) (keys keyList, _ error) {
	text = textfile.Lines(text)
	if strings.HasPrefix(strings.TrimSpace(text), "----") {
		if key, ok := sshkey.Parse(text); ok {
			return keyList{key}, nil
		}
	}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		key, ok := sshkey.Parse(line)
		if _, signed := key.(*ssh.Certificate); !ok || signed {
			return nil, fmt.Errorf("line %d is not an SSH public key", i+1)
		}
		keys = append(keys, key)
	}
	return keys, nil
}

func sameKey(a, b ssh.PublicKey) bool { return bytes.Equal(a.Marshal(), b.Marshal()) }

func (l keyList) has(key ssh.PublicKey) bool {
	return slices.ContainsFunc(l, func(k ssh.PublicKey) bool { return sameKey(k, key) })
}

func (l keyList) text() (text []byte) {
	for _, key := range l {
		text = append(text, ssh.MarshalAuthorizedKey(key)...)
	}
	return text
}

// hostMount returns the mount that signs host certificates: that of --host-mount, or else that of --mount.
func hostMount(path string, usual offer.MountFlag) *offer.MountFlag {
	return &offer.MountFlag{Path: cmp.Or(path, usual.Path)}
}

const hostMountHelp = "`PATH` of the mount that signs host certificates (default: that of --mount)"

// download reads one of a mount's files that need no token.
func download(ctx context.Context, c *client.Client, path string) ([]byte, error) {
	answer, err := c.Paths.Read(ctx, path, client.PathOptions{})
	if err != nil {
		return nil, err
	}
	if answer.ContentType == "" {
		return nil, fmt.Errorf("%s is not a file of an SSH mount: check the mount's path", path)
	}
	return answer.Raw.Reveal(), nil
}

// runTool runs one of OpenSSH's programs, and returns its output. An error has the program's own message.
func runTool(ctx context.Context, program string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, toolTimeout)
	defer cancel()
	var message bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr, cmd.WaitDelay = &message, time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %s (%w)", filepath.Base(program), strings.Join(strings.Fields(message.String()), " "), err)
	}
	return out, err
}

// settingsOf parses the output of 'sshd -T' or 'ssh -G' into the values of each keyword. It omits "none".
func settingsOf(out []byte) map[string][]string {
	settings := map[string][]string{}
	for line := range strings.Lines(string(out)) {
		if keyword, value, _ := strings.Cut(strings.TrimRight(line, "\r\n"), " "); value != "none" {
			keyword = strings.ToLower(keyword)
			settings[keyword] = append(settings[keyword], value)
		}
	}
	return settings
}

// queryKRL has ssh-keygen read a KRL, and reports whether that revokes one of the keys. It uses temporary files in dir.
func queryKRL(ctx context.Context, dir string, krl []byte, keys ...ssh.PublicKey) (revoked bool, err error) {
	if dir, err = os.MkdirTemp(dir, ".conclave-"); err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	files := []string{filepath.Join(dir, "krl")}
	err = os.WriteFile(files[0], krl, 0o600)
	for i, key := range keys {
		files = append(files, filepath.Join(dir, fmt.Sprint(i, ".pub")))
		err = errors.Join(err, os.WriteFile(files[i+1], ssh.MarshalAuthorizedKey(key), 0o600))
	}
	if err != nil {
		return false, err
	}
	out, err := runTool(ctx, "ssh-keygen", append([]string{"-Q", "-f"}, files...)...)
	if bytes.Contains(out, []byte(": REVOKED")) {
		return true, nil
	} else if err != nil {
		return false, fmt.Errorf("checking the revocation list: %w", err)
	}
	return false, nil
}

// replace writes a public file atomically, unless it has this text already. An existing file keeps its owner and mode.
func replace(path string, text []byte) (changed bool, _ error) {
	target, err := outfile.At(path)
	if err != nil {
		return false, err
	}
	target.Mode = 0o644
	target.Keep()
	if target.Holds(text) {
		return false, nil
	}
	return true, target.Write(text)
}
