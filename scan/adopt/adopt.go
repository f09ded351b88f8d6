// Package adopt plans how hard-coded secrets move from files into the store: the path and field of each, and the reference that
// replaces it in the file.
//
//	config/prod.yaml   token: ghp_…           becomes   token: {{conclave:shop/config/prod#token}}
//	.npmrc             _authToken=npm_…       becomes   _authToken=${AUTHTOKEN}, which conclave.hcl has
//	.env               TOKEN=ghp_…            moves to  conclave.hcl, which 'conclave run' reads
//	main.go            const token = "ghp_…"  stays, for only its author can change it; conclave.hcl has the variable
//	the git history    a value of an old version  gets a variable too, if Place.History is set
//
// The package sends no requests and writes no files. Start reading at Plan.
package adopt

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
	"github.com/conclave-secrets/conclave/scan"
)

// A Move moves one value from one file into the store.
type Move struct {
	Finding *scan.Finding
	To      reference.Reference // its location in the store
	// Variable is its name in conclave.hcl. If empty, the reference is written into the file itself.
	Variable string
	// Stays is true for source code and the git history, which are not rewritten.
	Stays bool
	// Value is what the store gets. It contains the finding's secret.
	Value redact.Bytes
	// InEnvironment means that Variable is one of an environment: see Plan.TakeForEnvironment.
	InEnvironment bool

	name        string // its name in the file
	at          int    // the value's offset in its line
	replacement string // the replacement text
}

// Left is a finding that cannot be moved, with the reason.
type Left struct {
	Finding *scan.Finding
	Why     string
	// Conflict is true if conclave.hcl has a different definition, which the user must resolve.
	Conflict bool
}

// A Variable is an environment variable to add to conclave.hcl.
type Variable struct {
	Environment string // empty for all environments
	Name        string
	text        string // the value, with references
}

// A Plan says how each finding of a scan is moved.
type Plan struct {
	Moves     []Move
	Left      []Left
	Variables []Variable
	// Containers is true if docker compose passes some of the variables to containers.
	Containers bool
	// Users has the references to the user names of the static roles whose passwords the plan refers to.
	Users []string

	mount string
	taken map[string]bool // field and variable names in use
	// movedLines holds, by file, the lines that move entirely to conclave.hcl. If the file is passed to containers, the variable's name
	// remains in the line.
	movedLines map[string]map[int]string
	// existing holds the variables that conclave.hcl already has.
	existing []Variable
	other    func(path, field string, value []byte) bool // see Place.Other
}

// A Place is the destination of the secrets.
type Place struct {
	Mount string // the kv mount, such as "secret"
	Into  string // the path prefix, such as "shop"
	// Project is the current text of the project file, or nil.
	Project []byte
	// Other reports whether the store has a different value in a secret's field. It is nil if the store was not queried.
	Other func(path, field string, value []byte) bool
	// Compose lists the docker compose files in the scanned directory, which may pass .env files to containers.
	Compose []string
	// History returns the version of a file with a git object ID. If it is nil, values that are only in the history are not moved.
	History func(object string) ([]byte, error)
	// Moved, which may be nil, reports whether an earlier plan has moved a finding.
	Moved func(*scan.Finding) bool
}

// New plans the moves. read returns the content of a file in the scanned directory.
func New(findings []*scan.Finding, to Place, read func(path string) ([]byte, error)) (*Plan, error) {
	p := &Plan{mount: strings.Trim(to.Mount, "/"), taken: map[string]bool{}, movedLines: map[string]map[int]string{}, other: to.Other}
	p.existing = variablesOf(to.Project, p.mount)
	files := map[string][]byte{}
	kept := map[string]reference.Reference{} // by value, so that a value in two files becomes one secret
	var past []*scan.Finding
	for _, f := range findings {
		if why := whyUnmovable(f, to); why != "" {
			p.Left = append(p.Left, Left{Finding: f, Why: why})
			continue
		}
		if inHistory(f) {
			past = append(past, f)
			continue
		}
		text, known := files[f.Place.Path]
		if !known {
			var err error
			if text, err = read(f.Place.Path); err != nil {
				return nil, err
			}
			files[f.Place.Path] = text
		}
		name, at := find(text, f)
		if at < 0 {
			p.Left = append(p.Left, Left{Finding: f, Why: whyEncoded})
			continue
		}
		value := string(f.Secret.Expose())
		ref, known := kept[value]
		if !known {
			ref = p.locate(f, to.Into, name)
			kept[value] = ref
		}
		p.Moves = append(p.Moves, Move{Finding: f, To: ref, Value: f.Secret, name: name, at: at, replacement: p.Reference(ref)})
	}
	// Applications depend on the variable names in a .env file, so reserve those first.
	passed, err := passedToContainers(to.Compose, read)
	if err != nil {
		return nil, err
	}
	for _, file := range p.Files() {
		if kindOf(file, files[file]) == settings {
			p.settings(file, files[file], passed[file])
		}
	}
	p.dropFinished(files)
	p.assignVariables(files)
	return p, p.addHistory(past, to)
}

