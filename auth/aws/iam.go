package aws

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// headers are those of a signed request, by their names in lower case.
type headers map[string]string

// UnmarshalJSON implements json.Unmarshaler. A header with two values is rejected, because STS might read the other one.
func (h *headers) UnmarshalJSON(p []byte) error {
	wrong := platform.Invalid("must be a JSON object, plain or in base64, with one value for each header")
	var text engine.Text
	if text.UnmarshalJSON(p) == nil {
		if text == "" {
			return nil
		}
		if p = unpack(text); p == nil {
			p = []byte(text)
		}
	}
	var sent map[string]any
	if len(p) > maxProofBytes || json.Unmarshal(p, &sent) != nil {
		return wrong
	}
	*h = headers{}
	for name, value := range sent {
		if list, ok := value.([]any); ok && len(list) == 1 {
			value = list[0]
		}
		if number, ok := value.(float64); ok { // Content-Length
			value = fmt.Sprint(number)
		}
		one, ok := value.(string)
		if _, twice := (*h)[strings.ToLower(name)]; !ok || twice || strings.ContainsFunc(one, func(r rune) bool { return r < ' ' || r > '~' }) {
			return wrong
		}
		(*h)[strings.ToLower(name)] = one
	}
	return nil
}

const serverIDHeader = "x-vault-aws-iam-server-id"

// signable are the headers that a client may sign. None of them selects another action or another response format, as Accept
// would (CVE-2020-16250).
var signable = []string{"host", "content-type", "content-length", "user-agent", "x-amz-date", "x-amz-security-token", "x-amz-content-sha256",
	"x-amz-user-agent", "amz-sdk-invocation-id", "amz-sdk-request", serverIDHeader}

var authorization = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^AWS4-HMAC-SHA256 Credential=\w+/[0-9]{8}/([a-z0-9-]+)/sts/aws4_request, ?SignedHeaders=([a-z0-9;-]+), ?Signature=[0-9a-f]{64}$`)
})

// request returns what to send to STS: the client's body and signed headers, if they ask for GetCallerIdentity and nothing else.
func (f *config) request(q *loginRequest) (platform.Request, error) {
	refuse := func(why string) (platform.Request, error) { return platform.Request{}, jose.Denied(why) }
	body := unpack(q.Body)
	form, err := url.ParseQuery(string(body))
	kind, _, _ := strings.Cut(q.Headers["content-type"], ";")
	if err != nil || q.Method != http.MethodPost || form.Encode() != "Action=GetCallerIdentity&Version=2011-06-15" ||
		kind != "application/x-www-form-urlencoded" {
		return refuse("the request must be a POST of the form Action=GetCallerIdentity&Version=2011-06-15, in base64")
	}
	parts := authorization().FindStringSubmatch(q.Headers["authorization"])
	if parts == nil {
		return refuse("the request has no header Authorization with a Signature Version 4 for sts")
	}
	to, signed := f.endpoint(parts[1]), strings.Split(parts[2], ";")
	if f.ServerID != "" && (q.Headers[serverIDHeader] != f.ServerID || !slices.Contains(signed, serverIDHeader)) {
		return refuse("the request must sign the header X-Vault-AWS-IAM-Server-ID with this cluster's value; clients take it as header_value")
	}
	u, err := url.Parse(string(unpack(q.URL)))
	if err != nil || u.RawQuery != "" || strings.Trim(u.Path, "/") != "" || !isSTS(u.Host, parts[1], to) {
		return refuse("iam_request_url must be the address of STS in base64, without a path or a query")
	}
	sent := http.Header{"Authorization": {q.Headers["authorization"]}}
	for _, name := range append(signed, "content-type", "x-amz-date", "x-amz-security-token") {
		if !slices.Contains(signable, name) && !sliceops.ContainsFold(f.Headers, name) {
			return refuse("the request signs a header that is not in allowed_sts_header_values")
		}
		if value, has := q.Headers[name]; has {
			sent.Set(name, value)
		}
	}
	sent.Set("Host", u.Host)
	return platform.Request{System: system, Method: http.MethodPost, URL: to, Header: sent, Body: body}, nil
}

// isSTS reports whether a host is allowed in the Host header. The connection always goes to the configured endpoint, but a
// gateway there might route by that header.
func isSTS(host, region, endpoint string) bool {
	if u, err := url.Parse(endpoint); err == nil && host == u.Host || host == "sts.amazonaws.com" {
		return true
	}
	return isRegion().MatchString(region) && strings.TrimSuffix(host, ".cn") == "sts."+region+".amazonaws.com"
}

const system = "STS of AWS"

// callerIdentity is the response of STS.
type callerIdentity struct {
	XMLName xml.Name `xml:"GetCallerIdentityResponse"`
	ARN     string   `xml:"GetCallerIdentityResult>Arn"`
	UserID  string   `xml:"GetCallerIdentityResult>UserId"`
	Account string   `xml:"GetCallerIdentityResult>Account"`
}

func (b *Backend) callSTS(ctx context.Context, q platform.Request) (id callerIdentity, _ error) {
	status, body, err := b.client.Ask(ctx, q)
	if err != nil {
		return id, err
	}
	if status == http.StatusBadRequest || status == http.StatusForbidden {
		return id, rejection(body)
	}
	// The decoder skips anything before the first element, so XML embedded in another response would pass.
	if status != http.StatusOK || !bytes.HasPrefix(bytes.TrimSpace(body), []byte("<")) || xml.Unmarshal(body, &id) != nil || id.UserID == "" {
		return id, platform.Unavailable(system, "sts_endpoint did not return an STS response")
	}
	return id, nil
}

// rejection explains an error of STS by its code. Its message is left out, because it repeats the request.
func rejection(body []byte) error {
	has := func(code string) bool { return bytes.Contains(body, []byte("<Code>"+code)) }
	switch {
	case has("Throttling"):
		return platform.Unavailable(system, "it limits the rate of requests")
	case has("SignatureDoesNotMatch"):
		return jose.Denied("STS does not accept the signature: the key is wrong, the request is too old, " +
			"or it was signed for another region than the cluster asks")
	}
	return jose.Denied("STS does not accept the credentials: they are unknown, or have expired")
}

func (b *Backend) verifyPrincipal(c *engine.Call, q *loginRequest) (*machine, error) {
	f, err := platform.Config[config](c, "")
	if err != nil {
		return nil, err
	}
	request, err := f.request(q)
	if err != nil {
		return nil, err
	}
	id, err := engine.Work(c, request, b.callSTS)
	if err != nil {
		return nil, err
	}
	arn := strings.SplitN(id.ARN, ":", 6) // arn:PARTITION:SERVICE::ACCOUNT:RESOURCE
	if len(arn) != 6 || arn[4] != id.Account {
		return nil, platform.Unavailable(system, "its response has no valid ARN")
	}
	principal, resource := id.ARN, strings.Split(arn[5], "/")
	name := resource[len(resource)-1]
	switch {
	case arn[2] == "sts" && resource[0] == "assumed-role" && len(resource) == 3: // the caller chooses the name of the session
		name = resource[1]
		principal = "arn:" + arn[1] + ":iam::" + id.Account + ":role/" + name
	case arn[2] != "iam":
		return nil, jose.Denied("the principal is neither a user nor a role of IAM")
	}
	unique, _, _ := strings.Cut(id.UserID, ":")
	return &machine{name: name, role: name, metadata: map[string]string{
		keyKind: kindIAM, keyAccount: id.Account, keyPrincipal: principal, keyClient: id.ARN, keyUniqueID: unique}}, nil
}
