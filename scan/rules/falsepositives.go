package rules

import (
	"encoding/base64"
	"encoding/hex"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/fields"
	"github.com/conclave-secrets/conclave/scan/rules/detect"
)

// falsePositive reports whether a finding is no secret.
func falsePositive(path string, f detect.Finding) bool {
	if isDjangoKey(f.Secret) { // its symbols can look like a command or a variable
		return placeholder.MatchString(f.Secret)
	}
	return harmless(f.Secret) || hasSequence(f.Rule, f.Secret) || computed(path, f) || isProseOrName(path, f) || weakFallback(path, f) || decodedDjangoKey(f)
}

// placeholder matches values that declare themselves placeholders. The words are too long to occur in a random value. Angle brackets
// count only on their own, because a password may contain them.
var placeholder = lazyregexp.New(`(?i)example|placeholder|redacted|change[-_ ]?(?:me|this|it)|dummy|\btodo\b|todo:|\{!?\w?\}|^your[-_ ` +
	`]|your[-_ ](?:api|secret|token|pass|key)|x{8}|x{5}\.|0{8}|deadbeef|0123456789|\*{4}|\.{4}|\.{3}$|…|(?:^|\W)<[a-z _-]+>(?:\W|$)`)

// meaningless matches values that reveal nothing: placeholder words, shell variables and commands, search patterns, Maven's default,
// Laravel validation rules, the secrets directory of containers, and versions of packages named token.
var meaningless = lazyregexp.New(`(?i)^(?:[a-z]+[-_ ])*(?:my|our|some|any|new|old|wrong|test)?(?:password|passwd|passphrase|pass|pwd?|secret|token|key)[0-9]{0,3}$` +
	`|^[a-z]*(?:pass(?:wo?r?d?)?|passphrase|secret|token)(?:key)?[0-9]{0,4}$|^(?:(?:[a-z]+[0-9]*|[0-9]+)[-_ ` +
	`])*(?:password|secret|token)(?:[-_ ](?:[a-z]+|[0-9]+))*$|^\(\(.*\)\)$|^p%40ss(?:wor)?d?$|^@/` +
	`|(?-i:^[A-Za-z]?[a-z]*[-_]?[Pp]a[s5$]{2}w[o0]rd[!0-9]*$)|^(?:x?chacha20|aes-?[0-9]{3}|rsa-?[0-9]{4})[-\w]*$` + // Pa55word!, and names of ciphers
	`|^foo(?:[-_ ]?ba[rz])*[0-9]*$|^(?:string|int|boolean|id)!|^/run/secrets/|^\$\$?\(|\[\^|^(?:repo|proxy)(?:pwd|pass)$|^[a-z_]+=$|^(?:required|nullable)(?:\||$)|^(?:npm:|workspace:)?[~^]?v?[0-9]+(?:\.[0-9]+){2}$` +
	`|(?-i:^[A-Za-z][a-z]*(?:[A-Z][a-z]+)*(?:Password|Secret|Token)$|^\$[A-Z_]{3,}|^%[A-Z_]{3,}%)`)

// published matches widely copied example tokens from the OAuth RFCs, GitHub's documentation and JWT tutorials.
var published = lazyregexp.New(
	`gho_16C7e42F292c6912E7710c838347Ae178B4a|2YotnFZFEjr1zCsicMWpAA|tGzv3JOkF0XG5Qx2TlKWIA|SplxlOBeZQQYbYS6WxSbIA|czZCaGRSa3F0M|mF_9\.B5f-4\.1JqM` +
		`|^eyJhbGciOiJub25lI|^eyJ[\w-]+\.eyJ[\w-]+\.$` + // unsigned JWTs
		`|^QWxhZGRpbjpvcGVuIHNlc2FtZQ|\.eyJzdWIiOiIxMjM0NTY3ODkwI|\.eyJzb21lIjoicGF5bG9hZCJ9\.`)

// host matches the host of a URL with a password. The password can be real even if the host is called example.
var host = lazyregexp.New(`(://[^/@\s]*:[^/@\s]+@)[^/\s]+`)

// madeUp matches values composed of words about secrets and tests: apikeyvaluehere, refresh-token-test.
var madeUp = lazyregexp.New(`(?i)^(?:` + fillerWords + `)+([0-9]*)$|^([0-9]+)(?:` + fillerWords + `)+$`)

