package rules

import (
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/scan/rules/detect"
)

// The lock files that Betterleaks skips, as its prefilter writes them. They record the URL of each package, with any credential in it.
const (
	nodeLockFiles   = `(?:^|/)(?:bun\.lockb?|deno\.lock|npm-shrinkwrap\.json|package-lock\.json|pnpm-lock\.yaml|yarn\.lock)$`
	pythonLockFiles = `(?:^|/)(?:Pipfile|poetry)\.lock$`
)

var (
	// withLockFiles removes them from the prefilter, except for Bun's binary one.
	withLockFiles  = strings.NewReplacer(nodeLockFiles, `(?:^|/)bun\.lockb$`, "`"+pythonLockFiles+"`,", "")
	largeLockFiles = lazyregexp.New(nodeLockFiles + "|" + pythonLockFiles)
	// publicDownload matches the start of a URL at a public registry, which has no credential.
	publicDownload = lazyregexp.New(`^(registry\.(npmjs\.org|yarnpkg\.com)|files\.pythonhosted\.org)/[^?]*$`)
)

// linesWithPrivateURLs empties the lines of a lock file that have no URL, or only one of a public registry. They are nearly all of it, and
// their hashes and package names look like secrets.
func linesWithPrivateURLs(text string) string {
	var kept strings.Builder
	for line := range strings.Lines(text) {
		if _, rest, has := strings.Cut(line, "://"); has && (strings.Contains(rest, "://") || !publicDownload.MatchString(rest)) {
			kept.WriteString(line)
		} else {
			kept.WriteByte('\n')
		}
	}
	return kept.String()
}

// credentialStart matches a URL up to its password, or up to the value of a parameter.
var credentialStart = lazyregexp.New(`:\\?/\\?/(?:[^/@\s"']*:|[^\s"'#]*[?&][\w-]+=)$`)

// inURL reports whether a secret is the password or a parameter of a URL.
func inURL(f detect.Finding) bool {
	before, _, found := strings.Cut(f.Lines, f.Secret)
	return found && credentialStart.MatchString(before)
}
