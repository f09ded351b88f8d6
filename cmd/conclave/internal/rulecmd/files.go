package rulecmd

import (
	"bufio"
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/dotenv"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
	"github.com/conclave-secrets/conclave/rule"
	"github.com/conclave-secrets/conclave/scan/fields"
)

// A fileSecret is a secret read from a file.
type fileSecret struct {
	rule.Secret
	file  string
	lines lines
}

// lines maps a secret's fields to their line numbers. The key "" has the secret's own line.
type lines map[string]int

// readSecrets reads files as 'conclave kv import' does.
func readSecrets(inv *cli.Invocation, target string, files []string) (all []*fileSecret, err error) {
	p, directory := &input.FieldParser{Stdin: inv.In, ReadFile: bounded.Bulk.ReadFile}, strings.HasSuffix(target, "/")
	for _, file := range files {
		text, name, err := p.Contents(file)
		if err != nil {
			return nil, err
		}
		secrets, notes, err := input.SecretsIn(name, text, "", directory)
		for _, note := range notes {
			inv.Warn([]string{name + ": " + note})
		}
		if err != nil {
			return nil, exit.UsageError("", "reading %s: %w", name, err)
		}
		slices.SortFunc(secrets, func(a, b input.FileSecret) int { return cmp.Compare(a.Name, b.Name) })
		linesOf := linesIn(name, text)
		for _, s := range secrets {
			data, err := input.DataFromJSON(s.Fields)
			if err != nil {
				return nil, exit.UsageError("", "%s: %w", name, err)
			}
			one := &fileSecret{rule.Secret{Path: target, Kind: engine.KindStored, Values: map[string][]byte{}}, name, linesOf(s.Name)}
			for field, value := range data {
				one.Values[field] = value.Reveal()
			}
			if directory {
				one.Path += s.Name
			}
			all = append(all, one)
		}
	}
	return all, nil
}

// linesIn locates the fields in a file that was parsed without error. A field that it cannot locate gets line 1.
func linesIn(file string, text []byte) func(secret string) lines {
	format := fields.JSON
	switch input.FormatOf(file, text) {
	case input.FileEnv:
		entries, _, _ := dotenv.Parse(text)
		only := lines{}
		for _, e := range entries {
			only[e.Name] = e.Line
		}
		return func(string) lines { return only }
	case input.FileYAML:
		format = fields.YAML
	}
	all := secretLines{}
	decoded, _ := textfile.Text(text)
	_ = fields.Read(bufio.NewReader(strings.NewReader(decoded)), format, func(_ []string, n *fields.Node) error {
		all.add("", n)
		return nil
	})
	return func(secret string) lines { return all[secret] }
}

// secretLines maps the name of a secret in a file to its lines.
type secretLines map[string]lines

// add records the members of a node as fields, and looks for nested secrets, as input.SecretsIn does.
func (all secretLines) add(name string, n *fields.Node) {
	members, manifest := n.Each(), n.At("apiVersion") != nil && n.At("kind") != nil
	switch {
	case manifest && n.Text("kind") != "Secret":
		for _, item := range n.At("items").Each() {
			all.add("", item)
		}
		return
	case manifest:
		name, members = n.Text("metadata", "name"), slices.Concat(n.At("data").Each(), n.At("stringData").Each())
	}
	all[name] = lines{"": n.Line}
	for _, member := range members {
		all[name][member.Name] = member.Line
		if !manifest && member.Kind == fields.Map && member.Name != "" && (name == "" || strings.HasSuffix(name, "/")) {
			all.add(name+member.Name, member)
		}
	}
}

// countCopies compares the credentials of the secrets with one another.
func countCopies(secrets []*fileSecret) {
	holders := map[string]map[*fileSecret]bool{}
	for _, s := range secrets {
		for _, v := range credential.Find(s.Values) {
			if holders[v.Text] == nil {
				holders[v.Text] = map[*fileSecret]bool{}
			}
			holders[v.Text][s] = true
		}
	}
	for _, s := range secrets {
		s.Copies = map[string]int{}
		for _, v := range credential.Find(s.Values) {
			if n := len(holders[v.Text]); n > 1 {
				s.Copies[v.Field] = n - 1
			}
		}
	}
}
