package database

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

// The password in connection_url takes precedence over the password field, as in Vault.
func TestTakePassword(t *testing.T) {
	url, password := engine.Text("a://u:inner@h"), engine.Text("outer")
	q := writeConfigRequest{URL: &url, Password: &password}
	q.takePassword()
	if *q.Password != "inner" || *q.URL != "a://u:{{password}}@h" {
		t.Errorf("got %s and %s", *q.Password, *q.URL)
	}
}

// addressed is a kind of database that is known by its address alone.
type addressed struct{ places }

func (addressed) Address(text string) (a Address) {
	to, err := url.Parse(text)
	if err != nil || to.Host == "" {
		return a
	}
	a.Host, a.TLS = to.Hostname(), to.Scheme == "safe"
	a.Port, _ = strconv.Atoi(to.Port())
	return a
}

func (addressed) At(_ string, to Address) string {
	return fmt.Sprintf("%s://%s:%d", map[bool]string{false: "open", true: "safe"}[to.TLS], to.Host, to.Port)
}

// Clients of Vault may send host, port and tls in place of a connection_url. What they leave out stays, and both at once are rejected.
func TestHostAndPort(t *testing.T) {
	host, none, port, far, other, tls := engine.Text("b"), engine.Text(""), engine.Int(65535), engine.Int(65536), engine.Text("open://c:3"), engine.Bool(true)
	below := engine.Int(-1)
	for name, c := range map[string]struct {
		sent  writeConfigRequest
		had   string
		want  string
		fails string
	}{
		"nothing":          {writeConfigRequest{}, "open://a:1", "open://a:1", ""},
		"a host":           {writeConfigRequest{Host: &host}, "open://a:1", "open://b:1", ""},
		"a port":           {writeConfigRequest{Port: &port}, "open://a:1", "open://a:65535", ""},
		"tls":              {writeConfigRequest{TLS: &tls}, "open://a:1", "safe://a:1", ""},
		"all of a new one": {writeConfigRequest{Host: &host, Port: &port, TLS: &tls}, "", "safe://b:65535", ""},
		"an empty url":     {writeConfigRequest{Host: &host, URL: &none}, "open://a:1", "open://b:1", ""},
		"a url, too":       {writeConfigRequest{Host: &host, URL: &other}, "open://a:1", "", "but not both"},
		"a port alone":     {writeConfigRequest{Port: &port}, "", "", "host is missing"},
		"no such port":     {writeConfigRequest{Port: &far}, "open://a:1", "", "port is not between"},
		"a port below 0":   {writeConfigRequest{Port: &below}, "open://a:1", "", "port is not between"},
	} {
		to := &config{URL: c.had}
		err := c.sent.address(&engine.Call{Answers: &engine.Answers{}}, to, addressed{})
		if c.fails != "" {
			if err == nil || !strings.Contains(err.Error(), c.fails) || to.URL != c.had {
				t.Errorf("%s: %v, and the url is %s; want %q", name, err, to.URL, c.fails)
			}
			continue
		}
		if err != nil || to.URL != c.want {
			t.Errorf("%s: %v, and the url is %s, want %s", name, err, to.URL, c.want)
		}
	}
	call, to := &engine.Call{Answers: &engine.Answers{}}, &config{URL: "places://a"}
	answer, err := call.Run(func() (any, error) { return nil, (&writeConfigRequest{Host: &host}).address(call, to, places{}) })
	if err != nil || to.URL != "places://a" || len(answer.Warnings) != 1 {
		t.Errorf("a kind that has a url only: %v, %s, warned with %q", err, to.URL, answer.Warnings)
	}
}
