package rule

import (
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

func bookOf(t *testing.T, keys string) *Book {
	t.Helper()
	rules, err := Parse([]byte("rule \"r\" {\npaths = [\"secret/*\"]\n" + keys + "\n}"))
	if err != nil {
		t.Fatal(err)
	}
	return &Book{Rules: rules}
}

// An error gives its position and a suggested fix.
func TestMistakes(t *testing.T) {
	in := func(keys string) string { return "rule \"r\" {\n  paths = [\"secret/*\"]\n  " + keys + "\n}\n" }
	for text, want := range map[string]string{
		in(`max_aeg = "90d"`):                          "line 3, column 3: a rule has no key max_aeg: did you mean max_age?",
		in(`owner = true`):                             "did you mean must_have_owner?",
		in(`colour = "red"`):                           "it has description, fields, max_age",
		in(`max_age = 90d`):                            `line 3, column 13: this is not a whole number: quote durations and networks`,
		in(`max_age = "90"`):                           "write a number and a unit",
		in(`max_age = 90`):                             "takes a quoted string",
		in(`max_unread = "500d"`):                      `up to "400d"`,
		in(`min_length = "20"`):                        "takes a number from 1 to 4096",
		in(`min_length = 1e999999999`):                 "not a whole number",
		in(`unique = yes`):                             "true or false",
		in(`unique = null`):                            "true or false",
		in(`unique = false`):                           "has no checks",
		in("unique = true\nunique = true"):             "line 4, column 1: attribute redefined",
		in(`networks = ["10.1.2.3/8"]`):                `line 3, column 15: networks: the address has host bits set: write "10.0.0.0/8"`,
		in(`networks = []`):                            "a list of 1 to 100",
		in(`networks = [for x in [1] : x]`):            "only keys with =",
		in(`description = "${file("x")}"`):             "only keys with =",
		in("must_rotate = true\nmust_be_dynamic=true"): "cannot be both",
		in("unique = true\non_write = \"refuse\""):     "a write can be checked only for",
		in("min_length = 9\non_write = \"deny\""):      `write "refuse" or "warn"`,
		in("min_length = 9\non_read = \"refuse\""):     "only for networks",
		in("x = " + strings.Repeat("[", 100_000)):      "nested too deeply",
		in("unique = true") + in("unique = true"):      "line 5, column 6: there are two rules named r",
		`rule "R" {}`:                                  "lower-case letters",
		`rule "r" { paths = ["a/*/b"] }`:               "write + for one segment",
		`rule "r" { paths = ["secret/a/"] }`:           "add * for everything below it",
		`rule "r" { unique = true }`:                   "has no paths",
		`rule "r" {`:                                   "line 1, column 10: unclosed",
		`path "secret/*" {}`:                           "this is not a rule",
		`max_age = "1d"`:                               "outside of a rule",
		"# nothing":                                    "there is no rule",
	} {
		var syntax *SyntaxError
		if _, err := Parse([]byte(text)); !errors.As(err, &syntax) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s\ngot %v, want %s", text, err, want)
		}
	}
}

// No input causes a panic, and a rule's stored text parses to the same rule.
func FuzzParse(f *testing.F) {
	f.Add("\ufeff# ours\r\nrule \"a\" {\r\n paths = [\"secret/+/é*\",] // x\r\n networks = [\"10.1.2.3\"]\r\n}\r\nrule b {\npaths=[\"*\"]\nmin_length=3\n}")
	f.Fuzz(func(t *testing.T, text string) {
		rules, _ := Parse([]byte(text))
		for _, r := range rules {
			if again, err := Parse([]byte(r.Text)); err != nil || len(again) != 1 || again[0].Demands() != r.Demands() || again[0].Text != r.Text {
				t.Errorf("%q reads as %v, %v", r.Text, again, err)
			}
		}
	})
}

