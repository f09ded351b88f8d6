package scan

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
)

// A Match is what a rule has found in a text.
type Match struct {
	Rule   string // its id, such as "github-pat"
	Title  string // a description of the rule
	Secret string
	Line   int // within the text, from 1
	Column int // in bytes, from 1
	// Begun is how many lines above Line the rule's match starts. gitleaks identifies a finding by that line.
	Begun int
	// Sure is the rule's confidence.
	Sure Confidence
	// Kind is the type of secret. If empty, it is derived from the rule's ID.
	Kind Kind
	// Structural is true if the file's structure identifies the secret, rather than its format.
	Structural bool
	// Harmless is true if Secret is a placeholder, a reference, or the encoding of a secret that was already found. It overrides
	// rules that guess by name.
	Harmless bool
}

// Confidence is how likely a rule's match is a real secret.
type Confidence string

// The levels of confidence.
const (
	Low    Confidence = "low" // an assignment that looks like a password
	Medium Confidence = "medium"
	High   Confidence = "high" // the secret has a distinctive format
)

// A Finding is a leaked secret.
type Finding struct {
	// ID is the same for the same value in the same file, in every scan with the same key.
	ID string `json:"id"`
	// Fingerprint identifies the value across locations, in all scans with the same key. Without the key it cannot be tested against
	// guesses.
	Fingerprint string       `json:"fingerprint"`
	Rule        string       `json:"rule"`
	Title       string       `json:"title"`
	Kind        Kind         `json:"kind"`
	Sure        Confidence   `json:"confidence"`
	Secret      redact.Bytes `json:"-"`
	Masked      string       `json:"masked"`
	Place       Place        `json:"place"`
	Times       int          `json:"times"` // how often the value was found in this file
	Risk        Risk         `json:"risk"`
	Store       Stored       `json:"store,omitzero"`
	// Opens lists the SSH accounts that accept a private key, if authorized_keys files were given.
	Opens []string `json:"opens,omitempty"`
	// Preset, unless zero, is the score and reason of a finding that is not a leak, such as a value in another store. A Tracer sets it.
	Preset Risk `json:"-"`

	// byRule and bySource count the matches by rules and by the source. Both may match the same occurrence.
	rules            []string // all rules that matched it
	begun            int      // see Match
	byRule, bySource int
	named            Place // where its rule matched
	specificity      int   // the specificity of its rule; see specificityOf
}

// FoundBy reports whether a rule matched the finding, even if it is reported under another.
func (f *Finding) FoundBy(rule string) bool { return f.Rule == rule || slices.Contains(f.rules, rule) }

// Names returns the identifiers under which gitleaks and Betterleaks may know a finding, such as "github-pat:12". There can be
// several, because several rules can match and the line can differ between commits.
func (f *Finding) Names() []string {
	var all []string
	for _, rule := range append([]string{f.Rule}, f.rules...) {
		for _, line := range []int{f.Place.Line, f.Place.FirstLine} {
			for _, n := range []int{line, line - f.begun} {
				if name := rule + ":" + strconv.Itoa(n); n > 0 && !slices.Contains(all, name) {
					all = append(all, name)
				}
			}
		}
	}
	return all
}

// Stored describes a leaked value's status in the store: its state, its most severe location, and how to rotate it.
type Stored struct {
	secretloc.State `json:"state"`
	Mount           string `json:"mount,omitempty"` // ends in a slash; empty if the caller may not see it
	Path            string `json:"path,omitempty"`  // with the mount
	Field           string `json:"field,omitempty"`
	Version         uint64 `json:"version,omitempty"`
	Name            string `json:"name,omitempty"` // identifies the value for all callers of this cluster
	// Revoked means that the cluster has revoked the value at its provider, so the finding is closed.
	Revoked bool `json:"revoked,omitempty"`
	// Token names the owner if the value is a valid token of this cluster.
	Token string `json:"token,omitempty"`
	// Replace is the command that rotates the secret or revokes the token. It is empty if the cluster cannot do that.
	Replace string `json:"replace,omitempty"`
	// Read is the API path that reads the secret. It is empty if only the cluster uses the secret, as with a database's root
	// password.
	Read string `json:"read,omitempty"`
	// Readers lists who has read the secret, most recent first. They need the new value after a rotation.
	Readers []Reader `json:"readers,omitempty"`
}

// mask shows enough of a secret to recognize it, but too little to use it or guess the rest.
func mask(secret string) string {
	const shown = 4
	flat := strings.Join(strings.Fields(secret), " ")
	if strings.HasPrefix(flat, "-----BEGIN") {
		head, _, _ := strings.Cut(flat[5:], "-----")
		return "-----" + head + "-----…"
	}
	if utf8.RuneCountInString(flat) < 6*shown || !utf8.ValidString(flat) {
		return "****"
	}
	letters := []rune(flat)
	return string(letters[:shown]) + "****"
}

// Reader is an identity that has read a secret.
type Reader struct {
	Who  string    `json:"who"`
	Last time.Time `json:"last"`
}

// PublicID identifies a finding for everyone who scans the same source. It is derived from the rule, the file, and 16 bits of the
// value's hash. So a new value in the same place is a new finding, and guessing reveals nothing: 150 of ten million guesses
// match.
func (f *Finding) PublicID() string {
	value := sha256.Sum256(f.Secret.Expose())
	path := f.Place.Path
	if f.Place.Lost { // its path may become unknown after git gc
		path = ""
	}
	return fingerprint(value[:2], f.Rule, path)
}

// fingerprint returns a keyed hash of a value, or of a value and its file.
func fingerprint(key []byte, parts ...string) string {
	mac := hmac.New(sha256.New, key)
	for _, p := range parts {
		// A length before each part keeps ("ab", "c") and ("a", "bc") apart.
		var n [8]byte
		for i, l := 0, len(p); l > 0; i, l = i+1, l>>8 {
			n[i] = byte(l)
		}
		mac.Write(n[:])
		mac.Write([]byte(p))
	}
	return hex.EncodeToString(mac.Sum(nil)[:16])
}
