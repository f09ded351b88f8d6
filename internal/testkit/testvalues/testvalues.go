// Package testvalues generates seeded values of the kinds that secret stores hold, for tests of imports and syncs.
package testvalues

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
)

// A Source generates values. None is empty.
type Source struct{ *rand.Rand }

// New returns the source of a seed.
func New(seed int) Source { return Source{rand.New(rand.NewPCG(uint64(seed), 0))} }

func (s Source) oneOf(all ...string) string { return all[s.IntN(len(all))] }

// Text returns valid UTF-8 that encoders tend to change.
func (s Source) Text() string {
	var text strings.Builder
	for range 1 + s.IntN(5) {
		text.WriteString(s.oneOf("a", "5432", "true", " ", "\n", "\r\n", "\t", `"`, `\`, "<&>", "é", "\u2028", "\ufeff", "\ufffd", "🔑", "\x00", "AP8=", "{", "}", ","))
	}
	return text.String()
}

// Bytes returns random bytes, text or JSON.
func (s Source) Bytes() string {
	if s.IntN(2) == 0 {
		return s.String()
	}
	b := make([]byte, 1+s.IntN(300))
	for i := range b {
		b[i] = byte(s.Uint32())
	}
	return s.oneOf(string(b), string(b), `{"a":"`+string(b)+`"}`, "\xff\xfe{\x00\"\x00a\x00\"\x00:\x001\x00}\x00")
}

// String returns valid UTF-8: text, or JSON with any spacing and order, and with repeated or empty names.
func (s Source) String() string {
	return s.oneOf(s.Text(), s.value(2), s.object(2), s.object(2), s.space()+s.object(2)+s.space(), `{"value":`+s.value(1)+"}", "\ufeff"+s.object(1))
}

func (s Source) space() string { return s.oneOf("", "", " ", "\n  ", "\t") }

func (s Source) quoted() string {
	text, _ := json.Marshal(s.Text()) // a string always encodes
	return string(text)
}

func (s Source) value(depth int) string {
	if depth > 0 && s.IntN(3) == 0 {
		return s.oneOf(s.object(depth-1), "["+s.space()+s.value(depth-1)+","+s.space()+s.value(depth-1)+"]")
	}
	return s.oneOf(s.quoted(), s.quoted(), s.quoted(), `""`, `"\/\u0041"`, `"\ud800"`, "5432", "1.50", "-0", "1E400", "12345678901234567890123", "true", "null",
		`{"$binary":"AP8="}`, `["<"]`)
}

func (s Source) object(depth int) string {
	members := make([]string, s.IntN(4))
	for i := range members {
		name := s.oneOf(`"value"`, `"port"`, `"b"`, `"a"`, `"z"`, `""`, s.quoted())
		members[i] = fmt.Sprint(s.space(), name, s.space(), ":", s.space(), s.value(depth), s.space())
	}
	return "{" + strings.Join(members, ",") + "}"
}

// KubernetesSecret returns the type and the data of a valid Secret.
func (s Source) KubernetesSecret() (kind string, data map[string][]byte) {
	kind = s.oneOf("Opaque", "Opaque", "kubernetes.io/tls", "kubernetes.io/dockerconfigjson", "kubernetes.io/basic-auth", "example.com/own")
	data = map[string][]byte{s.oneOf("value", "store.jks", ".env"): []byte(s.Bytes()), "Other_Key": []byte(s.oneOf("", s.Bytes()))}
	if kind == "kubernetes.io/tls" || s.IntN(4) == 0 {
		data["tls.crt"], data["tls.key"] = []byte(s.Bytes()), []byte(s.Bytes())
	}
	if kind == "kubernetes.io/dockerconfigjson" || s.IntN(4) == 0 {
		data[".dockerconfigjson"] = []byte(s.space() + `{"auths":` + s.space() + "{}}")
	}
	if kind == "kubernetes.io/basic-auth" {
		data["password"] = []byte(s.Text())
	}
	return kind, data
}
