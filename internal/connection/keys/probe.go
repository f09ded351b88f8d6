package keys

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
)

// A Probe tests the keys of a service that has no API for them, with a GET request.
type Probe struct {
	URL, Authority string
	// Header is a header line in which {{FIELD}} stands for a value of the key.
	Header string
}

func (p Probe) client() (*http.Client, error) {
	return reach.HookSettings{Field: "url", URL: p.URL, Username: "probe", TLS: reach.TLS{Authority: p.Authority}}.Client()
}

// Check returns an engine.InvalidError if the probe cannot test keys with these fields.
func (p Probe) Check(fields []string) error {
	name, value, _ := strings.Cut(p.Header, ":")
	rest := value
	for _, field := range fields {
		rest = strings.ReplaceAll(rest, "{{"+field+"}}", "")
	}
	if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) || rest == value || strings.Contains(rest, "{{") || len(p.Header) > 1024 {
		return &engine.InvalidError{Why: "header must be a header line with the rotator's fields in braces, such as: Authorization: Bearer {{" + fields[0] + "}}"}
	}
	_, err := p.client()
	return err
}

// Accepts reports whether the service accepts a key: it answers 2xx, or else 401. A 403 says that the key lacks a permission,
// so it proves neither.
func (p Probe) Accepts(ctx context.Context, k Key) (bool, error) {
	client, err := p.client()
	if err != nil {
		return false, err
	}
	defer client.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.URL, nil)
	if err != nil {
		return false, fmt.Errorf("making a request: %w", err)
	}
	var replacements []string
	for field, value := range k {
		replacements = append(replacements, "{{"+field+"}}", string(value))
	}
	name, value, _ := strings.Cut(p.Header, ":")
	if value = strings.NewReplacer(replacements...).Replace(strings.TrimSpace(value)); !httpguts.ValidHeaderFieldValue(value) {
		return false, nil
	}
	request.Header.Set(name, value)
	response, err := client.Do(request)
	if err != nil {
		return false, &engine.OutsideError{System: request.Host, Why: reach.Why(ctx, err), Cause: err}
	}
	defer response.Body.Close()
	if status := response.StatusCode; status/100 != 2 && status != http.StatusUnauthorized {
		return false, &engine.OutsideError{System: request.Host,
			Why: fmt.Sprintf("it answered %d: the url must answer 2xx to a valid key, and 401 to any other", status)}
	}
	return response.StatusCode != http.StatusUnauthorized, nil
}
