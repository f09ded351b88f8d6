package jose

import (
	"crypto"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/auth/jose/josetest"
)

// The signed examples of the RFCs are found to be signed.
func TestPublishedVectors(t *testing.T) {
	for name, v := range map[string]struct{ keys, token string }{
		"RFC 7515, A.3": {
			`{"keys":[{"kty":"EC","crv":"P-256","x":"f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU","y":"x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"}]}`,
			"eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ." +
				"DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q"},
		"RFC 8037, A.4": {
			`{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`,
			"eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc." +
				"hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg"},
	} {
		keys, err := parseJWKS([]byte(v.keys))
		if err != nil {
			t.Fatal(name, err)
		}
		token, err := parseJWS(v.token)
		if err != nil {
			t.Fatal(name, err)
		}
		if !token.verifies(keys) {
			t.Errorf("%s: the signature is not found good", name)
		}
		token.signed[len(token.signed)-1] ^= 1
		if token.verifies(keys) {
			t.Errorf("%s: a changed token is found good", name)
		}
	}
}

// Each algorithm accepts its own signatures under its own kind of key, and no
// other pair of the two, whether the key comes as PEM or in a set.
func TestAlgorithmsTakeTheirKeysOnly(t *testing.T) {
	for alg := range algorithms {
		token, err := parseJWS(josetest.Signer{Alg: alg, Key: josetest.KeyFor(alg)}.Token(t, map[string]any{"sub": "x"}))
		if err != nil {
			t.Fatal(err)
		}
		for of := range algorithms {
			key := josetest.KeyFor(of).Public()
			fits := alg == of || strings.Contains("RP", alg[:1]) && strings.Contains("RP", of[:1])
			parsed, err := parsePEM(josetest.PEM(key))
			if err != nil {
				t.Fatal(of, err)
			}
			set, err := parseJWKS(josetest.Set(josetest.JWK("k", key)))
			if err != nil || len(set) != 1 {
				t.Fatal(of, err)
			}
			for _, keys := range [][]Key{{{key: parsed}}, set} {
				if token.verifies(keys) != fits {
					t.Errorf("%s under the key of %s: %v", alg, of, !fits)
				}
				if token.verifies([]Key{{alg: "RS257", key: keys[0].key}}) {
					t.Errorf("%s: a key for another algorithm is used", alg)
				}
			}
			named := token.alg
			token.alg = of // the same signature under another name
			if token.verifies([]Key{{key: josetest.KeyFor(alg).Public()}}) != (of == alg) {
				t.Errorf("a signature by %s passes as %s", alg, of)
			}
			token.alg = named
		}
	}
}

// Known ways to forge a token are rejected.
func TestForgeries(t *testing.T) {
	keys := []Key{{key: josetest.KeyFor("RS256").Public()}, {key: josetest.KeyFor("EdDSA").Public()}}
	payload := []byte(`{"sub":"x"}`)
	good := josetest.Signer{Alg: "RS256", Key: josetest.KeyFor("RS256")}.Sign(t, map[string]any{"alg": "RS256"}, payload)
	parts := strings.Split(good, ".")
	forge := func(header string, signature []byte) string {
		return josetest.Encode([]byte(header)) + "." + parts[1] + "." + josetest.Encode(signature)
	}
	hs := josetest.Encode([]byte(`{"alg":"HS256"}`)) + "." + parts[1]
	for name, token := range map[string]string{
		"none":                   forge(`{"alg":"none"}`, []byte("x")),
		"none without signature": josetest.Encode([]byte(`{"alg":"none"}`)) + "." + parts[1] + ".",
		"None":                   forge(`{"alg":"None"}`, nil),
		"HMAC with the key":      hs + "." + josetest.Encode(hmacOf([]byte(josetest.PEM(josetest.KeyFor("RS256").Public())), []byte(hs))),
		"ALG":                    forge(`{"ALG":"RS256"}`, []byte("x")),
		"no algorithm":           forge(`{}`, []byte("x")),
		"a list of algorithms":   forge(`{"alg":["RS256"]}`, []byte("x")),
		"critical": josetest.Signer{Alg: "RS256", Key: josetest.KeyFor("RS256")}.Sign(t,
			map[string]any{"alg": "RS256", "crit": []string{"exp"}}, payload),
		"padding":           good + "==",
		"a line break":      parts[0] + "." + parts[1][:4] + "\n" + parts[1][4:] + "." + parts[2],
		"four parts":        good + ".x",
		"two parts":         parts[0] + "." + parts[1],
		"another payload":   parts[0] + "." + josetest.Encode([]byte(`{"sub":"y"}`)) + "." + parts[2],
		"a short signature": parts[0] + "." + parts[1] + "." + parts[2][:40],
		"too long":          parts[0] + "." + strings.Repeat("x", maxTokenBytes) + "." + parts[2],
	} {
		if parsed, err := parseJWS(token); err == nil && parsed.verifies(keys) {
			t.Errorf("%s: accepted", name)
		}
	}
	own := josetest.Signer{Alg: "EdDSA", Key: josetest.KeyFor("EdDSA")}
	brought := own.Sign(t, map[string]any{"alg": "EdDSA", "jwk": josetest.JWK("", own.Key.Public()), "jku": "https://evil.test"}, payload)
	if parsed, err := parseJWS(brought); err != nil || parsed.verifies(keys[:1]) {
		t.Errorf("a key that the token brings is used: %v", err)
	}
	if parsed, err := parseJWS(good); err != nil || !parsed.verifies(keys) {
		t.Errorf("the honest token is refused: %v", err)
	}
}