// fillerWords lists filler words and their separators.
const fillerWords = `my|our|the|an?|some|any|root|not|too|very|another|again|new|old|wrong|api|app|auth|oauth2?|access|refresh|bearer|client|user|admin|secrets?|tokens?|keys?|id|pass|passwords?|passwd|value|here|tests?|testing|fake|mock|sample|demo|valid|invalid|ignored|correct|incorrect|changed|expired|random|something|short|long|strong|secure|phrase|integration|hello|world|base64|foo|ba[rz]|[-_.! ]`

// harmless reports whether a value is not a secret, regardless of its name.
func harmless(value string) bool {
	if digits := madeUp.FindStringSubmatch(value); digits != nil && longestRun(digits[1]+digits[2], 1) == len(digits[1]+digits[2]) { // token12345
		return true
	}
	return isSequences(value) || meaningless.MatchString(value) || published.MatchString(value) || placeholder.MatchString(host.ReplaceAllString(value, "$1"))
}

// hasSequence reports whether a supposedly random token has an ascending or descending run, as invented ones do: 654321, abcdef. One
// in ten thousand real tokens of 64 hexadecimal digits has such a run by chance.
func hasSequence(rule, token string) bool {
	const many = 6
	if humanChosenRules.MatchString(rule) || len(token) < 20 || len(token) > 200 { // a long token can have such a run by chance
		return false
	}
	return longestRun(token, 1) >= many || longestRun(token, -1) >= many
}

// isSequences reports whether a value consists of alphabetical or numerical runs of at least three characters: abcd1234efg567.
func isSequences(value string) bool {
	row := 0
	for i := range len(value) {
		if i > 0 && value[i] != value[i-1]+1 {
			if row < 3 {
				return false
			}
			row = 0
		}
		row++
	}
	return row >= 3
}

// longestRun returns the length of the longest run of characters that each differ from the previous by step.
func longestRun(text string, step int) (most int) {
	row := 0
	for i := range len(text) {
		row++
		if i > 0 && int(text[i])-int(text[i-1]) != step {
			row = 1
		}
		most = max(most, row)
	}
	return most
}

// humanChosenRules matches the rules for human-chosen secrets, in which real values can have such runs.
var humanChosenRules = lazyregexp.New(`^generic-|password|credentials|setting|constant|-dsn$|-file$`)

// shell matches the names of shell scripts.
var shell = lazyregexp.New(`\.(ba|z|k)?sh$`)

// hashedPassword matches settings that correctly hold a password hash: password: $2a$10$…
var hashedPassword = lazyregexp.New(`(?i)passw?(?:or)?d?["']?\s*[:=]\s*["']?\$(?:2[abxy]?|argon2)`)

// computed reports whether a match has no actual value: an abbreviated key in documentation, a key assembled from variables, a
// shell command in backticks, or the command after sudo's NOPASSWD.
func computed(path string, f detect.Finding) bool {
	const least = 300 // length of the shortest RSA key in PEM
	return strings.Contains(f.Secret, "PRIVATE KEY-----") &&
		(strings.ContainsAny(f.Secret, "$(") || strings.Contains(f.Secret, "BEGIN RSA ") && len(f.Secret) < least) ||
		shell.MatchString(path) && strings.Contains(f.Match, "`"+f.Secret+"`") ||
		strings.HasPrefix(f.Match, "PASSWD:") && strings.Contains(f.Lines, "NOPASSWD:") ||
		f.Rule == "password-hash" && hashedPassword.MatchString(f.Lines)
}

