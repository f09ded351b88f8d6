package weborigin

import (
	"strings"
	"testing"
)

var valid = map[string]Origin{
	"https://secrets.example.com":          {"https://secrets.example.com", "secrets.example.com"},
	" HTTPS://Secrets.Example.com.:443/\n": {"https://secrets.example.com", "secrets.example.com"},
	"https://10.0.0.9:8200":                {"https://10.0.0.9:8200", "10.0.0.9"},
	"https://[FD00:0::1]:08200":            {"https://[fd00::1]:8200", "fd00::1"},
	"http://localhost:80":                  {"http://localhost", "localhost"},
}

func TestParseNormalizes(t *testing.T) {
	for text, want := range valid {
		if got, err := Parse(text); got != want {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
	}
}

func TestParseNamesTheFault(t *testing.T) {
	for text, want := range map[string]string{
		"secrets.example.com:8200":          "the form https://HOST",
		"ftp://example.com":                 "the form https://HOST",
		"http://example.com":                "must begin with https://",
		"https://example.com/ui/":           "no user, path or query",
		"https://ann:hunter2@example.com":   "no user, path or query",
		"https://*.example.com":             "host name in ASCII",
		"https://b\u00fccher.example":       "host name in ASCII",
		"https://0.0.0.0:8200":              "can dial",
		"https://secrets.example.com:70000": "port from 1",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func FuzzParseIsIdempotent(f *testing.F) {
	for text := range valid {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		first, err := Parse(text)
		if err != nil {
			return
		}
		if second, err := Parse(first.URL); second != first {
			t.Errorf("%q is %v, and that is %v, %v", text, first, second, err)
		}
	})
}
