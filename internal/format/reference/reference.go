// Package reference parses references to secrets in command arguments, project files and templates.
// docs/guides/secret-injection.md describes them for users.
//
// The package never reads secrets: the caller of Text.Fill supplies the values.
//
// Start reading at Reference, then Text.
package reference

import (
	"errors"
	"fmt"
	"strings"
)

// A Reference names one field of a secret: PATH#FIELD. A short one has no Path, and names a variable: see ParseValue.
type Reference struct {
	Path  Path
	Field string
}

func (r Reference) String() string { return strings.TrimPrefix(string(r.Path)+"#"+r.Field, "#") }

// Braced returns the reference as a Text has it.
func Braced(r Reference) string { return "{{conclave:" + r.String() + "}}" }

// Errors of references. Their texts quote nothing, because a secret may have been
// pasted in place of its path.
var (
	ErrNoField = errors.New("a reference needs a field after a #, as in app/db#password")
	ErrNoPath  = errors.New("a reference needs a path before the #, as in app/db#password")
)

// Parse reads PATH#FIELD. The first # ends the path.
func Parse(s string) (Reference, error) {
	path, field, _ := strings.Cut(strings.TrimSpace(s), "#")
	switch {
	case path == "":
		return Reference{}, ErrNoPath
	case field == "":
		return Reference{}, ErrNoField
	}
	return Reference{Path(path), field}, nil
}

// Variable derives an environment variable's name from a field name: upper case, with _ for other characters. So db-password
// becomes DB_PASSWORD.
func Variable(prefix, field string) (string, error) {
	name := prefix + strings.Map(func(r rune) rune {
		switch {
		case 'a' <= r && r <= 'z':
			return r - 'a' + 'A'
		case 'A' <= r && r <= 'Z', '0' <= r && r <= '9':
			return r
		}
		return '_'
	}, field)
	if !IsVariable(name) {
		return "", fmt.Errorf("%q is not a valid variable name: it starts with a digit", name)
	}
	return name, nil
}

// IsVariable reports whether name is a valid shell variable name.
func IsVariable(name string) bool {
	for i, c := range []byte(name) {
		letter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || c == '_'
		if !letter && (i == 0 || c < '0' || '9' < c) {
			return false
		}
	}
	return name != ""
}

// Steers reports whether a variable controls which program runs or what code it loads, as PATH and LD_PRELOAD do. Invariant: such
// a variable is never set from a field name alone. Otherwise anyone who may write a secret could run code wherever it is
// injected.
func Steers(name string) bool {
	switch name {
	case "PATH", "HOME", "PWD", "SHELL", "IFS", "BASH_ENV", "NODE_OPTIONS", "PYTHONPATH", "PERL5OPT", "RUBYOPT", "JAVA_TOOL_OPTIONS":
		return true
	}
	for _, prefix := range []string{"LD_", "DYLD_", "CONCLAVE_"} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

// NeedsAllow is Steers for the variables of an environment. It adds those that send a Docker command's secrets to another engine.
func NeedsAllow(name string) bool {
	return Steers(name) || name == "DOCKER_HOST" || name == "DOCKER_CONTEXT" || name == "DOCKER_CONFIG"
}

// NameRule describes IsName.
const NameRule = "a name begins with a letter or _, and has letters, digits, _, -, . and :"

var separators = strings.NewReplacer(".", "0", "-", "0", ":", "0")

// IsName reports whether an environment can have a variable of this name. Some programs read names that a shell cannot set.
func IsName(name string) bool { return IsVariable(separators.Replace(name)) }