var (
	// distributionDocs matches a distribution's documentation and examples, which every image has.
	distributionDocs = lazyregexp.New(`(^|/)usr/share/(doc|info|locale|man|mime|perl5?|vim)/`)
	// lockFiles matches lock files and vendored Yarn releases.
	lockFiles = lazyregexp.New(`(?i)(^|/)([\w.-]+\.lock(\.(hcl|json|yaml))?|package-lock\.json|npm-shrinkwrap\.json|pnpm-lock\.yaml|\.yarn/(releases|plugins)/.*)$`)
	// translated matches translation files.
	translated = lazyregexp.New(`(?i)(^|/)(i18n|l10n|locales?|langs?|languages?|translations?)/` +
		`|(^|/)(messages|strings|translations?|locales?)([_.-][a-z]{2,3}([_-][a-z]{2,4})?)?\.(properties|json|ya?ml|xml|[jt]s|php)$|\.(po|pot|xliff?|arb|resx|strings)$`)
	// sentence matches prose. A sentence about a secret is not one: "Forgot your password?"
	sentence = lazyregexp.New(`^(?:\p{Lu}[^0-9_=]* |[^0-9_=]+ [^0-9_=]+ )[^0-9_=]+$`)
	speaking = lazyregexp.New(`(?i)(^|[^\pL])(passw\pL*|passphrase|kennwort|mot de passe|contraseña|senha|wachtwoord|tokens?|secret)([^\pL]|$)`)
	// constant matches a key-like name that is assigned a quoted value: PayloadSecretKey = "payload"
	constant = lazyregexp.New(`(?i)([a-z][\w.-]*(?:key|secret|token))["']?\s*(?::=|=>|=|:)\s*["']$`)
	// given matches the name in an assignment.
	given = lazyregexp.New(`([A-Za-z_][\w.-]*)["']?\s*(?:=>|=|:)\s*["']?$`)
	// login matches a user name.
	login = lazyregexp.New(`(?i)(?:\buser(?:name)?["']?\s*[:=]\s*["']?|://)([\w.-]+)`)
	// encryptedName matches the names of encrypted values.
	encryptedName = lazyregexp.New(`(?i)encrypted|ciphertext`)
	// digest and versioned match a commit or file hash and its name: API_REVISION=11be9979…
	digest    = lazyregexp.New(`^(?:[0-9a-f]{7,12}|[0-9a-f]{32}|[0-9a-f]{40}|[0-9a-f]{56}|[0-9a-f]{64}|[0-9a-f]{96}|[0-9a-f]{128})$`)
	versioned = lazyregexp.New(
		`(?i)(?:commit|revision|[_.-]rev|[_.-]sha(?:1|224|256|384|512)?|digest|checksum|(?:commit|git|tree)[_.-]?(?:hash|ref|id)|etag|md5|(?:^|[^a-z])sha(?:1|256|512)?)(?:sum)?s?["']?\]?\s*(?::=|=>|=|:)\s*["']?$`)
	// exampleIntro matches the words that introduce an example, in prose or comments.
	exampleIntro = lazyregexp.New(`(?i)\be\.g\.|\bfor example\b`)
	word         = lazyregexp.New(`^[A-Za-z][A-Za-z_.-]{3,}$`)
	simple       = strings.NewReplacer("_", "", "-", "", ".", "")
)

// isProseOrName reports whether a match is prose or a field name.
func isProseOrName(path string, f detect.Finding) bool {
	if distributionDocs.MatchString(path) && f.Confidence != string(scan.High) {
		return true
	}
	if !strings.HasPrefix(f.Rule, "generic-") {
		return false
	}
	if f.Rule == basicAuthRule && !isBasicAuth(f.Secret) {
		return true
	}
	if lockFiles.MatchString(path) && !inURL(f) || fields.Stands(f.Secret) || !variables.MatchString(path) && trivial(f.Secret) {
		return true
	}
	if name := login.FindStringSubmatch(f.Lines); name != nil && name[1] == f.Secret { // user=shop password=shop
		return true
	}
	if fields.IsSentence(f.Secret) && !strings.ContainsAny(f.Secret, "0123456789") {
		return true
	}
	if translated.MatchString(path) || sentence.MatchString(f.Secret) && speaking.MatchString(f.Secret) {
		return true
	}
	at := strings.LastIndex(f.Lines, f.Secret)
	return at >= 0 && excludedByContext(path, f, f.Lines[:at])
}

// excludedByContext reports whether the text before a value shows that it is not a secret.
func excludedByContext(path string, f detect.Finding, before string) bool {
	before = before[strings.LastIndexByte(before, '\n')+1:]
	code := program.MatchString(path)
	switch {
	case f.Rule == quotedRule && !secretInCode(before, f.Secret),
		code && f.Rule == pairRule && expression.MatchString(f.Secret) && !strings.ContainsAny(before, "\"'`"), // Value: x.Token
		code && f.Rule == assignmentRule,
		unsure[f.Rule] && !random(f.Secret, 6) && !variable.MatchString(f.Match),
		exampleIntro.MatchString(before),
		isCode(path, before, wholeValue(f)),
		digest.MatchString(f.Secret) && versioned.MatchString(before):
		return true
	}
	if name := set.FindStringSubmatch(before); name != nil && f.Rule == optionRule && fields.Describes(name[1]) { // --cluster-token x
		return true
	}
	if name := given.FindStringSubmatch(before); name != nil && publicByName(name[1], f) {
		return true
	}
	if !word.MatchString(f.Secret) {
		return false
	}
	name := constant.FindStringSubmatch(before)
	return name != nil && strings.Contains(strings.ToLower(simple.Replace(name[1])), strings.ToLower(simple.Replace(f.Secret)))
}