// Two patterns overlap if and only if some path matches both.
func TestPatterns(t *testing.T) {
	var patterns []Pattern
	var paths []string
	var grow func(front string, parts []string, depth int, add func(string))
	grow = func(front string, parts []string, depth int, add func(string)) {
		for _, part := range parts {
			add(front + part)
			if depth > 1 {
				grow(front+part+"/", parts, depth-1, add)
			}
		}
	}
	grow("", []string{"a", "ab", "b"}, 4, func(path string) { paths = append(paths, path) })
	grow("", []string{"a", "ab", "+", "a*", "*"}, 3, func(text string) {
		if p, err := ParsePattern(text); err == nil {
			patterns = append(patterns, p)
		}
	})
	for _, p := range patterns {
		for _, q := range patterns {
			both := false
			for _, path := range paths {
				both = both || p.Matches(path) && q.Matches(path)
				if p.Matches(path) && !strings.HasPrefix(path, p.Front()) {
					t.Fatalf("%s matches %s, which does not begin with %s", p, path, p.Front())
				}
			}
			if p.Overlaps(q) != both {
				t.Errorf("%s and %s: overlap is %v", p, q, !both)
			}
		}
	}
	if p, _ := ParsePattern("s/caf\u00e9/+"); !p.Matches("s/cafe\u0301/x") || p.Matches("s/caf\u00e9/x/y") || p.Matches("s/caf\u00e9") {
		t.Error("a segment or a spelling is judged wrongly")
	}
}

// Human-chosen passwords are weak, and random ones are not.
func TestStrength(t *testing.T) {
	for _, weak := range []string{"", "MichaelJordan23", "J3nnif3rL0pez1969", "ManchesterUnited99", "thecatandthedog", "P@ssw0rd2026!",
		"Summer2026Summer2026Summer2026", strings.Repeat("a", 64), "abcdefghijklmnopqrstuvwxyz", "qwertyuiop1234567890",
		"correcthorsebatterystaple", strings.Repeat("x7#Q", 20)} {
		if bits := Strength(weak, 256); bits >= 50 {
			t.Errorf("%s has %d bits", weak, bits)
		}
	}
	dice := rand.New(rand.NewPCG(1, 2))
	for letters, n := range map[string]int{"0123456789abcdef": 32, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_": 20} {
		for range 5000 {
			drawn := make([]byte, n)
			for i := range drawn {
				drawn[i] = letters[dice.IntN(len(letters))]
			}
			if bits := Strength(string(drawn), 256); bits < 80 || bits > 135 {
				t.Errorf("%s has %d bits", drawn, bits)
			}
		}
	}
}