// dropFinished removes the moves that need no further change. files has the text of each file with a move.
func (p *Plan) dropFinished(files map[string][]byte) {
	p.Moves = slices.DeleteFunc(p.Moves, func(m Move) bool {
		if m.Finding == nil || kindOf(m.Finding.Place.Path, files[m.Finding.Place.Path]) != code {
			return m.Finding == nil
		}
		at := slices.IndexFunc(p.existing, func(v Variable) bool { return v.Environment == "" && v.text == m.replacement })
		if at >= 0 {
			p.Left = append(p.Left,
				Left{Finding: m.Finding, Why: "it is in the store already: read " + p.existing[at].Name + " there, which conclave.hcl defines"})
		}
		return at >= 0
	})
}

// assignVariables gives a variable to each move in a file that cannot hold a reference.
func (p *Plan) assignVariables(files map[string][]byte) {
	for i := range p.Moves {
		m := &p.Moves[i]
		switch file := m.Finding.Place.Path; kindOf(file, files[file]) {
		case variables:
			m.Variable = p.shared(m)
			m.replacement = "${" + m.Variable + "}"
			if ofMaven.MatchString(file) {
				m.replacement = "${env." + m.Variable + "}"
			}
		case code:
			m.Variable, m.Stays = p.shared(m), true
		}
	}
}

const whyEncoded = "it is encoded in the file, for example as base64 or UTF-16"

// locate returns a value's location in the store: its existing one, or a new field.
func (p *Plan) locate(f *scan.Finding, into, name string) reference.Reference {
	if s := f.Store; s.State == secretloc.Current && s.Field != "" && !strings.ContainsAny(s.Path+s.Field, "#{}\r\n") {
		if s.Mount == p.mount+"/" {
			return reference.Reference{Path: reference.Path(strings.TrimPrefix(s.Path, s.Mount)), Field: s.Field}
		}
		if s.Read != "" { // in another kv mount, or a database password, whose copy would soon be stale
			at := reference.OfAPI(s.Read)
			if s.Read == s.Path && s.Field == "password" {
				p.Users = sliceops.AppendNew(p.Users, p.Reference(reference.Reference{Path: at, Field: "username"}))
			}
			return reference.Reference{Path: at, Field: s.Field}
		}
	}
	return p.newField(f.Place.Path, into, name, f.Secret)
}

// newField returns a field of a file's secret that has no other value.
func (p *Plan) newField(file, into, name string, value redact.Bytes) reference.Reference {
	path := secretPath(into, file)
	ref := reference.Reference{Path: reference.Path(path)}
	ref.Field = p.uniqueName(strings.ToLower(name), func(field string) bool {
		return p.reserve(path+"#"+field) && (p.other == nil || !p.other(path, field, value.Expose()))
	})
	return ref
}

// reserve reserves a name, and returns false if it is already taken.
func (p *Plan) reserve(name string) bool {
	free := !p.taken[name]
	p.taken[name] = true
	return free
}

// variable adds a variable and returns its name. It reuses an existing variable with the same text.
func (p *Plan) variable(environment, name, text string) string {
	wanted := Variable{environment, name, text}
	if slices.Contains(p.Variables, wanted) || slices.Contains(p.existing, wanted) {
		return name
	}
	name = p.uniqueName(name, func(name string) bool { return p.reserve(environment+"$"+name) && !p.has(environment, name) })
	p.Variables = append(p.Variables, Variable{environment, name, text})
	return name
}

// has reports whether conclave.hcl has a variable of this name.
func (p *Plan) has(environment, name string) bool {
	return slices.ContainsFunc(p.existing, func(v Variable) bool { return v.Environment == environment && v.Name == name })
}

// shared returns the name of a variable for a move's value, which other files may share.
func (p *Plan) shared(m *Move) string {
	for _, v := range slices.Concat(p.existing, p.Variables) {
		if v.Environment == "" && v.text == m.replacement {
			return v.Name
		}
	}
	return p.variable("", variableOf(m.name), m.replacement)
}

// variableOf derives a variable name from a value's name.
func variableOf(name string) string {
	variable, err := reference.Variable("", name)
	if err != nil || reference.Steers(variable) {
		return "SECRET"
	}
	return variable
}

// uniqueName returns name, with a numeric suffix if name is taken.
func (p *Plan) uniqueName(name string, isFree func(string) bool) string {
	for n := 2; ; n++ {
		if isFree(name) {
			return name
		}
		name = strings.TrimRight(name, "0123456789_") + fmt.Sprintf("_%d", n)
	}
}

