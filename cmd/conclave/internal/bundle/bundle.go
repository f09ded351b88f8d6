// Package bundle builds the debug bundle for a bug report: a gzipped tar with each node's status, metrics, log and profiles.
//
// Invariant: a bundle contains no secret, token or key share, and no name of a stored object. It reads only routes that guarantee
// this, so it needs no redaction.
package bundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/operator/diagnose"
	"github.com/conclave-secrets/conclave/internal/operator/nodestatus"
)

// A Bundle holds the collected files.
type Bundle struct {
	Time  time.Time
	Files []File
	// Missing says what could not be collected, and why.
	Missing []string
}

// A File is one file of a Bundle.
type File struct {
	Name string
	Data []byte
}

const readme = `A report of "conclave operator debug", version %s, created at %s.

diagnosis.json           what "conclave operator diagnose" finds
missing.txt              what could not be collected, and why
nodes/*/member.json      the node's entry in the member list
nodes/*/status.json      its status
nodes/*/metrics.txt      its metrics
nodes/*/settings.json    its configuration
nodes/*/log.jsonl        its last log lines, without text that could contain a name
nodes/*/goroutines.txt   its goroutine stacks
nodes/*/heap.pprof       its heap profile, for "go tool pprof"
nodes/*/cpu.pprof        its CPU profile

It has no secrets, tokens or key shares, and no names of secrets, mounts, roles, policies or users.
It has the names and addresses of nodes and of audit sinks, and the paths of the nodes' files.
`

// Collect queries all nodes concurrently. cpu is the length of the CPU profile in whole seconds, or 0 for none. version is that
// of this program.
func Collect(ctx context.Context, s *nodestatus.Surveyor, c *nodestatus.Cluster, cpu time.Duration, version string) *Bundle {
	b := &Bundle{Time: c.Time}
	b.add("README.txt", fmt.Appendf(nil, readme, version, c.Time.UTC().Format(time.RFC3339)), nil)
	b.addJSON("diagnosis.json", diagnose.Examine(c))
	parts := make([]Bundle, len(c.Nodes))
	var all sync.WaitGroup
	for i, n := range c.Nodes {
		all.Go(func() { parts[i].collect(ctx, s, n, fmt.Sprintf("nodes/%d-%s/", i+1, fileName(n.Name)), cpu) })
	}
	all.Wait()
	for _, part := range parts {
		b.Files, b.Missing = append(b.Files, part.Files...), append(b.Missing, part.Missing...)
	}
	if len(b.Missing) > 0 {
		b.add("missing.txt", []byte(strings.Join(b.Missing, "\n")+"\n"), nil)
	}
	return b
}

var errSealed = errors.New("the node is sealed, so it cannot verify a token; review its log and attach it yourself")

func (b *Bundle) collect(ctx context.Context, s *nodestatus.Surveyor, n nodestatus.Node, dir string, cpu time.Duration) {
	if n.Member != nil {
		b.addJSON(dir+"member.json", n.Member)
	}
	if n.Status == nil {
		b.add(dir+"*", nil, errors.Join(errors.New("the node does not respond"), n.Silent))
		return
	}
	b.addJSON(dir+"status.json", n.Status)
	if !n.Open() {
		b.add(dir+"*", nil, errSealed)
		return
	}
	b.add(dir+"metrics.txt", n.Numbers.Text(), n.Untold)

	var settings map[string]string
	if err := s.Read(ctx, n.Address, nodestatus.Question{Path: "sys/node/settings", Field: "settings"}, &settings); err != nil {
		b.add(dir+"settings.json", nil, err)
	} else {
		b.addJSON(dir+"settings.json", settings)
	}

	var lines []json.RawMessage
	var log bytes.Buffer
	err := s.Read(ctx, n.Address, nodestatus.Question{Path: "sys/node/log", Field: "lines"}, &lines)
	for _, line := range lines {
		log.Write(line)
		log.WriteByte('\n')
	}
	b.add(dir+"log.jsonl", log.Bytes(), err)

	profile := func(name string, q nodestatus.Question) {
		var data []byte
		q.Field = "profile"
		err := s.Read(ctx, n.Address, q, &data)
		b.add(dir+name, data, err)
	}
	profile("goroutines.txt", nodestatus.Question{Path: "sys/node/goroutines"})
	profile("heap.pprof", nodestatus.Question{Path: "sys/node/heap"})
	if cpu > 0 {
		profile("cpu.pprof",
			nodestatus.Question{Path: "sys/node/cpu", Takes: cpu, Parameters: map[string][]string{"seconds": {strconv.Itoa(int(cpu.Seconds()))}}})
	}
}

// add adds a file, or says why it is missing.
func (b *Bundle) add(name string, data []byte, missing error) {
	if missing != nil {
		b.Missing = append(b.Missing, name+": "+strings.ReplaceAll(missing.Error(), "\n", ": "))
		return
	}
	b.Files = append(b.Files, File{name, data})
}

func (b *Bundle) addJSON(name string, v any) {
	text, err := json.MarshalIndent(v, "", "  ")
	b.add(name, append(text, '\n'), err)
}

// fileName sanitizes a node's name for use as one path segment.
func fileName(name string) string {
	return strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '-' {
			return r
		}
		return '_'
	}, name[:min(len(name), 64)])
}

// Write writes the archive. All files are in the directory conclave-debug.
func (b *Bundle) Write(w io.Writer) error {
	zipped := gzip.NewWriter(w)
	archive := tar.NewWriter(zipped)
	for _, f := range b.Files {
		if err := archive.WriteHeader(&tar.Header{Name: "conclave-debug/" + f.Name, Mode: 0o600, Size: int64(len(f.Data)),
			ModTime: b.Time.Truncate(time.Second)}); err != nil {
			return err
		}
		if _, err := archive.Write(f.Data); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), zipped.Close())
}
