package keys

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

func TestProbesAreChecked(t *testing.T) {
	const url, header = "https://api.example.com", "X-Key: {{id}}:{{key}}"
	for probe, want := range map[Probe]string{
		{URL: url, Header: header}: "",
		{URL: url, Header: header + strings.Repeat("x", 1024-len(header))}: "",
		{URL: url, Header: header + strings.Repeat("x", 1025-len(header))}: "header must be",
		{URL: url, Header: "X Key: {{key}}"}:                               "header must be",
		{URL: url, Header: "X-Key: {{key}}\r\nHost: x"}:                    "header must be",
		{URL: url, Header: "X-Key: fixed"}:                                 "header must be",
		{URL: url, Header: "X-Key: {{key}}{{other}}"}:                      "header must be",
		{URL: "http://api.example.com", Header: header}:                    "clear text",
	} {
		err := probe.Check([]string{"id", "key"})
		if want == "" && err != nil || want != "" && (!errors.As(err, new(*engine.InvalidError)) || !strings.Contains(err.Error(), want)) {
			t.Errorf("%.40q: got %v, want %q", probe.Header, err, want)
		}
	}
}

func TestOnlySuccessAnd401DecideOnAKey(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // a key is the status that it gets
		status, err := strconv.Atoi(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(status)
	}))
	defer server.Close()
	probe := Probe{URL: server.URL, Header: "Authorization: Bearer {{key}}"}
	for key, want := range map[string]string{"200": "true", "204": "true", "401": "false", "2\n00": "false", "403": "it answered 403", "500": "it answered 500",
		"abort": "cannot be reached"} {
		valid, err := probe.Accepts(t.Context(), Key{"key": engine.Secret(key)})
		got := strconv.FormatBool(valid)
		if outside, ok := errors.AsType[*engine.OutsideError](err); ok && !valid {
			got = outside.Why
		} else if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", key, got, want)
		}
	}
	probe.Authority = "no certificate"
	if _, err := probe.Accepts(t.Context(), nil); !errors.As(err, new(*engine.InvalidError)) {
		t.Errorf("got %v, want an InvalidError", err)
	}
}
