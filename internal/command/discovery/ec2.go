package discovery

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/conclave-secrets/conclave/internal/connection/readonly"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/provider/awsapi"
)

// EC2 calls an action of EC2's Query API, and decodes the XML of its response into a T. Empty parameters are left out.
//
// EC2's generated client takes longer to compile than any other package, and discovery needs four actions. So this uses only the SDK's
// signer, credentials, endpoints and retryer. Its errors are the SDK's too, for Explain and Failed.
func EC2[T any](ctx context.Context, w Walk, action string, parameters map[string]string) (result T, err error) {
	query := url.Values{}
	for name, value := range parameters {
		if value != "" {
			query.Set(name, value)
		}
	}
	retryer := w.aws.Retryer()
	for attempt := 1; ; attempt++ {
		body, err := w.sendEC2(ctx, action, query)
		if err == nil {
			var root struct{ XMLName xml.Name }
			if xml.Unmarshal(body, &root) != nil || root.XMLName.Local != action+"Response" || xml.Unmarshal(body, &result) != nil {
				err = errUnexpected
			}
			return result, err
		}
		delay, noDelay := retryer.RetryDelay(attempt, err)
		if attempt >= retryer.MaxAttempts() || !retryer.IsErrorRetryable(err) || noDelay != nil || ctx.Err() != nil {
			return result, err
		}
		backoff.Sleep(ctx, delay)
	}
}

// sendEC2 makes one attempt, and returns the body of a successful response.
func (w Walk) sendEC2(ctx context.Context, action string, query url.Values) (body []byte, err error) {
	var response *http.Response
	if w.relay != nil {
		response, err = w.relay.forward(ctx, readonly.Request{Operation: "ec2:" + action, Region: w.Scope, Parameters: query.Encode()})
	} else {
		response, err = w.postEC2(ctx, query.Encode()+"&Action="+action+"&Version="+awsapi.EC2Version)
	}
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil || response.StatusCode == http.StatusOK {
		return body, err
	}
	var failure struct {
		Code string `xml:"Errors>Error>Code"`
	}
	_ = xml.Unmarshal(body, &failure) // a proxy's error has no code, only a status
	return nil, &smithyhttp.ResponseError{Response: &smithyhttp.Response{Response: response}, Err: &smithy.GenericAPIError{Code: failure.Code}}
}

// postEC2 sends a form with the user's own credentials.
func (w Walk) postEC2(ctx context.Context, form string) (_ *http.Response, err error) {
	base := aws.ToString(w.aws.BaseEndpoint)
	if base == "" {
		if base, err = awsapi.Endpoint(ctx, "ec2", w.Scope); err != nil {
			return nil, err
		}
	}
	key, err := w.aws.Credentials.Retrieve(ctx)
	if err != nil {
		return nil, err
	}
	form = strings.TrimPrefix(form, "&")
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimRight(base, "/")+"/", strings.NewReader(form))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	sum := sha256.Sum256([]byte(form))
	if err := v4.NewSigner().SignHTTP(ctx, key, request, hex.EncodeToString(sum[:]), "ec2", w.Scope, time.Now()); err != nil {
		return nil, err
	}
	response, err := w.aws.HTTPClient.Do(request)
	if err != nil {
		return nil, &smithyhttp.RequestSendError{Err: err}
	}
	return response, nil
}
