package runcmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/envclient"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/command/offline"
	"github.com/conclave-secrets/conclave/internal/command/outfile"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// An offlineCache is the encrypted cache of one request's secrets; see package offline. It is used only while no node is
// available. Invariant: a caller whom the cluster denies gets nothing from the cache, and the cache is deleted.
type offlineCache struct {
	token   []byte
	request string
	dir     string
	ttl     time.Duration
	now     func() time.Time
}

// A cacheFile holds each secret's fields as "kv get --format json" shows them; nil: the secret did not exist.
type cacheFile map[reference.Path]map[string]json.RawMessage

type copyText struct {
	MadeAt  time.Time `json:"made_at"`
	Secrets cacheFile `json:"secrets"`
	// Environments says which of the secrets are environments.
	Environments map[reference.Path]cachedEnvironment `json:"environments,omitempty"`
}

type cachedEnvironment struct {
	Name       environments.Name `json:"name"`
	Overridden []string          `json:"overridden,omitempty"`
}

// offlineCacheFor returns the cache for a request. The secrets' paths are part of its key.
func offlineCacheFor(inv *cli.Invocation, paths []reference.Path, lasts time.Duration) (*offlineCache, error) {
	for _, path := range paths {
		if _, isEnvironment := environmentAt(path); !path.InKV() && !isEnvironment {
			return nil, exit.UsageError("Omit --offline, or this secret.", "%s cannot be cached for --offline: only kv secrets can", path.API())
		}
	}
	key, err := inv.OfflineKey()
	if err != nil {
		return nil, err
	}
	home := inv.TokenPath()
	if key == "" || home == "" {
		return nil, exit.UsageError("Log in, and set HOME or CONCLAVE_HOME.", "--offline needs a token to encrypt the cache, and a folder to store it")
	}
	names := []string{inv.Mount}
	for _, path := range sliceops.SortedSet(paths) {
		names = append(names, string(path))
	}
	request, err := json.Marshal(names)
	if err != nil {
		return nil, err
	}
	return &offlineCache{[]byte(key), string(request), filepath.Join(filepath.Dir(home), "offline"), lasts, time.Now}, nil
}

func (s *offlineCache) path() (string, error) {
	name, err := offline.Name(s.token, s.request)
	return filepath.Join(s.dir, name), err
}

// save writes the cache after a successful read, or deletes it after a denial.
func (s *offlineCache) save(found map[reference.Path]fetched) error {
	path, err := s.path()
	if err != nil {
		return err
	}
	s.sweep()
	text := copyText{s.now(), cacheFile{}, map[reference.Path]cachedEnvironment{}}
	for at, f := range found {
		switch {
		case errors.Is(f.err, client.ErrNotFound):
			text.Secrets[at] = nil
		case f.err != nil:
			return removeIfThere(path)
		default:
			if e := f.environment; e != nil {
				text.Environments[at] = cachedEnvironment{e.Name, e.Overridden}
			}
			raw, err := json.Marshal(input.DataView(f.data))
			if err == nil {
				members := map[string]json.RawMessage{}
				err = json.Unmarshal(raw, &members)
				text.Secrets[at] = members
			}
			if err != nil {
				return err
			}
		}
	}
	plain, err := json.Marshal(text)
	if err != nil {
		return err
	}
	file, err := offline.Seal(s.token, s.request, plain, s.now().Add(s.ttl))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	return outfile.Write(path, file)
}

func removeIfThere(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// sweep deletes expired caches, including those of other tokens.
func (s *offlineCache) sweep() {
	files, _ := filepath.Glob(filepath.Join(s.dir, strings.Repeat("?", 32)))
	for _, path := range files {
		file, err := bounded.Bulk.ReadFile(path)
		if until, ok := offline.Until(file); err == nil && ok && !s.now().Before(until) {
			_ = os.Remove(path) // the next sweep tries again
		}
	}
}

// open reads the cache, if it is no older than the current --offline allows.
func (s *offlineCache) open() (found map[reference.Path]fetched, madeAt time.Time, err error) {
	path, err := s.path()
	if err != nil {
		return nil, madeAt, err
	}
	file, err := bounded.Bulk.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, madeAt, errors.New("no cache of these secrets was written with this token")
	}
	if err != nil {
		return nil, madeAt, err
	}
	plain, err := offline.Open(s.token, s.request, file, s.now())
	if err != nil {
		return nil, madeAt, err
	}
	var text copyText
	if err := json.Unmarshal(plain, &text); err != nil {
		return nil, madeAt, errors.New("it cannot be read")
	}
	if age := s.now().Sub(text.MadeAt); age < 0 || age >= s.ttl {
		return nil, madeAt, offline.ErrExpired
	}
	found = map[reference.Path]fetched{}
	for at, members := range text.Secrets {
		if members == nil {
			found[at] = fetched{err: exit.Fail(exit.NotFound, errors.New("no such secret"), "")}
			continue
		}
		data := client.Data{}
		for name, raw := range members {
			if data[name], err = input.ValueFromJSON(raw); err != nil {
				return nil, madeAt, fmt.Errorf("field %q: %w", name, err)
			}
		}
		f := fetched{data: data}
		if e, isEnvironment := text.Environments[at]; isEnvironment {
			f.environment = &envclient.Variables{Name: e.Name, Overridden: e.Overridden}
		}
		found[at] = f
	}
	return found, text.MadeAt, nil
}

// orCached caches the fetched secrets, or returns the cached ones if no node was available.
func (s *offlineCache) orCached(inv *cli.Invocation, found map[reference.Path]fetched) (map[reference.Path]fetched, error) {
	var silence error
	refused, broken := false, false
	for _, f := range found {
		switch {
		case f.err == nil, errors.Is(f.err, client.ErrNotFound):
		case errors.Is(f.err, client.ErrDenied), errors.Is(f.err, client.ErrUnauthenticated):
			refused = true
		case offline.Silence(f.err) != "":
			silence = f.err
		default: // such as a quota: neither a denial nor an outage
			broken = true
		}
	}
	if refused || silence == nil && !broken {
		if err := s.save(found); err != nil {
			show.Tell(inv.Err, "warning", fmt.Sprintf("writing the --offline cache: %v", err))
		}
		return found, nil
	}
	if broken {
		return found, nil
	}
	kept, madeAt, err := s.open()
	if err != nil {
		return nil, exit.Fail(exit.Code(silence), fmt.Errorf("%s, and the --offline cache is not usable: %w", offline.Silence(silence), err),
			"Check --address and 'conclave status'.")
	}
	show.Tell(inv.Err, "warning", fmt.Sprintf("%s; using secrets cached at %s, valid until %s", offline.Silence(silence),
		show.ShortStamp(madeAt), show.ShortStamp(madeAt.Add(s.ttl))))
	return kept, nil
}