// whyUnmovable says why a finding cannot be moved, or returns "".
func whyUnmovable(f *scan.Finding, to Place) string {
	value := f.Secret.Expose()
	switch {
	case inHistory(f) && to.History == nil:
		return onlyInHistory + "; if it is still in use, --history moves it"
	case inHistory(f) && to.Moved != nil && to.Moved(f):
		return "it was moved already, and stays in the git history: rotate the secret"
	case !inHistory(f) && (f.Place.Gone || f.Place.Path == ""):
		return onlyInHistory
	case strings.Contains(f.Place.Path, "!/"):
		return "it is inside an archive"
	case isState.MatchString(f.Place.Path):
		return "Terraform writes this file: restrict access to it, and rotate the secret"
	case bytes.ContainsAny(value, "\r\n"):
		return "it has several lines: store it with 'conclave kv put PATH FIELD=@FILE'"
	case bytes.ContainsAny(value, "\\"):
		return "it has a backslash, whose meaning depends on the file"
	}
	return f.Cure()
}

const onlyInHistory = "it is only in the git history, which stays in every clone: rotate the secret at its provider"

type kind uint8

const (
	config    kind = iota // gets a reference, which 'conclave agent inject' fills in
	settings              // NAME=value lines, which move to conclave.hcl
	variables             // its consumer expands ${NAME}
	code
)

var (
	isState    = lazyregexp.New(`(?i)\.tfstate(\.[^/]*)?$`)
	isSettings = lazyregexp.New(`(?i)(^|/)(\.env[^/]*|[^/]+\.env)$`)
	ofMaven    = lazyregexp.New(`(^|/)(pom|settings)\.xml$`)
	// hasVariables matches the files of npm, yarn, docker compose, Spring and Maven.
	hasVariables = lazyregexp.New(
		`(?i)(^|/)((pom|settings)\.xml|\.npmrc|\.yarnrc\.yml|(docker-)?compose[^/]*\.ya?ml|(application|bootstrap)(-[^/]+)?\.(ya?ml|properties))$`)
	isCode = lazyregexp.New(
		`(?i)\.(go|py|ipynb|rb|erb|php|pl|js|mjs|cjs|jsx|ts|mts|cts|tsx|vue|svelte|java|jsp|kt|kts|scala|groovy|gradle|c|h|cc|cpp|hpp|cs|cshtml|vb|rs|swift|m|lua|ex|exs|erl|clj|hs|ml|r|jl|dart|sh|bash|zsh|fish|ps1|psm1|bat|cmd|sql|tf)$` +
			`|(^|/)((docker|container|make|gnumake|jenkins|vagrant|rake|gem|just|proc|tilt)file[^/]*|\.gitlab-ci[^/]*\.yml|(azure|bitbucket)-pipelines[^/]*\.yml|\.travis\.yml|\.drone\.yml)$` +
			`|(^|/)\.(github|gitlab|circleci)/`)
	// templateActions matches template actions of Helm, Jinja and others, which would fail on Conclave's references.
	templateActions = lazyregexp.New(`\{%|\{\{[^{}]*\}\}`)
)

func kindOf(path string, text []byte) kind {
	switch {
	case isSettings.MatchString(path):
		return settings
	case isCode.MatchString(path):
		return code
	case hasVariables.MatchString(path):
		return variables
	}
	for _, action := range templateActions.FindAllStringSubmatch(string(text), -1) {
		if !strings.Contains(action[0], "conclave:") {
			return code
		}
	}
	return config
}

// IsSettings reports whether a file has only variables, like .env. Anything that looks like a secret there is treated as one.
func IsSettings(path string) bool { return isSettings.MatchString(path) }

// secretPath returns the secret path for a file: config/prod.yaml maps to shop/config/prod.
func secretPath(into, file string) string {
	if !strings.HasPrefix(path.Base(file), ".") { // .env.staging keeps its extension
		file = strings.TrimSuffix(file, path.Ext(file))
	}
	parts := strings.Split(file, "/")
	for i, part := range parts {
		parts[i] = strings.Trim(unusual.ReplaceAllString(part, "-"), "-.")
	}
	parts = sliceops.Remove(parts, "")
	return strings.Trim(into, "/") + "/" + strings.Join(parts, "/")
}

var unusual = lazyregexp.New(`[^A-Za-z0-9._-]+`)

const (
	defaultMount = "secret" // the default mount of references
	opening      = "{{conclave:"
)

// Reference formats a reference for templates and project files.
func (p *Plan) Reference(r reference.Reference) string {
	if p.mount != defaultMount {
		r.Path = r.Path.In(p.mount)
	}
	return opening + r.String() + "}}"
}
