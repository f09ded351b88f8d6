package destination

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/format/kubesecret"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// A kind has the rules of a type of destination.
type kind struct {
	connection connection.Type
	target     *lazyregexp.Regexp // nil: it has none
	targetIs   string
	// perField destinations have an object for each field, and the others one for each secret.
	perField bool
	// spell turns a path into the destination's spelling, and nameRule returns the rule that the result breaks.
	spell    func(string) string
	nameRule func(string) string
	maxName  int
	maxValue int // bytes
	maxNames int // at one place; 0: no limit that a sync would reach
	// reuseDelay is for how long a deleted name cannot be created.
	reuseDelay time.Duration
}

// The limits of a value in the two tiers of Parameter Store, in bytes.
const MaxStandardParameter, maxAdvancedParameter = 4096, 8192

var kinds = map[string]kind{
	"aws-sm": {connection: connection.AWS, spell: replacing("/_+=.@-", '-', nil), maxName: 512, maxValue: 65536},
	"aws-ssm": {connection: connection.AWS, perField: true, maxName: 900, maxValue: MaxStandardParameter, nameRule: parameterRule, reuseDelay: 30 * time.Second,
		spell: func(path string) string { return "/" + strings.TrimLeft(replacing("/_.-", '-', nil)(path), "/") }},
	"kubernetes": {connection: connection.Kubernetes, target: lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`), targetIs: "a namespace",
		spell: replacing(".-", '-', unicode.ToLower), nameRule: kubernetesRule, maxName: 253},
	"github": {connection: connection.GitHub, target: lazyregexp.New(`^[\w-]+/[\w.-]*\w[\w.-]*$`), targetIs: "OWNER/REPOSITORY",
		perField: true, spell: replacing("_", '_', unicode.ToUpper), nameRule: gitHubRule, maxName: 255, maxValue: 48 << 10, maxNames: 100},
	"gitlab": {connection: connection.GitLab, target: lazyregexp.New(`^\w[\w.-]*(/\w[\w.-]*)*$`), targetIs: "a project's path or ID",
		perField: true, spell: replacing("_", '_', unicode.ToUpper), maxName: 255, maxValue: 10_000},
	"webhook": {connection: connection.Webhook, spell: func(path string) string { return path }, maxName: 2048, maxValue: 1 << 20},
}

// replacing returns a function that keeps ASCII letters, digits and some signs, and replaces any other character.
func replacing(signs string, by rune, toCase func(rune) rune) func(string) string {
	return func(path string) string {
		return strings.Map(func(r rune) rune {
			switch {
			case r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(signs, r):
				return by
			case toCase != nil:
				return toCase(r)
			}
			return r
		}, path)
	}
}

// brokenRule returns the rule for names that a name breaks, or "".
func (k kind) brokenRule(name string) string {
	if len(name) > k.maxName {
		return fmt.Sprintf("a name has at most %d characters", k.maxName)
	} else if k.nameRule != nil {
		return k.nameRule(name)
	}
	return ""
}

func parameterRule(name string) string {
	path := strings.ToLower(strings.TrimPrefix(name, "/"))
	switch levels := strings.Split(path, "/"); {
	case strings.HasPrefix(path, "aws") || strings.HasPrefix(path, "ssm"):
		return "names that begin with aws or ssm are reserved"
	case len(levels) > 15:
		return "a hierarchy has at most 15 levels"
	case slices.Contains(levels, ""):
		return "a level of a hierarchy cannot be empty"
	}
	return ""
}

func kubernetesRule(name string) string {
	if !kubesecret.ValidName(name) {
		return "each part between dots begins and ends with a letter or digit"
	}
	return ""
}

func gitHubRule(name string) string {
	if strings.HasPrefix(name, "GITHUB_") || strings.IndexFunc(name, unicode.IsDigit) == 0 {
		return "a name cannot begin with a digit or GITHUB_"
	}
	return ""
}
