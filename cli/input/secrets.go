package input

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
)

// SecretsIn returns the secrets in a file: one, or several if the target is a directory.
func SecretsIn(file string, text []byte, as string, directory bool) ([]FileSecret, []string, error) {
	if as == FileCSV || as == "" && isCSV(file, text) {
		return csvSecrets(text, directory)
	}
	if as == "" && FormatOf(file, text) == FileJSON && hasManifest(text) {
		as = FileKubernetes // 'kubectl get -o json'; JSON is YAML, too
	}
	f, err := ReadFieldFile(file, text, as)
	switch {
	case err != nil:
		return nil, f.Notes, err
	case len(f.Secrets) > 0 && !directory && len(f.Secrets) > 1:
		return nil, f.Notes, fmt.Errorf("it has %d Secrets for one path; import into a directory, with a trailing slash", len(f.Secrets))
	case len(f.Secrets) > 0:
		return f.Secrets, f.Notes, nil
	case !directory:
		return []FileSecret{{Fields: f.Fields}}, f.Notes, nil
	case as == FileEnv || as == "" && FormatOf(file, text) == FileEnv:
		name := strings.TrimPrefix(strings.TrimSuffix(path.Base(file), ".env"), ".env.")
		if name == "" || strings.HasPrefix(name, ".env") || file == "standard input" {
			return nil, f.Notes,
				errors.New("the secret's name cannot be derived from the file name; give the secret's path, without a trailing slash")
		}
		return []FileSecret{{Name: name, Fields: f.Fields}}, f.Notes, nil
	}
	secrets, err := secretsOf("", f.Fields)
	return secrets, f.Notes, err
}

// hasManifest reports whether a JSON document is a Kubernetes object.
func hasManifest(text []byte) bool {
	members, err := engine.ParseObject(text)
	return err == nil && members["apiVersion"] != nil && members["kind"] != nil
}

// secretsOf treats an object's members as secrets, and those whose names end in a slash as directories.
func secretsOf(dir string, members map[string]json.RawMessage) ([]FileSecret, error) {
	var out []FileSecret
	for name, raw := range members {
		fields, err := engine.ParseObject(raw)
		if err != nil || fields == nil {
			return nil, fmt.Errorf("%q is not an object of fields; to import the file as one secret, give PATH without a trailing slash", dir+name)
		}
		if !strings.HasSuffix(name, "/") {
			out = append(out, FileSecret{Name: dir + name, Fields: fields})
			continue
		}
		below, err := secretsOf(dir+name, fields)
		if err != nil {
			return nil, err
		}
		out = append(out, below...)
	}
	return out, nil
}
