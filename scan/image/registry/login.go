package registry

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"oras.land/oras-go/v2/registry/remote/auth"
	"oras.land/oras-go/v2/registry/remote/credentials"
	"oras.land/oras-go/v2/registry/remote/credentials/trace"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// settings are the parts of docker's config.json and podman's auth.json that lead to credentials.
type settings struct {
	Auths       map[string]json.RawMessage
	CredsStore  string
	CredHelpers map[string]string
}

// The keys under which docker and podman store the credentials for Docker Hub.
const (
	hubKey       = "https://index.docker.io/v1/"
	podmanHubKey = "docker.io"
)

// errSettings replaces decoding errors, which can quote credentials.
var errSettings = errors.New("is not in the format of docker's config.json")

// findLogin returns the credentials from the first source that has any for ref: DOCKER_AUTH_CONFIG, then settingsFiles.
func findLogin(ctx context.Context, ref Reference) (found auth.Credential, _ error) {
	variable, err := parseSettings([]byte(os.Getenv("DOCKER_AUTH_CONFIG")))
	if err == nil {
		found, err = variable.inline(ctx, ref)
	}
	if err != nil {
		return found, fmt.Errorf("the variable DOCKER_AUTH_CONFIG %w: fix or unset it", err)
	}
	for _, name := range settingsFiles() {
		if err != nil || found != auth.EmptyCredential {
			break
		}
		if found, err = findInFile(ctx, name, ref); errors.Is(err, errSettings) {
			err = fmt.Errorf("%s %w: fix it, or log in again", name, err)
		}
	}
	return found, err
}

func findInFile(ctx context.Context, name string, ref Reference) (auth.Credential, error) {
	s, err := readSettings(name)
	if err != nil {
		return auth.EmptyCredential, err
	}
	key := ref.Host
	if key == hub {
		key = hubKey
		if cmp.Or(s.CredHelpers[hubKey], s.CredsStore) == "" {
			key = podmanHubKey
		}
	}
	if helper := cmp.Or(s.CredHelpers[key], s.CredsStore); helper != "" {
		return askHelper(ctx, name, helper, key)
	}
	return s.inline(ctx, ref)
}

// inline returns the most specific credentials in s.Auths.
func (s settings) inline(ctx context.Context, ref Reference) (auth.Credential, error) {
	for _, key := range s.keys(ref) {
		if s.Auths[key] == nil {
			continue
		}
		// oras-go decodes one entry at a time, because it would use one namespace's credentials for the whole host.
		store, err := credentials.NewMemoryStoreFromDockerConfig(fmt.Appendf(nil, `{"auths": {"entry": %s}}`, s.Auths[key]))
		if err != nil {
			return auth.EmptyCredential, errSettings
		}
		if found, err := store.Get(ctx, "entry"); err != nil || found != auth.EmptyCredential {
			return found, err
		}
	}
	return auth.EmptyCredential, nil
}

// keys returns the keys of s.Auths that would apply to ref: its repository, each namespace above it, its host, and URLs on that.
func (s settings) keys(ref Reference) (keys []string) {
	segments := strings.Split("/"+ref.Repository, "/")
	for n := len(segments); n > 0; n-- {
		scope := strings.Join(segments[:n], "/")
		keys = append(keys, ref.Host+scope)
		if ref.Host == hub {
			keys = append(keys, podmanHubKey+scope)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.Auths)) {
		_, rest, isURL := strings.Cut(key, "://")
		if host, _, _ := strings.Cut(rest, "/"); isURL && host == ref.Host {
			keys = append(keys, key)
		}
	}
	return keys
}

// settingsFiles returns where credentials may be, docker's file first.
func settingsFiles() (files []string) {
	under := func(folder string, names ...string) string {
		if folder == "" {
			return ""
		}
		return filepath.Join(append([]string{folder}, names...)...)
	}
	home, err := os.UserHomeDir()
	if err != nil { // a CI job may have no home directory, and then sets the paths explicitly
		home = ""
	}
	podman := under(os.Getenv("XDG_RUNTIME_DIR"), "containers", "auth.json")
	if podman == "" && runtime.GOOS == "linux" {
		podman = fmt.Sprintf("/run/containers/%d/auth.json", os.Getuid())
	}
	return []string{
		under(cmp.Or(os.Getenv("DOCKER_CONFIG"), under(home, ".docker")), "config.json"),
		os.Getenv("REGISTRY_AUTH_FILE"),
		podman,
		under(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), under(home, ".config")), "containers", "auth.json"),
	}
}

// readSettings treats a missing file as empty.
func readSettings(name string) (settings, error) {
	if info, err := os.Stat(name); err != nil || info.IsDir() { // docker and podman skip those, too
		return settings{}, nil
	}
	text, err := bounded.Data.ReadFile(name)
	if err != nil {
		return settings{}, fmt.Errorf("reading registry credentials: %w", err)
	}
	return parseSettings(text)
}

func parseSettings(text []byte) (s settings, err error) {
	if text, err = textfile.Decode(text); err == nil {
		err = json.NewDecoder(bytes.NewReader(text)).Decode(&s)
	}
	if err != nil && err != io.EOF {
		return s, errSettings
	}
	return s, nil
}

var helperNames = lazyregexp.New(`^[\w.-]{1,64}$`)

// askHelper runs the credential helper that a file names.
func askHelper(ctx context.Context, file, helper, key string) (auth.Credential, error) {
	if !helperNames.MatchString(helper) {
		return auth.EmptyCredential, fmt.Errorf("%s: credsStore or credHelpers is not a program name: fix it", file)
	}
	cause := errors.New("its output is malformed") // the error of Get would be the output itself
	ctx = trace.WithExecutableTrace(ctx, &trace.ExecutableTrace{ExecuteDone: func(_, _ string, err error) { cause = cmp.Or(err, cause) }})
	found, err := credentials.NewNativeStore(helper).Get(ctx, key)
	if err != nil && !strings.Contains(err.Error(), "credentials not found") { // the protocol fixes only this text; helpers vary the rest
		return found, fmt.Errorf("%s: running docker-credential-%s: %w", file, helper, cause)
	}
	return found, nil
}
