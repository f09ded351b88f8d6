package notify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
)

// minKey is the minimum length of a signing key, in bytes.
const minKey = 16

func (t *target) checkWebhook() error {
	switch {
	case !t.transport.tls && !reach.Loopback(t.url.Hostname()):
		return engine.Invalid("url would send alerts over the network unencrypted: use https://")
	case formats[t.format()] == nil:
		return engine.Invalid("format must be json, slack, teams or pagerduty")
	case (t.format() == formatPagerDuty) != (t.RoutingKey != ""):
		return engine.Invalid("the format pagerduty, and no other, needs a routing_key: the integration key of an Events API v2 service")
	case len(t.SigningKey) < minKey && (t.SigningKey != "" || t.format() == formatJSON):
		return engine.Invalid("a webhook needs a signing_key of at least %d characters, such as one of 'openssl rand -hex 32'", minKey)
	}
	return nil
}

func (t *target) post(ctx context.Context, m Message) error {
	bodies, err := formats[t.format()](t, m)
	client := httpclient.New(httpclient.Options{TLS: t.secure, Timeout: httpclient.Unlimited})
	asked := watchPauses(client)
	for i := 0; err == nil && i < len(bodies); i++ {
		err = t.postBody(ctx, client, asked, bodies[i], m.Time)
	}
	return err
}

// postBody signs the time together with the body, so that the receiver can reject replays.
func (t *target) postBody(ctx context.Context, client *http.Client, asked func() error, body []byte, at time.Time) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, string(t.URL), bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	if t.SigningKey != "" {
		stamp := strconv.FormatInt(at.Unix(), 10)
		mac := hmac.New(sha256.New, []byte(t.SigningKey))
		mac.Write([]byte(stamp + "."))
		mac.Write(body)
		request.Header.Set("Conclave-Timestamp", stamp)
		request.Header.Set("Conclave-Signature", fmt.Sprintf("sha256=%x", mac.Sum(nil)))
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch response.StatusCode / 100 {
	case 2:
		return nil
	case 3:
		return t.failure("it redirects, and redirects are not followed: use the final URL", nil)
	}
	said := cmp.Or(t.quoteBody(response), ": check its log for the reason")
	cause := asked()
	switch response.StatusCode {
	case http.StatusBadRequest, http.StatusForbidden, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		cause = cmp.Or(cause, errContent)
	}
	return t.failure(fmt.Sprintf("it responded with status %d%s", response.StatusCode, said), cause)
}
