// Package invitation encodes a user's invitation as one line: the cluster's addresses, the hash of its CA, and a single-use code
// for setting a password. The line is a link to the web UI, and 'conclave user accept' reads it too.
package invitation

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"
)

// An Invitation is the content of the line.
type Invitation struct {
	Addresses []string `json:"a"`
	PublicURL string   `json:"u,omitempty"` // the CLI tries it before Addresses
	Authority []byte   `json:"h,omitempty"` // SHA-256 of the CA certificate; empty if the nodes use an external CA
	Mount     string   `json:"m"`           // the auth method's path below auth/
	Name      string   `json:"n"`
	Code      string   `json:"c"`
}

// Page is the web UI path that accepts an invitation. The content is in the URL fragment, which browsers do not send.
const Page = "/ui/invitation"

const prefix = "invitation."

// Line encodes the invitation. origin is the web UI's origin, or empty if there is none.
func (i Invitation) Line(origin string) string {
	content, _ := json.Marshal(i) // strings and bytes always encode
	line := prefix + base64.RawURLEncoding.EncodeToString(content)
	if origin == "" {
		return line
	}
	return strings.TrimSuffix(origin, "/") + Page + "#" + line
}

// Path is the route that takes the code and the new password.
func (i Invitation) Path() string { return "auth/" + i.Mount + "/invitation/" + i.Name }

var errDamaged = errors.New("this is not an invitation, or it is incomplete")

// Parse decodes a line, even if a mail client has wrapped it or put it in brackets. Its error never quotes the input.
func Parse(line string) (i Invitation, err error) {
	line = strings.Join(strings.Fields(line), "")
	at := strings.LastIndex(line, prefix)
	if at < 0 {
		return i, errDamaged
	}
	content, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(line[at+len(prefix):], `>)"'.`))
	if err != nil || json.Unmarshal(content, &i) != nil || len(i.Addresses) == 0 || i.Mount == "" || i.Name == "" || i.Code == "" ||
		strings.Contains(i.Name, "/") {
		return Invitation{}, errDamaged
	}
	return i, nil
}