// Each check passes, fails or is unknown, and no verdict contains a value.
func TestVerdicts(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	ago := func(days time.Duration) time.Time { return now.Add(-days * day) }
	has := func(field, value string) Secret {
		return Secret{Values: map[string][]byte{field: []byte(value), "host": []byte("db")}}
	}
	lived := func(l Life) Secret { return Secret{Kind: engine.KindStored, Life: &l} }
	from := func(network, address string) Secret {
		a, _ := netip.ParseAddr(address)
		return lived(Life{Visits: []Visit{{"approle/web", netip.MustParsePrefix(network), a}}})
	}
	const long, unread, near = "min_length = 10", `max_unread = "365d"`, `networks = ["10.0.0.0/8", "192.0.2.0/28"]`
	for i, c := range []struct {
		keys string
		Secret
		want string
	}{
		{long, has("password", "s3cret-789"), "kept"},
		{long, has("password", "s3cret-78"), "broken: the field password is shorter than 10 characters"},
		{long, has("password", "s3cretééé"), "broken"},
		{long, has("password", ""), "broken"},
		{long, has("url", "postgres://app:s3cret%21%21@db.example.com/shop"), "broken: the field url"},
		{long, has("db", `{"users": [{"name": "a", "password": "s3cret"}]}`), "broken: the field db.users.0.password"},
		{long, has("pin", "s3cret"), "kept: it has no field"},
		{long + "\nfields = [\"p*n\"]", has("pin", "s3cret"), "broken"},
		{"min_strength = 60", has("api_key", "s3crets3crets3cret"), "broken: the field api_key is weaker than 60 bits"},
		{`max_age = "90d"`, lived(Life{Changed: ago(90)}), "kept"},
		{`max_age = "90d"`, lived(Life{Changed: ago(91)}), "broken: it is 91 days old"},
		{`max_age = "90d"`, Secret{Kind: engine.KindDynamic, Life: &Life{}}, "kept"},
		{`max_age = "90d"`, Secret{}, "unknown"},
		{"must_rotate = true", lived(Life{}), "broken: it is stored"},
		{"must_rotate = true", Secret{Kind: engine.KindRotated, Life: &Life{}}, "broken: it is rotated only on demand"},
		{"must_rotate = true", Secret{Kind: engine.KindRotated, Life: &Life{Scheduled: true, Failing: true}}, "broken: its rotation is failing"},
		{"must_rotate = true", Secret{Kind: engine.KindRotated, Life: &Life{Scheduled: true}}, "kept"},
		{"must_be_dynamic = true", lived(Life{}), "broken"},
		{"must_be_dynamic = true", Secret{Kind: engine.KindDynamic}, "kept"},
		{"must_have_owner = true", lived(Life{}), "broken"},
		{"must_have_owner = true", lived(Life{Owner: "ann"}), "kept"},
		{"unique = true", Secret{}, "unknown"},
		{"unique = true", Secret{Copies: map[string]int{}}, "kept"},
		{"unique = true", Secret{Copies: map[string]int{"password": 2}}, "broken: the value of the field password is also in 2 other secrets"},
		{unread, lived(Life{Changed: ago(900), UsesSince: ago(364)}), "unknown"},
		{unread, lived(Life{Changed: ago(900)}), "unknown"},
		{unread, lived(Life{Changed: ago(9), UsesSince: ago(900)}), "unknown"},
		{unread, lived(Life{Changed: ago(900), UsesSince: ago(365)}), "broken"},
		{unread, lived(Life{Changed: ago(1), UsesSince: ago(900), LastRead: ago(366)}), "broken"},
		{unread, lived(Life{Changed: ago(900), UsesSince: ago(900), LastRead: ago(364)}), "kept"},
		{near, from("10.1.2.0/24", ""), "kept"},
		{near, from("203.0.113.0/24", ""), "broken: approle/web has read it from 203.0.113.0/24"},
		{near, from("192.0.2.0/24", "192.0.2.99"), "broken: approle/web has read it from 192.0.2.99"},
		{near, from("192.0.2.0/24", "192.0.2.9"), "unknown"},
		{near, lived(Life{MoreVisits: true}), "unknown"},
	} {
		c.Path = "secret/a"
		all := bookOf(t, c.keys).Judge(&c.Secret, now)
		text, _ := json.Marshal(all)
		if len(all) != 1 || !strings.HasPrefix(string(all[0].Outcome)+": "+all[0].Why, c.want) || strings.Contains(string(text), "s3cret") {
			t.Errorf("%d, %s: got %s, want %s", i, c.keys, text, c.want)
		}
	}
}

// The periodic scan evaluates each secret once, here against 20 rules of which one applies.
func BenchmarkJudge(b *testing.B) {
	var text string
	for team := 'a'; team < 'a'+20; team++ {
		text += "rule \"" + string(team) + "\" {\npaths = [\"secret/" + string(team) + "/*\"]\nmin_length = 20\nmin_strength " +
			"= 80\nmax_age = \"90d\"\nmust_have_owner = true\n}\n"
	}
	rules, err := Parse([]byte(text))
	if err != nil {
		b.Fatal(err)
	}
	book, now := &Book{Rules: rules}, time.Now()
	s := &Secret{Path: "secret/k/db", Values: map[string][]byte{"host": []byte("db"), "password": []byte("k3Jx9vQ2mZp7Lw4Rt8Yc")},
		Life: &Life{Changed: now, Owner: "ann"}}
	for b.Loop() {
		book.Judge(s, now)
	}
}
