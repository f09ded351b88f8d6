package kvapi

import "google.golang.org/protobuf/encoding/protowire"

// The directories of the records that environments keep in a mount (package core/internal/feature/environments/workspace). No user's path has their first
// segment.
var (
	NotesDir   = []string{"\x01", "notes"}
	RemovedDir = []string{"\x01", "removed"}
	UsesDir    = []string{"\x01", "uses"}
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

// MainSecret is the secret that gets the new variables of an environment or a service.
const MainSecret = "variables"

// IsMain reports whether a path can be that of a MainSecret.
func IsMain(secret []string) bool {
	return (len(secret) == 3 || len(secret) == 4) && secret[len(secret)-1] == MainSecret
}

// Marks is the part of a field's note that other features read.
type Marks struct {
	Public bool `json:"public,omitempty"` // it is not secret, unless its value is recognized as a credential
}

// Unresolved is the warning for a read of a secret that has the text of a reference.
const Unresolved = "this read does not resolve the references in the secret: use 'conclave env', or read sys/variables/data/PROJECT/ENVIRONMENT"