// Keys that are too weak, of other kinds or for other uses are left out.
func TestKeysThatAreNotTaken(t *testing.T) {
	good := func() map[string]any { return josetest.JWK("k", josetest.KeyFor("ES256").Public()) }
	with := func(name string, value any) map[string]any {
		k := good()
		k[name] = value
		return k
	}
	t.Setenv("GODEBUG", "rsa1024min=0")
	weak := must(rsa.GenerateKey(rand.Reader, 1024))
	if _, err := parsePEM(josetest.PEM(weak.Public())); err == nil {
		t.Error("a weak key is taken from PEM")
	}
	for _, text := range []string{"", "key", josetest.PEM(josetest.KeyFor("RS256").Public()) + "x",
		"-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n"} {
		if _, err := parsePEM(text); err == nil {
			t.Errorf("taken as PEM: %q", text)
		}
	}
	for name, k := range map[string]map[string]any{
		"weak": josetest.JWK("k", weak.Public()), "encryption": with("use", "enc"), "signing only": with("key_ops", []string{"sign"}),
		"another curve": with("crv", "P-384"), "off the curve": with("y", josetest.Encode(make([]byte, 32))), "short": with("x", "AA"),
		"a symmetric key": {"kty": "oct", "k": "AAAA"}, "no type": with("kty", ""), "huge": {"kty": "RSA", "e": "AQAB",
			"n": josetest.Encode(make([]byte, 5000))},
		"an exponent of 2^64+65537": {"kty": "RSA", "e": "AQAAAAAAAQAB", "n": josetest.NewSigner("RS256", "").JWK()["n"]},
		"a short Ed25519 key":       {"kty": "OKP", "crv": "Ed25519", "x": "AQID"},
		"an exponent of 4":          {"kty": "RSA", "e": "BA", "n": josetest.NewSigner("RS256", "").JWK()["n"]},
		"an even exponent":          {"kty": "RSA", "e": "Ag", "n": josetest.Encode(josetest.KeyFor("RS256").(*rsa.PrivateKey).N.Bytes())},
		"a number for a text":       with("x", 7),
	} {
		keys, err := parseJWKS(josetest.Set(k, good()))
		if err != nil || len(keys) != 1 {
			t.Errorf("%s: %d keys, %v", name, len(keys), err)
		}
	}
	for _, bad := range []string{``, `[]`, `{}`, `{"keys":7}`, `{"keys":null}`, string(josetest.Set(manyKeys(MaxKeys + 1)...))} {
		if keys, err := parseJWKS([]byte(bad)); err == nil {
			t.Errorf("%.40s: read as %d keys", bad, len(keys))
		}
	}
}

// Header members that go-jose would reject or obey do not change which key verifies a token.
func TestUnusedHeaderMembersAreIgnored(t *testing.T) {
	for name, value := range map[string]any{"x5c": []string{"AAAA"}, "jwk": map[string]any{"kty": "new"}, "nonce": 7, "b64": false} {
		for alg := range algorithms {
			token := must(parseJWS(josetest.NewSigner(alg, "").Sign(t, map[string]any{"alg": alg, name: value}, []byte("{}"))))
			own := josetest.KeyFor(alg).Public()
			for of := range algorithms {
				key := josetest.KeyFor(of).Public()
				if got, want := token.verifies([]Key{{key: key}}), josetest.PEM(key) == josetest.PEM(own); got != want {
					t.Errorf("%s with %s, under the key of %s: got %v, want %v", alg, name, of, got, want)
				}
			}
			token.signature[9] ^= 1
			if token.verifies([]Key{{key: own}}) {
				t.Errorf("%s with %s: a changed signature is accepted", alg, name)
			}
		}
	}
}

