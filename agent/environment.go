package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/dotenv"
	"github.com/conclave-secrets/conclave/internal/format/reference"
)

// environment returns the resolved variables of PROJECT/ENVIRONMENT. The cluster reports a change in any of their parts as a change of
// the one path.
func (r *renderer) environment(text string) (map[string]any, error) {
	name, err := environments.ParseSelection(text)
	if err != nil {
		return nil, safeError{err}
	}
	s, err := r.secret(query{path: name.Path()})
	if err != nil {
		return nil, err
	}
	var resolved environments.Resolved
	raw, err := json.Marshal(s.Data)
	if err == nil {
		err = json.Unmarshal(raw, &resolved)
	}
	if err != nil {
		return nil, err
	}
	variables := map[string]any{}
	for variable, value := range resolved.Variables {
		if variables[variable], err = asText(value.Bytes()); err != nil {
			return nil, err
		}
	}
	for _, warning := range s.Warnings {
		r.Tell(true, name.String()+": "+warning)
	}
	return variables, nil
}

// toDotenv formats its last argument, a map, as a .env file. The others name the variables that may control which code runs. It omits
// any other such variable: failing would withhold the rest, although a rotation counts them as delivered.
func (r *renderer) toDotenv(args ...any) (string, error) {
	var variables map[string]any
	if len(args) > 0 {
		variables, _ = args[len(args)-1].(map[string]any)
	}
	if variables == nil {
		return "", safeError{errors.New("toDotenv takes a map, such as the result of environment")}
	}
	var entries []dotenv.Entry
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		value, isString := variables[name].(string)
		switch {
		case !reference.IsName(name): // the keys of an arbitrary map may be secret
			return "", safeError{errors.New("toDotenv has a key that is not a valid variable name")}
		case strings.Contains(name, ":"):
			r.Tell(true, "toDotenv omits a variable, because a .env file cannot hold a name with a colon: use toJSON")
			continue
		case !isString || !dotenv.IsText(value):
			return "", safeError{fmt.Errorf("the value of %s is not text, so a .env file cannot hold it", name)}
		case reference.NeedsAllow(name) && !in(args[:len(args)-1], name):
			r.Tell(true, fmt.Sprintf("%s is omitted, because it controls which code runs; to allow it, write toDotenv %[1]q", name))
			continue
		}
		entries = append(entries, dotenv.Entry{Name: name, Value: value})
	}
	text, err := dotenv.Format(entries)
	for _, warning := range dotenv.Warnings(text) {
		r.Tell(true, "toDotenv: "+warning)
	}
	return asText(text, err)
}

// hasLostItsSecrets reports whether a path is an environment that had variables, and now has no secret at all, as after a restore.
func hasLostItsSecrets(path string, before, now *Secret) bool {
	if !strings.HasPrefix(path, environments.Path) || before == nil || now == nil {
		return false
	}
	variables, _ := before.Data["variables"].(map[string]any)
	return len(variables) > 0 && now.Data["no_secrets"] == true
}
