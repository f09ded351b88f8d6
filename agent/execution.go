package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"text/template"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// An execution is one run of a template, with what it read and what it produced. A template is executed again only when an input
// has changed. Otherwise one that uses timestamp or sprig_bcrypt would rewrite its file and run its command in every round.
type execution struct {
	ctx      context.Context
	template *parsedTemplate
	before   map[string]secretInput // the secrets of the last execution that was written
	deadline time.Time
	depth    int // of executeTemplate calls
	scratch  scratch
	listed   map[string]bool // API paths of the keys that listings have returned
	omitted  map[string]bool // those of them that are deleted

	secrets map[string]secretInput // by query name
	files   map[string]string      // contents by path

	text    []byte
	trimmed bool     // text is a KRL, and the template has printed white space around it
	others  []output // from writeToFile, and not written yet
	deleted error    // a secret is deleted, and text has its last value
	err     error
}

// A secretInput is a secret as an execution saw it.
type secretInput struct {
	source *watchedSecret
	value  *Secret // nil if it was unavailable
	used   *Secret // value, or the last value of a deleted secret
}

// errOmitted restarts an execution, whose listings then omit a deleted secret.
var errOmitted = errors.New("a listed secret is deleted")

// execute runs a template. It writes nothing.
func (r *renderer) execute(ctx context.Context, t *parsedTemplate) *execution {
	e := &execution{ctx: ctx, template: t, before: t.written, deadline: time.Now().Add(r.timeLimit),
		listed: map[string]bool{}, omitted: map[string]bool{}, secrets: map[string]secretInput{}, files: map[string]string{}}
	r.running = e
	for {
		text := &boundedText{execution: e}
		e.scratch, e.others, e.deleted = scratch{}, nil, nil
		switch err := t.parsed.Execute(text, nil); {
		case errors.Is(err, errOmitted):
			continue
		case err != nil:
			e.err = withoutValues(err)
		default:
			e.text, e.err = trimKRL(text.buffer.Bytes())
			e.trimmed = len(e.text) < text.buffer.Len()
		}
		return e
	}
}

// outdated reports whether executing the template again could give another result.
func (e *execution) outdated() bool {
	if e == nil || e.err != nil && (!errors.Is(e.err, errTooSlow) || time.Since(e.deadline) > retrySlowAfter) {
		return true
	}
	for _, input := range e.secrets {
		now, _, err := input.source.value()
		if !sameSecret(now, input.value) || err != nil && !errors.Is(err, client.ErrNotFound) {
			return true
		}
	}
	for name, text := range e.files {
		if now, err := readInput(name); err != nil || now != text {
			return true
		}
	}
	return false
}

func sameSecret(a, b *Secret) bool {
	if a == b || a == nil || b == nil {
		return a == b
	}
	other := *b
	other.RequestID = a.RequestID
	return reflect.DeepEqual(*a, other)
}

// statefulFunctions returns the template functions that use the running execution.
func (r *renderer) statefulFunctions() template.FuncMap {
	return template.FuncMap{
		"secret": func(path string, fields ...string) (*Secret, error) {
			return r.secret(query{path: path, fields: fields})
		},
		"secrets":     r.list,
		"environment": r.environment,
		"toDotenv":    r.toDotenv,
		"pkiCert":     r.pkiCert,
		"scratch":     func() scratch { return r.running.scratch },
		"file":        func(name string) (string, error) { return r.running.file(name) },
		"executeTemplate": func(name string, data ...any) (string, error) {
			return r.running.executeTemplate(name, append(data, nil)[0])
		},
		"writeToFile": func(name, user, group, mode string, rest ...string) (string, error) {
			return "", r.running.writeToFile(File{Path: name, Owner: strings.TrimSuffix(user+":"+group, ":")}, mode, rest)
		},
	}
}

