package sshkey

import (
	"bytes"
	"encoding/base64"
	"strings"

	"golang.org/x/crypto/ssh"
)

const (
	rfc4716Begin = "---- BEGIN SSH2 PUBLIC KEY ----"
	rfc4716End   = "---- END SSH2 PUBLIC KEY ----"
)

// Parse reads one public key or certificate: a line of authorized_keys, only its base64 part, or a file in the format of RFC 4716,
// which PuTTY and 'ssh-keygen -e' write.
func Parse(text string) (_ ssh.PublicKey, ok bool) {
	text = strings.TrimSpace(text)
	if inner, framed := strings.CutPrefix(text, rfc4716Begin); framed {
		if inner, framed = strings.CutSuffix(inner, rfc4716End); !framed {
			return nil, false
		}
		text = withoutHeaders(inner)
	} else if key, _, _, rest, err := ssh.ParseAuthorizedKey([]byte(text)); err == nil {
		return key, len(bytes.TrimSpace(rest)) == 0
	}
	blob, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(text), ""))
	if err != nil {
		return nil, false
	}
	key, err := ssh.ParsePublicKey(blob)
	return key, err == nil
}

// withoutHeaders returns the body of an RFC 4716 file. A header has a colon, and a backslash continues it on the next line.
func withoutHeaders(text string) string {
	lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(strings.TrimSpace(text)), "\n")
	for continued := false; len(lines) > 0 && (continued || strings.Contains(lines[0], ":")); lines = lines[1:] {
		continued = strings.HasSuffix(lines[0], `\`)
	}
	return strings.Join(lines, "")
}