func TestEd25519IsANameForEdDSA(t *testing.T) {
	signer := josetest.NewSigner("Ed25519", "")
	if !must(parseJWS(signer.Token(t, map[string]any{}))).verifies([]Key{{alg: "EdDSA", key: signer.Key.Public()}}) {
		t.Error("the token is rejected")
	}
}

func TestKeysWithHarmlessDefectsAreUsed(t *testing.T) {
	signer := josetest.NewSigner("RS256", "k")
	token := must(parseJWS(signer.Token(t, map[string]any{})))
	padded := josetest.Encode(append([]byte{0}, signer.Key.(*rsa.PrivateKey).N.Bytes()...))
	for name, value := range map[string]any{"x5c": []string{"AAAA"}, "x5t": "a+b=", "x5u": ":", "d": "AA", "x": "?", "n": padded, "e": "AAEAAQ"} {
		key := signer.JWK()
		key[name] = value
		if !token.verifies(must(parseJWKS(josetest.Set(key)))) {
			t.Errorf("a key with %s=%v is not used", name, value)
		}
	}
}

func TestPSSSaltHasTheLengthOfTheHash(t *testing.T) {
	signer := josetest.NewSigner("PS256", "")
	token := must(parseJWS(signer.Token(t, map[string]any{})))
	digest := sha256.Sum256(token.signed)
	for length, want := range map[int]bool{20: false, 32: true} {
		token.signature = must(signer.Key.Sign(rand.Reader, digest[:], &rsa.PSSOptions{SaltLength: length, Hash: crypto.SHA256}))
		if got := token.verifies([]Key{{key: signer.Key.Public()}}); got != want {
			t.Errorf("a salt of %d bytes: got %v, want %v", length, got, want)
		}
	}
}

func manyKeys(n int) (keys []map[string]any) {
	for range n {
		keys = append(keys, josetest.JWK("k", josetest.KeyFor("EdDSA").Public()))
	}
	return keys
}

// No input panics, and a parsed token has only one encoding.
func FuzzParseJWS(f *testing.F) {
	f.Add(josetest.Signer{Alg: "EdDSA", Key: josetest.KeyFor("EdDSA")}.Token(f, map[string]any{"sub": "x"}))
	f.Add("e30.e30.e30")
	f.Add("..")
	f.Fuzz(func(t *testing.T, text string) {
		token, err := parseJWS(text)
		if err != nil {
			return
		}
		header, rest, _ := strings.Cut(text, ".")
		if spelt := header + "." + josetest.Encode(token.payload) + "." + josetest.Encode(token.signature); spelt != text ||
			!strings.HasSuffix(string(token.signed), "."+josetest.Encode(token.payload)) {
			t.Fatalf("%q is taken apart as %q, %q", text, spelt, rest)
		}
		token.verifies([]Key{{key: josetest.KeyFor("EdDSA").Public()}, {key: josetest.KeyFor("RS256").Public()}, {key: josetest.KeyFor("ES256").Public()}})
		if said, err := object(token.payload); err == nil {
			Claims(said).Timely(Leeways{}, clockAt)
			List(Claims(said).At("/aud/0"))
		}
	})
}

// Whatever a set of keys holds, nothing panics, and every key of it is strong.
func FuzzParseJWKS(f *testing.F) {
	f.Add(josetest.Set(josetest.JWK("a", josetest.KeyFor("EdDSA").Public()), josetest.JWK("b", josetest.KeyFor("ES384").Public()),
		josetest.JWK("c", josetest.KeyFor("RS256").Public())))
	f.Add([]byte(`{"keys":[{"kty":"EC","crv":"P-256","x":"","y":""},7,null,{}]}`))
	f.Fuzz(func(t *testing.T, p []byte) {
		keys, err := parseJWKS(p)
		if err != nil {
			return
		}
		for _, k := range keys {
			if !strong(k.key) {
				t.Fatalf("a weak key of %s", p)
			}
		}
		token := &token{alg: "ES256", signed: []byte("x"), signature: make([]byte, 64)}
		if token.verifies(keys) {
			t.Fatalf("a signature of nothing is found good under %s", p)
		}
	})
}

func hmacOf(key, message []byte) []byte {
	m := hmac.New(sha256.New, key)
	m.Write(message)
	return m.Sum(nil)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