// publicByName reports whether a value's name shows that it is public: update_password: on_create
func publicByName(name string, f detect.Finding) bool {
	return encryptedName.MatchString(name) || fields.Describes(name) || !fields.IsValue(name, f.Secret) ||
		fields.IsMock(name) && !random(f.Secret, 8) || f.Rule == apiKeyRule && fields.Identifies(name)
}

// trivial reports whether a value is an obvious password. In configuration that is a weak secret; elsewhere it is an example.
func trivial(value string) bool {
	digits := strings.TrimLeft(strings.ToLower(value), "abcdefghijklmnopqrstuvwxyz_-")
	return counted.MatchString(value) || tried.MatchString(value) ||
		len(value) < 20 && len(digits) >= 3 && strings.Trim(digits, "0123456789") == "" && longestRun(digits, 1) == len(digits) // qwer5678
}

var (
	// expression matches a field access such as x.Token.
	expression = lazyregexp.New(`^[A-Za-z_]\w*(?:\.[A-Za-z_]\w*)+$`)
	// route matches API paths: /v3/auth/user
	route = lazyregexp.New(`^/[a-z][a-z0-9]*(?:/[a-z0-9_-]+)+$`)
)

// pairRule is the rule for a name and a value in separate fields: Name: "token", Value: "x"
const pairRule = "generic-name-and-value"

// optionRule is the rule for the value of a command-line option, and set matches the option.
const optionRule = "generic-option"

var set = lazyregexp.New(`--?([\w-]+)[ \t]+["']?$`)

// apiKeyRule is Betterleaks's rule for values whose names mention a key, access or authentication.
const apiKeyRule = "generic-api-key"

// basicAuthRule is the rule for HTTP Basic credentials.
const basicAuthRule = "generic-basic-login"

// isBasicAuth reports whether text is user:password in base64.
func isBasicAuth(encoded string) bool {
	user, password, both := strings.Cut(decode(encoded), ":")
	return both && user != "" && len(password) >= 4 && !harmless(password) && utf8.ValidString(password) &&
		!strings.ContainsFunc(user+password, unicode.IsControl)
}

// quotedRule is the rule for a quoted value next to a name.
const quotedRule = "generic-named-secret"

// called matches the variable that source code assigns a value to, or the function that it passes it to.
var (
	called = lazyregexp.New(
		`([A-Za-z_][\w.-]*)\\?["'\x60]?\]?(?:\s?:\s?[A-Za-z]{3,10})?\s*(?:=>|!==?|={1,3}|:=|:|,)\s*(?:((?:[A-Za-z][\w.]{0,30}\(){1,2})|[bur@])?\\?["'](?:[Bb]earer )?$`)
	// setter matches a setter or a macro definition for a secret: setPassword("x")
	setter = lazyregexp.New(`(?i)(?:\bset[a-z]*\(\s*(?:[a-z][\w.]*\()?|(?:#define|%global|%define|\bset)\s+[\w.-]+\s+)\\?["']$`)
	// mentioned matches a message that ends in such a name, before the next argument: log("no token", "user")
	mentioned = lazyregexp.New(`[^\w.\-"'\x60][A-Za-z_][\w.-]*["'\x60]\s*,\s*["']$`)
	// chosen matches the names of human-chosen secrets, whose values can be plain words.
	chosen = lazyregexp.New(
		`(?i)passw|passphrase|pass[_-]?[0-9]*$|pwd|(?:client|app|consumer|cookie|session|signing|jwt|shared|webhook)[_-]?secret|(?:secret|aes|cipher|encryption|hmac)[_-]?key`)
	// listed and identifier match lists of names: "private_key", "token_uri"
	listed = lazyregexp.New(`,\s*["']$`)
	// option matches an option constant before its value: setopt(curl, CURLOPT_PASSWORD, "x")
	option     = lazyregexp.New(`[A-Z]OPT_[A-Z0-9_]+\s*,\s*["']$`)
	identifier = lazyregexp.New(`^[A-Za-z][A-Za-z0-9]*(?:[_.-][A-Za-z0-9]+)*$`)
	counted    = lazyregexp.New(`(?i)^[a-z]{0,12}[_-]?(?:123|456|789|321)+(?:4|45|0)?$`)
	tried      = lazyregexp.New(
		`(?i)^(?:admin|root|guest|mysql|bearer|oauth2?|reset|error|wrong|incorrect|invalid|testing|s3cr3t|test[0-9]{0,2}|(?:other|some|another)test)$`)
	solid = lazyregexp.New(`^(?:[a-z]+|[A-Z]+)$`) // at this length, not a word
	// noun matches the names of constants, settings and types.
	noun = lazyregexp.New(`^(?:[A-Z]+(?:_[A-Z]+)+|[a-z_]+(?:\.[A-Za-z_]+)+|string|function|undefined|object|number|boolean)$`)
)

