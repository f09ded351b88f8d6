package migrate

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

// The survey names data at paths that it has never heard of, and requests nothing that may have an effect. The source is a stand-in,
// because no real one has such paths.
func TestSurveyOfUnknownPaths(t *testing.T) {
	const list, writable = `{"get":{"parameters":[{"name":"list"}]}}`, `{"get":{},"post":{}}`
	var document []string
	for path, e := range map[string]string{"widgets/": list, "empty/": list, "copied/": list, "config/new": writable, "config/unused": writable,
		"config/rotate-root": writable, "mystery": writable, "crl/rotate": `{"get":{}}`, "creds/{name}": writable} {
		document = append(document, fmt.Sprintf(`"/a/b/%s":%s`, path, e))
	}
	responses := map[string]string{
		"sys/mounts": `{"data":{"a/b/":{"type":"pki"}}}`, "sys/auth": `{"data":{}}`, openAPIPath: `{"paths":{` + strings.Join(document, ",") + `}}`,
		"a/b/widgets/?list=true": `{"data":{"keys":["w"]}}`, "a/b/copied/?list=true": `{"data":{"keys":["c"]}}`,
		"a/b/config/new": `{"data":{"key":"s3cret","off":false}}`, "a/b/config/unused": `{"data":{"ttl":0}}`}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response, known := responses[strings.TrimPrefix(r.URL.RequestURI(), "/v1/")]
		if r.Method != http.MethodGet || !known && r.URL.RawQuery != listQuery {
			t.Errorf("the source got %s %s", r.Method, r.URL)
		}
		if !known {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, response)
	}))
	defer server.Close()
	address, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	o := Options{Source: &Source{Address: address, Transport: server.Client().Transport, asked: new(sync.Map)}, Backends: map[string]engine.Backend{"pki": nil}}
	if _, err := o.Source.list(t.Context(), "a/b/copied/"); err != nil {
		t.Fatal(err)
	}
	names := func(want ...string) {
		t.Helper()
		report, err := runPass(t.Context(), o, nil, (*pass).survey)
		var got []string
		for _, f := range report.Findings {
			got = append(got, f.Path)
		}
		slices.Sort(got)
		if err != nil || !slices.Equal(got, want) || strings.Contains(fmt.Sprint(report.Findings), "s3cret") {
			t.Errorf("got %v and %v, want %v without values", report.Findings, err, want)
		}
	}
	names("a/b/config/new", "a/b/config/rotate-root", "a/b/mystery", "a/b/widgets")
	responses[openAPIPath] = `{}`
	names(openAPIPath)
}
