package rules

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/scan"
)

var (
	// foreignPassword matches the word "password" in other languages.
	foreignPassword = lazyregexp.New(`(?i)^(?:passwort|kennwort|mot-?de-?passe|contraseña|contrasenya|senha|palavra-passe|wachtwoord|lösenord|passord` +
		`|adgangskode|salasana|hasło|heslo|jelszó|parola|parolă|şifre|lozinka|geslo|slaptažodis|parool)$`)
	// languageFile matches files that are named after a language: de.json, Login_pt_BR.properties
	languageFile = lazyregexp.New(`(?:^|[/_.])(?:ar|bg|cs|da|de|el|en|es|et|fi|fr|he|hr|hu|it|ja|ko|lt|lv|nb|nl|pl|pt|ro|ru|sk|sl|sr|sv|tr|uk|vi|zh)` +
		`(?:[_-][A-Z]{2})?\.(?:json|ya?ml|properties|[jt]s|php|ini|toml)$`)
	// stagedFile matches settings whose suffix is a country or a stage instead: config.de.json, application_it.properties
	stagedFile = lazyregexp.New(`(?i)(?:conf|setting|application|secret|credential|env|values|database)[^/]*$`)
	plainWord  = lazyregexp.New(`^\pL\p{Ll}+(?:[ '-]\pL\p{Ll}*)*$`)
	scriptName = lazyregexp.New(`^(?:\.{0,2}/)?(?:[\w.@-]+/)*[A-Za-z_-]+[0-9]{0,2}(?:[._-][a-z]+[0-9]{0,2})*\.(?:[cm]?[jt]s|sh|bash|py|rb|php|ps1|bat)$`)
	// packageManifest and scriptsBlock match the commands of a package, up to the end of their object.
	packageManifest = lazyregexp.New(`(?:^|/)(?:package|composer)\.json$`)
	scriptsBlock    = lazyregexp.New(`"(?:scripts|bin)"\s*:\s*\{(?:[^"{}]|"(?:[^"\\]|\\.)*")*`)
)

// withoutLabels drops generic matches that are translations, or the names of scripts and commands.
func withoutLabels(path, text string, all []scan.Match) []scan.Match {
	if len(all) == 0 {
		return all
	}
	translation := translated.MatchString(path) || languageFile.MatchString(path) && !stagedFile.MatchString(path)
	var blocks [][]int
	if packageManifest.MatchString(path) {
		blocks = scriptsBlock.FindAllStringIndex(text, 4)
	}
	return slices.DeleteFunc(all, func(m scan.Match) bool {
		if !strings.HasPrefix(m.Rule, "generic-") {
			return false
		}
		return foreignPassword.MatchString(m.Secret) || scriptName.MatchString(m.Secret) || translation && plainWord.MatchString(m.Secret) ||
			slices.ContainsFunc(blocks, func(at []int) bool { return startsCommand(text[at[0]:at[1]], m.Secret) })
	})
}

// startsCommand reports whether a value is the start of a command in a block of scripts, and so no argument.
func startsCommand(block, value string) bool {
	return strings.Contains(block, `": "`+value) || strings.Contains(block, `":"`+value)
}
