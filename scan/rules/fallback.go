package rules

import (
	_ "embed" // for go:embed
	"slices"
	"strings"
	"unicode"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/rules/detect"
)

//go:embed fallback.toml
var fallback string

const (
	djangoRule  = "django-secret-key"
	commandRule = "generic-command-argument"
)

// fallbackRules has the IDs of the rules in fallback.toml. Those that are true match words too, so only a random-looking value counts.
var fallbackRules = map[string]bool{"putty-private-key": false, djangoRule: false, "generic-hex-key": false, "generic-authorization-scheme": true,
	"desktop-client-password": false, "client-file-password": false, commandRule: true, "generic-call-argument": true, "generic-client-key": true,
	"registry-url-credential": false, "registry-url-token": true, "unseal-command-key": false, "unseal-script-key": true}

var (
	djangoKey = lazyregexp.New(`(?:django-insecure-)?[a-z0-9!@#$%^&*(_=+)-]{50}`)
	// scripts matches files in which a command runs, and is no example.
	scripts = lazyregexp.New(`(?i)\.((ba|z|k)?sh|bat|cmd|ps1|ya?ml)$|(^|/)((docker|container|make)file[^/]*|\.\w+_history)$`)
	// compound matches names and paths that are made of words, with a number at most at the end of each.
	compound = lazyregexp.New(`^[A-Za-z]{2,}[0-9]{0,3}(?:[._/:-]+[A-Za-z]+[0-9]{0,3})+$`)
)

// isDjangoKey reports whether Django could have generated a value. A name or an expression of that length has fewer digits and symbols.
func isDjangoKey(value string) bool {
	if len(value) < 50 || djangoKey.FindString(value) != value {
		return false
	}
	changes := 0 // between letters and other characters
	for i := 1; i < len(value); i++ {
		if ('a' <= value[i]) != ('a' <= value[i-1]) {
			changes++
		}
	}
	return changes >= 14 && strings.ContainsAny(value, "0123456789") && strings.ContainsAny(value, "!@#$%^&*(=+)")
}

// decodedDjangoKey reports whether a match is a Django key in which %45 was taken for an escape.
func decodedDjangoKey(f detect.Finding) bool {
	return f.Decoded && strings.HasPrefix(f.Rule, "generic-") && isDjangoKey(djangoKey.FindString(f.Lines))
}

// weakFallback reports whether the match of a fallback rule is too much like a word or a name.
func weakFallback(path string, f detect.Finding) bool {
	if !fallbackRules[f.Rule] || f.Rule == commandRule && scripts.MatchString(path) {
		return f.Rule == djangoRule && !isDjangoKey(f.Secret)
	}
	return !random(f.Secret, 6) && !mixedCase(f.Secret) || compound.MatchString(f.Secret) && !scrambled(f.Secret)
}

// mixedCase reports whether a long value has more capitals than a name in camel case, and is not all capitals.
func mixedCase(value string) bool {
	capitals := 0
	for _, r := range value {
		if unicode.IsUpper(r) {
			capitals++
		}
	}
	return len(value) >= 12 && 3*capitals > len(value) && value != strings.ToUpper(value)
}

func isFallback(m scan.Match) bool {
	_, is := fallbackRules[m.Rule]
	return is
}

// withFallbacks adds the matches of fallback rules whose secrets overlap no other in their line. A Django key completes a match of its part.
func withFallbacks(found, fallbacks []scan.Match) []scan.Match {
	if len(fallbacks) == 0 {
		return found
	}
	inLine := map[int][]int{}
	for i, m := range found {
		inLine[m.Line] = append(inLine[m.Line], i)
	}
	for _, m := range fallbacks {
		others := inLine[m.Line]
		at := slices.IndexFunc(others, func(i int) bool {
			return strings.Contains(found[i].Secret, m.Secret) || strings.Contains(m.Secret, found[i].Secret)
		})
		if at < 0 {
			found, inLine[m.Line] = append(found, m), append(others, len(found))
		} else if part := &found[others[at]]; m.Rule == djangoRule && len(part.Secret) < len(m.Secret) {
			part.Secret, part.Column = m.Secret, m.Column
		}
	}
	return found
}
