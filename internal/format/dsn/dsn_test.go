package dsn

import "testing"

// A password is taken out of whatever says where a database is.
func TestCutPassword(t *testing.T) {
	for text, want := range map[string][2]string{
		"postgresql://u:p%40ss@h:5432/db?x=a:b@c":      {"postgresql://u:{{password}}@h:5432/db?x=a:b@c", "p@ss"},
		"postgres://{{username}}:secret@a:1,b:2/db":    {"postgres://{{username}}:{{password}}@a:1,b:2/db", "secret"},
		"u:p/@:s@tcp(h:3306)/db":                       {"u:{{password}}@tcp(h:3306)/db", "p/@:s"},
		"postgresql://u@h/db?a=b&password=a%2Bb+c&d=e": {"postgresql://u@h/db?a=b&password={{password}}&d=e", "a+b c"},
		"redis://:secret@h":                            {"redis://:{{password}}@h", "secret"},
		"host=h user=u password=secret dbname=d":       {"host=h user=u password={{password}} dbname=d", "secret"},
		`password = 'it\'s so' host=h`:                 {"password = {{password}} host=h", "it's so"},
		"postgresql://{{username}}:{{password}}@h/d":   {},
		"{{username}}:{{password}}@tcp(h:3306)/":       {},
		"postgresql://u@h/d?password=a&password=b":     {},
		"host=h password=a password=b":                 {},
		"postgresql://u:%zz@h/d":                       {},
		"postgresql://u@h/d":                           {}, "u@tcp(h:1)/": {}, "tcp(h:1)/": {}, "": {}, "/": {}, "://": {}, "@/:": {},
	} {
		if want == ([2]string{}) {
			want[0] = text
		}
		if without, password := CutPassword(text); without != want[0] || password != want[1] {
			t.Errorf("%s: got %s and %s", text, without, password)
		}
	}
}

func FuzzCutPassword(f *testing.F) {
	for _, text := range []string{"a://b:c@d/", "b:c@tcp(d)/", "password='c'"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		without, _ := CutPassword(text)
		if again, more := CutPassword(without); more != "" && again == without {
			t.Errorf("%q has a password that stays", text)
		}
	})
}
