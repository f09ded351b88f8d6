package http

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"
)

const formType = "application/x-www-form-urlencoded"

func wide(order binary.AppendByteOrder, text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

// A body is parsed correctly however it was saved, or rejected with the cause. It has the content type that curl sends by
// default.
func TestBodiesAsTheyAreSaved(t *testing.T) {
	const role = `{"policies":["default"],"ttl":"1h","note":"Büro"}`
	for name, c := range map[string]struct{ body, want string }{
		"plain":                     {role, ""},
		"with a mark":               {"\ufeff" + role, ""},
		"in UTF-16":                 {wide(binary.LittleEndian, "\ufeff"+role), ""},
		"in UTF-16, the other way":  {wide(binary.BigEndian, "\ufeff"+role), ""},
		"in UTF-16 without a mark":  {wide(binary.LittleEndian, role), ""},
		"with Windows' line ends":   {"\r\n" + strings.ReplaceAll(role, ",", ",\r\n") + "\r\n", ""},
		"in Latin-1":                {strings.ReplaceAll(role, "ü", "\xfc"), "line 1 is not UTF-8; save it as UTF-8"},
		"half of UTF-16":            {wide(binary.LittleEndian, role) + "x", "it is neither valid UTF-8 nor valid UTF-16; save it as UTF-8"},
		"after a comment":           {"// for the build\n" + role, "it begins with a comment"},
		"after a comment with a =":  {"# ttl=1h\n" + role, "it begins with a comment"},
		"in a Markdown code fence":  {"```json\n" + role + "\n```", "Markdown code fence"},
		"a name that stands twice":  {`{"policies":["default"],"policies":["root"]}`, "it has a name twice"},
		"one mistake in many lines": {"{\n\"policies\":\n[\"default\"],}\n", "a syntax error in line 3"},
		"without its braces":        {`"policies":["default"]`, "it is not a JSON object"},
		"a password alone":          {canary, "it is not a JSON object"},
		"a list":                    {`["default"]`, "but a list"},
	} {
		n := &recorder{}
		w := send(n, "POST", "/v1/auth/token/create", c.body, "Content-Type", formType)
		switch {
		case c.want != "":
			if n.asked != nil || w.Code != 400 || !strings.Contains(w.Body.String(), c.want) || strings.Contains(w.Body.String(), canary) {
				t.Errorf("%s: asked %+v, answered %d %s, want %q", name, n.asked, w.Code, w.Body, c.want)
			}
		case n.asked == nil:
			t.Errorf("%s: refused with %s", name, w.Body)
		case len(n.asked.Input.Body) != 3 || string(n.asked.Input.Body["note"]) != `"Büro"` ||
			!bytes.Contains(n.asked.Input.Body["policies"], []byte("default")):
			t.Errorf("%s: read as %s", name, n.asked.Input.Body)
		}
	}
}

// A body is a form only if each of its parts is name=value.
func TestForms(t *testing.T) {
	for body, want := range map[string]string{
		"ttl=1h&policies=a%2Cb":   `"a,b"`,
		"policies=a&policies=b":   `["a","b"]`,
		"policies={x}&a=\"":       `"{x}"`,
		"policies=B%C3%BCro\r\n":  `"Büro"`,
		"policies=B%FCro":         "",
		"policies":                "",
		"policies=a&{\"ttl\"=1h}": "",
	} {
		n := &recorder{}
		send(n, "POST", "/v1/x", body, "Content-Type", formType)
		if n.asked == nil {
			if want != "" {
				t.Errorf("%q is refused", body)
			}
		} else if got := string(n.asked.Input.Body["policies"]); got != want {
			t.Errorf("%q is read as %s, want %s", body, got, want)
		}
	}
}

// Initialising with PGP keys is rejected, because the shares would be returned unencrypted.
func TestSharesForKeysAreRefused(t *testing.T) {
	for _, field := range []string{`"pgp_keys":["a"]`, `"root_token_pgp_key":"a"`} {
		w := send(&recorder{}, "PUT", "/v1/sys/init", `{"secret_shares":1,"secret_threshold":1,`+field+`}`)
		if w.Code != 400 || !strings.Contains(w.Body.String(), "returned unencrypted") {
			t.Errorf("%s: %d %s", field, w.Code, w.Body)
		}
	}
}
