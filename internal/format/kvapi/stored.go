package kvapi

import "google.golang.org/protobuf/encoding/protowire"

// The directories of the records that environments keep in a mount (package core/internal/feature/environments/workspace). No user's path has their first
// segment.
var (
	NotesDir = []string{"\x01", "notes"}
	UsesDir  = []string{"\x01", "uses"}
)

// NotesPath returns the path of the record with the comments and references of a secret's fields. It is deleted with the secret.
func NotesPath(secret []string) []string { return append(NotesDir[:2:2], secret...) }

// AuthorField is the number of SecretData.author. It is edited in the encoded value, so that the fields are not decoded for it.
const AuthorField = 2

// CutAuthor separates a stored version from its author, which follows the fields.
func CutAuthor(value []byte) (data []byte, author string) {
	for rest := value; len(rest) > 0; {
		number, _, size := protowire.ConsumeField(rest)
		if size < 0 {
			break // reading the fields reports the damage
		}
		if number == AuthorField {
			author, _ = protowire.ConsumeString(rest[protowire.SizeTag(AuthorField):])
			return value[:len(value)-len(rest)], author
		}
		rest = rest[size:]
	}
	return value, ""
}