// assignmentRule is the rule for NAME=value in any text. In source code, such a value is an identifier.
const assignmentRule = "generic-assignment"

var program = lazyregexp.New(
	`(?i)\.(go|java|kt|scala|groovy|gradle|[cm]?[jt]sx?|vue|svelte|py|rb|php|cs|fs|vb|c|cc|cpp|cxx|h|hpp|m|mm|rs|swift|dart|lua|pl|pm|r|jl|ex|exs|erl|clj|hs|ml|patch|diff|css|scss|html?)$`)

// variable matches a shell variable for a password, whose value can be a plain word.
var variable = lazyregexp.New(`[A-Z]_?(?:PASSWORD|PASSWD|PASS|PWD)=`)

// unsure lists the rules that match anywhere in a text. They match words too, so only random-looking values count.
var unsure = map[string]bool{"generic-told-password": true, optionRule: true, assignmentRule: true}

// secretInCode reports whether a quoted value in source code is the secret that its name suggests. Secrets that are not
// human-chosen are generated, and contain digits.
func secretInCode(before, value string) bool {
	if noun.MatchString(value) || route.MatchString(value) || expression.MatchString(value) && !random(value, 8) {
		return false
	}
	name := called.FindStringSubmatch(before)
	if name == nil {
		return setter.MatchString(before)
	}
	if mentioned.MatchString(before) || identifier.MatchString(value) && fields.IsSecret(value) && !strings.ContainsAny(value, "0123456789") { // passwordHash
		return false
	}
	if name[2] != "" && name[2] != "Some(" && !random(value, 16) { // the argument may be a secret's name
		return false
	}
	own := name[1][strings.LastIndexByte(name[1], '.')+1:]
	if !fields.IsSecret(own) || !fields.IsValue(own, value) || listed.MatchString(before) && !option.MatchString(before) &&
		identifier.MatchString(value) && !random(value, 16) {
		return false
	}
	return chosen.MatchString(own) || len(value) >= 16 && solid.MatchString(value) ||
		len(value) >= 6 && strings.ContainsAny(value, "0123456789") && !counted.MatchString(value)
}

// withoutEncodings drops generic matches that are the encoding of a secret found in the same line.
func withoutEncodings(all []scan.Match, decoded []bool) []scan.Match {
	encodes := func(i int) bool {
		if decoded[i] || !strings.HasPrefix(all[i].Rule, "generic-") {
			return false
		}
		for j, m := range all {
			if decoded[j] && m.Line == all[i].Line && m.Secret != all[i].Secret && strings.Contains(decode(all[i].Secret), m.Secret) {
				return true
			}
		}
		return false
	}
	var out []scan.Match
	for i, m := range all {
		if !encodes(i) {
			out = append(out, m)
		}
	}
	return out
}

// decode returns the decoded text, or "" if value is not encoded.
func decode(value string) string {
	plain := strings.TrimRight(value, "=")
	for _, encoding := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
		if text, err := encoding.DecodeString(plain); err == nil {
			return string(text)
		}
	}
	if text, err := hex.DecodeString(value); err == nil {
		return string(text)
	}
	if text, err := url.PathUnescape(value); err == nil && text != value {
		return text
	}
	return ""
}
