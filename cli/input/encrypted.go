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

var pgp = encryption{name: "PGP", magic: []string{"-----BEGIN PGP MESSAGE-----"}, command: "gpg --decrypt FILE"}

// encryptions match a file's own structure, and not an encrypted file that is one of its values.
var encryptions = []encryption{
	// .env and INI; JSON, which also wraps binary files; YAML
	{name: "SOPS", patterns: all(`(?m)^[\w.-]+[ \t]*[:=][ \t]*["']?ENC\[AES256_GCM,|[^\\]":\s*"ENC\[AES256_GCM,|^sops:\n(?:[ \t].*\n)*?[ \t]+mac: ENC\[`),
		command: "sops --decrypt FILE"},
	{name: "age", magic: []string{"age-encryption.org/", "-----BEGIN AGE ENCRYPTED FILE-----"}, command: "age --decrypt --identity KEY FILE"},
	pgp,
	{name: "Ansible Vault", magic: []string{"$ANSIBLE_VAULT;"}, command: "ansible-vault view FILE"},
	{name: "Ansible Vault", patterns: all(`!vault\s+[|>"']\S*\s*\$ANSIBLE_VAULT;`),
		advice: "Print each value with 'ansible localhost -m debug -a var=NAME -e @FILE --ask-vault-pass', and import those."},
	{name: "git-crypt", magic: []string{"\x00GITCRYPT"}, advice: "Run 'git-crypt unlock' in its repository, and import it again."},
	{name: "Sealed Secrets", patterns: all(`[^\\]kind"?:\s*["']?SealedSecret\b|\Akind:\s*["']?SealedSecret\b`, `[\s{,]"?encryptedData"?:`),
		advice: "Import the Secret from its cluster with --from kubernetes, or decrypt it: 'kubeseal --recovery-unseal --recovery-private-key KEY < FILE'."},
	{name: "dotenvx", patterns: all(`(?m)^DOTENV_PUBLIC_KEY\w*=`, `=["']?encrypted:`), command: "dotenvx decrypt --stdout -f FILE"},
	{name: "ejson", patterns: all(`[^\\]":\s*"EJ\[1:`), command: "ejson decrypt FILE"},
	{name: "OpenSSL", magic: []string{"Salted__", "U2FsdGVkX1"}, advice: "Decrypt it with 'openssl enc -d -in FILE' and the options that encrypted it."},
	{name: "Bitwarden", patterns: all(`"encrypted":\s*true`, `"encKeyValidation_DO_NOT_EDIT":`), command: "bw export --format csv --raw"},
	{name: "KeePass", magic: []string{"\x03\xd9\xa2\x9a"}, command: "keepassxc-cli export --format csv FILE"},
	{name: "1Password", patterns: all(`"b3BkYXRhMD[\w+/]{40}`), advice: "In 1Password, choose File, Export and the format CSV."},
	{name: "Password Safe", magic: []string{"PWS3"}, advice: "Export the entries as text from Password Safe."},
}

func (e encryption) matches(raw []byte, text string) bool {
	starts := func(magic string) bool { return bytes.HasPrefix(raw, []byte(magic)) || strings.HasPrefix(text, magic) }
	return slices.ContainsFunc(e.magic, starts) ||
		e.patterns != nil && !slices.ContainsFunc(e.patterns, func(p *lazyregexp.Regexp) bool { return !p.MatchString(text) })
}

// pgpPackets are the first bytes of binary PGP messages: the packets that hold an encrypted session key.
const pgpPackets = "\x84\x85\x8c\xc1\xc3"

// RejectEncrypted returns a usage error that names a file's encryption and how to decrypt it, or nil if it knows of none. Otherwise an
// import would store the ciphertext. target is the import's PATH.
func RejectEncrypted(target, file string, raw []byte) error {
	text, notText := textfile.Text(raw)
	text = strings.TrimSpace(text)
	found := pgp
	if i := slices.IndexFunc(encryptions, func(e encryption) bool { return e.matches(raw, text) }); i >= 0 {
		found = encryptions[i]
	} else if notText == nil || strings.IndexByte(pgpPackets, raw[0]) < 0 {
		return nil
	}
	hint := found.advice
	if file != "standard input" {
		found.command, hint = strings.ReplaceAll(found.command, "FILE", show.ShellWord(file)), strings.ReplaceAll(hint, "FILE", show.ShellWord(file))
	}
	if hint == "" {
		hint = fmt.Sprintf("Import the plaintext: %s | conclave import %s -", found.command, show.ShellWord(target))
	}
	return exit.UsageError(hint, "%s is encrypted with %s", file, found.name)
}
