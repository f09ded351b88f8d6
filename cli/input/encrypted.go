package input

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// An encryption is a format of encrypted files, and how to get the plaintext.
type encryption struct {
	name string
	// A file has the format if it starts with one of magic, or if its text matches all of patterns.
	magic    []string
	binary   []string // like magic, but too short to identify a file that may be text
	patterns []*lazyregexp.Regexp
	// command prints the plaintext of FILE. advice replaces it if there is no such command.
	command, advice string
}

func all(patterns ...string) (compiled []*lazyregexp.Regexp) {
	for _, p := range patterns {
		compiled = append(compiled, lazyregexp.New(p))
	}
	return compiled
}

// encryptions match a file's own structure, and not an encrypted file that is one of its values.
var encryptions = []encryption{
	// .env and INI; JSON, which also wraps binary files; YAML
	{name: "SOPS", patterns: all(`(?m)^[\w.-]+[ \t]*[:=][ \t]*["']?ENC\[AES256_GCM,|[^\\]":\s*"ENC\[AES256_GCM,|^sops:\n(?:[ \t].*\n)*?[ \t]+mac: ENC\[`),
		command: "sops --decrypt FILE"},
	{name: "age", magic: []string{"age-encryption.org/", "-----BEGIN AGE ENCRYPTED FILE-----"}, command: "age --decrypt --identity KEY FILE"},
	// A binary message starts with the packet of an encrypted session key.
	{name: "PGP", magic: []string{"-----BEGIN PGP MESSAGE-----"}, binary: []string{"\x84", "\x85", "\x8c", "\xc1", "\xc3"}, command: "gpg --decrypt FILE"},
	{name: "Ansible Vault", magic: []string{"$ANSIBLE_VAULT;"}, command: "ansible-vault view FILE"},
	{name: "Ansible Vault", patterns: all(`!vault\s+[|>][+-]?\s+\$ANSIBLE_VAULT;`),
		advice: "Print each value with 'ansible localhost -m debug -a var=NAME -e @FILE --ask-vault-pass', and import those."},
	{name: "git-crypt", magic: []string{"\x00GITCRYPT"}, advice: "Run 'git-crypt unlock' in its repository, and import it again."},
	{name: "Sealed Secrets", patterns: all(`(?m)(^[ -]*kind|[^\\]"kind"):\s*["']?SealedSecret\b`, `(?m)(^ *encryptedData|[^\\]"encryptedData"):`),
		advice: "Import the Secret from its cluster with --from kubernetes, or decrypt it: 'kubeseal --recovery-unseal --recovery-private-key KEY < FILE'."},
	{name: "dotenvx", patterns: all(`(?m)^DOTENV_PUBLIC_KEY\w*=`, `=["']?encrypted:`), command: "dotenvx decrypt --stdout -f FILE"},
	{name: "ejson", patterns: all(`[^\\]":\s*"EJ\[1:`), command: "ejson decrypt FILE"},
	{name: "OpenSSL", magic: []string{"Salted__", "U2FsdGVkX1"}, advice: "Decrypt it with 'openssl enc -d -in FILE' and the options that encrypted it."},
	{name: "Bitwarden", patterns: all(`"encrypted":\s*true`, `"encKeyValidation_DO_NOT_EDIT":`), command: "bw export --format csv --raw"},
	{name: "KeePass", magic: []string{"\x03\xd9\xa2\x9a"}, command: "keepassxc-cli export --format csv FILE"},
	{name: "1Password", patterns: all(`[^\\]"b3BkYXRhMD[\w+/]{40}`), advice: "In 1Password, choose File, Export and the format CSV."},
	{name: "Password Safe", binary: []string{"PWS3"}, advice: "Export the entries as text from Password Safe."},
}

func (e encryption) matches(raw []byte, text string) bool {
	starts := func(magic string) bool { return bytes.HasPrefix(raw, []byte(magic)) || strings.HasPrefix(text, magic) }
	return slices.ContainsFunc(e.magic, starts) || slices.ContainsFunc(e.binary, starts) && bytes.ContainsFunc(raw, isBinary) ||
		e.patterns != nil && !slices.ContainsFunc(e.patterns, func(p *lazyregexp.Regexp) bool { return !p.MatchString(text) })
}

func isBinary(r rune) bool { return r < '\t' }

// RejectEncrypted returns a usage error that names a file's encryption and how to decrypt it, or nil if it knows of none. Otherwise an
// import would store the ciphertext. target is the import's PATH.
func RejectEncrypted(target, file string, raw []byte) error {
	text, _ := textfile.Text(raw) // empty for a binary file
	text = strings.TrimSpace(text)
	i := slices.IndexFunc(encryptions, func(e encryption) bool { return e.matches(raw, text) })
	if i < 0 {
		return nil
	}
	found := encryptions[i]
	hint := found.advice
	if file != "standard input" {
		found.command, hint = strings.ReplaceAll(found.command, "FILE", show.ShellWord(file)), strings.ReplaceAll(hint, "FILE", show.ShellWord(file))
	}
	if hint == "" {
		hint = fmt.Sprintf("Import the plaintext: '%s | conclave kv import %s -'.", found.command, show.ShellWord(target))
	}
	return exit.UsageError(hint, "%s is encrypted with %s", file, found.name)
}
