package shamir

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"filippo.io/age"
	agearmor "filippo.io/age/armor"
	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
)

// ErrRecipient means that the text is not a supported recipient. The error does not include the text, which may be a secret key
// pasted by mistake.
var ErrRecipient = errors.New("neither an age recipient (age1…) nor a PGP public key that can encrypt")

const (
	pgpMessage   = "PGP MESSAGE"
	pgpPublicKey = "PGP PUBLIC KEY BLOCK"
)

// EncryptTo encrypts text, such as a key share, for one key holder, and returns it armored for sending by mail. The recipient is
// an age recipient, X25519 or post-quantum, or a PGP public key, armored or in base64. Other text, such as a comment or a greeting, may
// surround the key. The error wraps ErrRecipient if the recipient is invalid. Both formats use the system's random source.
//
// Formats: https://age-encryption.org/v1, RFC 9580.
func EncryptTo(recipient, text string) (string, error) {
	var out strings.Builder
	r, key, err := parseRecipient(recipient)
	if err == nil && r != nil {
		err = encrypt(agearmor.NewWriter(&out), text, func(w io.Writer) (io.WriteCloser, error) { return age.Encrypt(w, r) })
	} else if err == nil {
		var armored io.WriteCloser
		if armored, err = armor.Encode(&out, pgpMessage, nil); err == nil {
			err = encrypt(armored, text, func(w io.Writer) (io.WriteCloser, error) {
				return openpgp.Encrypt(w, []*openpgp.Entity{key}, nil, nil, nil)
			})
		}
	}
	if err != nil {
		return "", fmt.Errorf("encrypting to a key holder: %w", err)
	}
	return out.String(), nil
}

// encrypt writes text through a cipher into armored, and closes both.
func encrypt(armored io.WriteCloser, text string, cipher func(io.Writer) (io.WriteCloser, error)) error {
	w, err := cipher(armored)
	if err != nil {
		return err
	}
	if _, err := io.WriteString(w, text); err != nil {
		return err
	}
	return errors.Join(w.Close(), armored.Close())
}

// NameRecipient returns a recipient's display name: the age recipient itself, or the PGP key's fingerprint. The error
// wraps ErrRecipient.
func NameRecipient(recipient string) (string, error) {
	r, key, err := parseRecipient(recipient)
	if err != nil {
		return "", err
	}
	if r != nil {
		return r.String(), nil
	}
	return hex.EncodeToString(key.PrimaryKey.Fingerprint), nil
}

// An ageRecipient is an X25519 or a post-quantum recipient.
type ageRecipient interface {
	age.Recipient
	fmt.Stringer
}

// A recipientError is ErrRecipient with its cause.
type recipientError string

func (e recipientError) Error() string { return string(e) }
func (recipientError) Unwrap() error   { return ErrRecipient }

const errSecretKey recipientError = "this is a secret key; use its public key, and have it replaced if it is not your own"

// ageWord matches an age recipient, with the alphabet of Bech32.
var ageWord = regexp.MustCompile(`\bage1(pq1)?[02-9ac-hj-np-z]{58,}\b`)

var (
	mailQuote = regexp.MustCompile(`(?m)^(> ?)+`)
	// base64Lines matches a block of base64. Only its last line may be short.
	base64Lines = regexp.MustCompile(`(?m)^([ \t]*[A-Za-z0-9+/]{40,}[ \t\r]*\n)*[ \t]*[A-Za-z0-9+/=]+[ \t\r]*$`)
)

// minKeyBytes is less than the size of any key, and more than a line of prose decodes to.
const minKeyBytes = 60

// withoutEncoding removes the quoting of a reply, and decodes the base64 in a text that has no other key.
func withoutEncoding(text string) string {
	if !utf8.ValidString(text) { // a binary key
		return text
	}
	text = mailQuote.ReplaceAllString(text, "")
	if ageWord.MatchString(text) || strings.Contains(text, "-----BEGIN") || strings.Contains(text, "AGE-SECRET-KEY-") {
		return text
	}
	var keys strings.Builder
	for _, block := range base64Lines.FindAllString(text, -1) {
		if decoded, ok := decodeBase64(block); ok && len(decoded) >= minKeyBytes {
			keys.WriteString(decoded)
		}
	}
	if keys.Len() > 0 {
		return keys.String()
	}
	decoded, _ := decodeBase64(text) // it may have short lines, or spaces
	return decoded
}

func decodeBase64(text string) (_ string, ok bool) {
	decoded, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(text), ""))
	return string(decoded), err == nil
}

// parseRecipient returns either an age recipient or a PGP key. The error wraps ErrRecipient.
func parseRecipient(text string) (ageRecipient, *openpgp.Entity, error) {
	text = withoutEncoding(text)
	if strings.Contains(text, "AGE-SECRET-KEY-") || strings.Contains(text, "PGP PRIVATE KEY BLOCK") {
		return nil, nil, errSecretKey
	}
	ageKeys := slices.Compact(ageWord.FindAllString(text, -1))
	switch blocks := strings.Count(text, "BEGIN "+pgpPublicKey); {
	case len(ageKeys)+blocks > 1:
		return nil, nil, recipientError("there are several public keys; keep only the holder's own")
	case len(ageKeys) == 1:
		r, err := parseAge(ageKeys[0])
		return r, nil, err
	}
	key, err := parsePGP(text)
	return nil, key, err
}

func parseAge(word string) (r ageRecipient, err error) {
	if strings.HasPrefix(word, "age1pq1") {
		r, err = age.ParseHybridRecipient(word)
	} else {
		//lint:ignore SA1019 key holders may have X25519 keys
		r, err = age.ParseX25519Recipient(word)
	}
	if err != nil {
		return nil, recipientError("the age recipient is incomplete or mistyped")
	}
	return r, nil
}

// parsePGP reads one public key, armored or binary.
func parsePGP(text string) (*openpgp.Entity, error) {
	read := openpgp.ReadKeyRing
	if strings.Contains(text, "BEGIN "+pgpPublicKey) {
		read = openpgp.ReadArmoredKeyRing
	}
	keys, err := read(strings.NewReader(text))
	switch {
	case err != nil || len(keys) == 0:
		return nil, ErrRecipient
	case len(keys) > 1:
		return nil, recipientError("there are several PGP keys; export only the holder's own")
	case keys[0].PrivateKey != nil:
		return nil, errSecretKey
	}
	if _, err := openpgp.Encrypt(io.Discard, keys, nil, nil, nil); err != nil {
		return nil, whyNotEncrypting(keys[0])
	}
	return keys[0], nil
}

// whyNotEncrypting returns the error for a PGP key to which the library does not encrypt.
func whyNotEncrypting(key *openpgp.Entity) error {
	if key.Revoked(time.Now()) {
		return recipientError("the PGP key is revoked")
	}
	created := []time.Time{key.PrimaryKey.CreationTime}
	for _, subkey := range key.Subkeys {
		created = append(created, subkey.PublicKey.CreationTime)
	}
	for _, then := range created {
		if found, could := key.EncryptionKey(then); could && then.Before(time.Now()) && !found.Revoked(time.Now()) {
			return recipientError("the PGP key has expired; its owner can extend it with 'gpg --quick-set-expire'")
		}
	}
	return recipientError("the PGP key cannot encrypt, as it may be only for signing; its owner can add a subkey with 'gpg --quick-add-key'")
}
