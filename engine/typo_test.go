package engine_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

func TestALenientRequestFailsOnlyIfATypoCouldAdmitMore(t *testing.T) {
	t.Parallel()
	type request struct {
		TTL        engine.Duration `json:"ttl"`
		CIDRs      engine.Strings  `json:"token_bound_cidrs"`
		Uses       engine.Int      `json:"num_uses"`
		Renewable  engine.Bool     `json:"renewable"`
		Extensions engine.Map      `json:"extensions"`
		Client     engine.Bool     `json:"client_flag"`
		Version    engine.Int      `json:"version"`
	}
	routes := engine.CompileRoutes([]engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "x"}, func(*engine.Call, *request) (*struct{}, error) { return nil, nil })})
	for _, c := range []struct {
		body, query string
		rejected    bool
	}{
		{`{"tll":"1h"}`, "", true}, {`{"token_bound_cidr":"10.0.0.0/8"}`, "", true}, {`{"num_use":1}`, "", true}, {`{"renewabel":false}`, "", true},
		{`{"client_flags":false}`, "", true}, {`{}`, "tll=1h", true},
		{`{"tll":null}`, "", false}, {`{"extension":{"permit-pty":""}}`, "", false}, {`{}`, "versoin=2", false},
	} {
		body, errBody := engine.ParseBody([]byte(c.body))
		query, errQuery := url.ParseQuery(c.query)
		if errBody != nil || errQuery != nil {
			t.Fatal(errBody, errQuery)
		}
		match, _ := routes.Find(engine.VerbWrite, "x")
		if _, err := match.Bind(engine.Input{Body: body, Query: query}); err == nil {
			t.Errorf("%+v: a strict request is accepted", c)
		}
		_, err := match.Bind(engine.Input{Body: body, Query: query, Lenient: true})
		if (err != nil) != c.rejected || err == nil && !strings.Contains(strings.Join(match.Ignored(), "\n"), "did you mean") {
			t.Errorf("%+v: got %v, and the warnings %q", c, err, match.Ignored())
		}
	}
}