// read returns a secret and its API path, and records it as an input. Waiting for the cluster does not count as execution time.
func (r *renderer) read(q query) (_ *Secret, path string, err error) {
	e, began := r.running, time.Now()
	source, err := r.watch(e.ctx, q)
	e.deadline = e.deadline.Add(time.Since(began))
	if err != nil {
		return nil, "", err
	}
	s, path, err := source.value()
	if _, seen := e.secrets[q.name()]; !seen { // if it changes during the execution, the first value makes that outdated
		e.secrets[q.name()] = secretInput{source, s, s}
	}
	return s, path, err
}

// secret returns a copy of a secret, because functions such as sprig_set change their argument. A deleted secret does not stop the
// rest of a template: a listing omits it, and otherwise it keeps the value that the file already has.
func (r *renderer) secret(q query) (*Secret, error) {
	e := r.running
	s, path, err := r.read(q)
	if last := e.before[q.name()]; err == nil && hasLostItsSecrets(path, last.used, s) {
		e.secrets[q.name()] = secretInput{last.source, s, last.used}
		e.deleted = fmt.Errorf("all secrets of %s are gone; the file keeps their last values", strings.TrimPrefix(path, environments.Path))
		s = last.used
	}
	if errors.Is(err, client.ErrNotFound) {
		if e.listed[path] && !e.omitted[path] {
			e.omitted[path] = true
			return nil, errOmitted
		}
		if last := e.before[q.name()]; last.used != nil {
			s, e.deleted, err = last.used, fmt.Errorf("%w; the file keeps that secret's last value", err), nil
			e.secrets[q.name()] = secretInput{last.source, nil, s}
		}
	}
	if err != nil {
		return nil, safeError{err}
	}
	own := *s
	own.Data, _ = cloneJSON(s.Data).(map[string]any)
	return &own, nil
}

func cloneJSON(value any) any {
	switch v := value.(type) {
	case []any:
		v = slices.Clone(v)
		for i := range v {
			v[i] = cloneJSON(v[i])
		}
		return v
	case map[string]any:
		v = maps.Clone(v)
		for name := range v {
			v[name] = cloneJSON(v[name])
		}
		return v
	}
	return value
}

func (r *renderer) list(directory string) ([]string, error) {
	s, at, err := r.read(query{path: directory, list: true})
	if err != nil {
		return nil, safeError{err}
	}
	e := r.running
	return slices.DeleteFunc(s.names(), func(name string) bool {
		key := path.Join(at, name)
		data := strings.Replace(key, "/metadata/", "/data/", 1) // kv version 2
		e.listed[key], e.listed[data] = true, true
		return e.omitted[key] || e.omitted[data]
	}), nil
}

func (e *execution) file(name string) (string, error) {
	text, seen := e.files[name]
	if seen {
		return text, nil
	}
	text, err := readInput(name)
	if err != nil {
		return "", safeError{err}
	}
	e.files[name] = text
	return text, nil
}

func readInput(name string) (string, error) {
	if info, err := os.Stat(name); err == nil && info.Mode().Type() == fs.ModeNamedPipe { // opening it could block for ever
		return "", fmt.Errorf("%s is a pipe", name)
	}
	text, err := bounded.Limit(maxText).ReadFile(name)
	return string(text), err
}

func (e *execution) executeTemplate(name string, data any) (string, error) {
	e.depth++
	defer func() { e.depth-- }()
	if e.depth > maxDepth {
		return "", safeError{fmt.Errorf("executeTemplate is nested more than %d times", maxDepth)}
	}
	if e.template.parsed.Lookup(name) == nil {
		return "", safeError{errors.New("executeTemplate names a template that is not defined")}
	}
	text := &boundedText{execution: e}
	if err := e.template.parsed.ExecuteTemplate(text, name, data); errors.Is(err, errOmitted) {
		return "", errOmitted
	} else if err != nil {
		return "", safeError{withoutValues(err)}
	}
	return text.buffer.String(), nil
}
