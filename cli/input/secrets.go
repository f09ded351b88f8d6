package input

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/conclave-secrets/conclave/engine"
)

// An Import is what a file holds.
//
// Invariant: Rows is the number of Lines in all Secrets, plus the number of Skipped.
type Import struct {
	Secrets []FileSecret
	// Rows counts what was read: the rows of a table without its header, the entries of a .env file, Kubernetes objects, or else the
	// fields of one secret or the secrets of a directory.
	Rows    int
	Skipped []Skip
	Notes   []string // warnings about rows that were not skipped
}

// A Skip is a row that is not imported.
type Skip struct {
	Line   int
	Reason string // contains no value
}

func (f *Import) skip(line int, format string, args ...any) {
	f.Skipped = append(f.Skipped, Skip{line, fmt.Sprintf(format, args...)})
}

func (f *Import) note(line int, format string, args ...any) {
	f.Notes = append(f.Notes, fmt.Sprintf("line %d: ", line)+fmt.Sprintf(format, args...))
}

// Warnings returns the notes, and a line for each skipped row.
func (f Import) Warnings() []string {
	all := slices.Clone(f.Notes)
	for _, s := range f.Skipped {
		all = append(all, fmt.Sprintf("line %d: %s; skipped", s.Line, s.Reason))
	}
	return all
}

// SecretsIn returns the secrets and the warnings of ReadImport.
func SecretsIn(file string, text []byte, as string, directory bool) ([]FileSecret, []string, error) {
	f, err := ReadImport(file, text, as, directory)
	return f.Secrets, f.Warnings(), err
}

// ReadImport reads the secrets in a file: one, or several if the target is a directory. With an error it returns only warnings.
func ReadImport(file string, text []byte, as string, directory bool) (f Import, err error) {
	if as == FileCSV || as == "" && isCSV(file, text) {
		f, err = csvSecrets(text, directory)
	} else {
		f, err = documentSecrets(file, text, as, directory)
	}
	if err != nil {
		f.Secrets = nil
	}
	for _, s := range f.Secrets {
		if directory && !norm.NFC.IsNormalString(s.Name) {
			f.note(s.Lines[0], "the name has decomposed accents, as macOS writes them, so a typed name will not match it; retype it in the file")
		}
	}
	slices.SortStableFunc(f.Skipped, func(a, b Skip) int { return a.Line - b.Line })
	return f, err
}

func documentSecrets(file string, text []byte, as string, directory bool) (Import, error) {
	if as == "" && FormatOf(file, text) == FileJSON && hasManifest(text) {
		as = FileKubernetes // 'kubectl get -o json'; JSON is YAML, too
	}
	parsed, err := parseFieldFile(file, text, as)
	f := parsed.Import
	switch {
	case err != nil:
	case !directory && len(f.Secrets) > 1:
		err = fmt.Errorf("it has %d Secrets for one path; import into a directory, with a trailing slash", len(f.Secrets))
	case len(f.Secrets) > 0:
	case !directory:
		f.Secrets = []FileSecret{parsed.secret("")}
	case as == FileEnv || as == "" && FormatOf(file, text) == FileEnv:
		name := strings.TrimPrefix(strings.TrimSuffix(path.Base(file), ".env"), ".env.")
		if name == "" || strings.HasPrefix(name, ".env") || file == "standard input" {
			err = errors.New("the secret's name cannot be derived from the file name; give the secret's path, without a trailing slash")
		}
		f.Secrets = []FileSecret{parsed.secret(name)}
	default:
		f.Secrets, err = secretsOf("", parsed.fields, parsed.lines)
		f.Rows = len(f.Secrets)
	}
	for _, s := range f.Secrets {
		if err == nil && directory && strings.Trim(s.Name, "/") == "" {
			err = fmt.Errorf("line %d: the secret has no name", s.Lines[0])
		}
	}
	return f, err
}

// hasManifest reports whether a JSON document is a Kubernetes object.
func hasManifest(text []byte) bool {
	members, err := engine.ParseObject(text)
	return err == nil && members["apiVersion"] != nil && members["kind"] != nil
}

// secretsOf treats an object's members as secrets, and those whose names end in a slash as directories.
func secretsOf(dir string, members map[string]json.RawMessage, lines map[string]int) ([]FileSecret, error) {
	var out []FileSecret
	for _, name := range slices.Sorted(maps.Keys(members)) {
		fields, err := engine.ParseObject(members[name])
		switch line := lines[dir+name]; {
		case err != nil && members[name][0] == '{':
			return nil, fmt.Errorf("line %d: reading %q: %w", line, dir+name, err)
		case fields == nil && dir != "":
			return nil, fmt.Errorf("line %d: %q ends in a slash, so it is a directory, but its member %q is not an object of fields", line, dir, name)
		case fields == nil:
			return nil, fmt.Errorf("line %d: %q is not an object of fields; to import the file as one secret, give PATH without a trailing slash", line, name)
		}
		if !strings.HasSuffix(name, "/") {
			out = append(out, FileSecret{Name: dir + name, Fields: fields, Lines: []int{lines[dir+name]}})
			continue
		}
		below, err := secretsOf(dir+name, fields, lines)
		if err != nil {
			return nil, err
		}
		out = append(out, below...)
	}
	return out, nil
}
