package connection

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"github.com/google/go-github/v88/github"
	gitlab "gitlab.com/gitlab-org/api/client-go/v3"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// Status returns the HTTP status of an SDK's error, and the API's error code if it has one. Throttling is always 429. The status is 0 if there
// was no response.
func Status(err error) (status int, code string) {
	if e, ok := errors.AsType[*smithyhttp.ResponseError](err); ok && e.Response != nil && e.Response.Response != nil {
		status = e.HTTPStatusCode()
	}
	if e, ok := errors.AsType[smithy.APIError](err); ok {
		if _, throttled := retry.DefaultThrottleErrorCodes[e.ErrorCode()]; throttled {
			status = http.StatusTooManyRequests
		}
		return status, e.ErrorCode()
	}
	if e, ok := errors.AsType[*apierrors.StatusError](err); ok {
		return int(e.ErrStatus.Code), string(e.ErrStatus.Reason)
	}
	if e, ok := errors.AsType[*github.ErrorResponse](err); ok && e.Response != nil {
		return e.Response.StatusCode, ""
	}
	if errors.As(err, new(*github.RateLimitError)) || errors.As(err, new(*github.AbuseRateLimitError)) {
		return http.StatusTooManyRequests, ""
	}
	if errors.Is(err, gitlab.ErrNotFound) {
		return http.StatusNotFound, ""
	}
	if e, ok := errors.AsType[*gitlab.ErrorResponse](err); ok && e.Response != nil {
		return e.Response.StatusCode, ""
	}
	return status, ""
}

var (
	systems   = map[Type]string{AWS: "AWS", Kubernetes: "Kubernetes", GitHub: "GitHub", GitLab: "GitLab", Webhook: "the webhook"}
	errorCode = lazyregexp.New(`^[A-Za-z.]{1,64}$`)
)

// Explain turns an SDK's error into an *engine.OutsideError, and returns nil for nil. doing names the operation, such as "iam:CreateAccessKey".
// The text has the status and the error code, but not the API's message, which may quote a value. Refused is set if the API has rejected the
// request, which therefore had no effect.
func (c *Connection) Explain(ctx context.Context, doing string, err error) error {
	if err == nil || errors.As(err, new(*engine.OutsideError)) {
		return err
	}
	status, code := Status(err)
	answer := fmt.Sprintf("status %d", status)
	if errorCode.MatchString(code) && code != "UnknownError" { // the AWS SDK's name for none
		answer = code
	}
	e := &engine.OutsideError{System: systems[c.Type], Cause: err}
	switch {
	case status == 0:
		e.Why = reach.Why(ctx, err)
	case status == http.StatusTooManyRequests:
		e.Why = doing + " was throttled"
	case status < http.StatusBadRequest:
		e.Why = fmt.Sprintf("%s got an unexpected response (%s): check the url", doing, answer)
	case status >= http.StatusInternalServerError:
		e.Why = fmt.Sprintf("%s failed (%s)", doing, answer)
	case status == http.StatusUnauthorized || status == http.StatusForbidden || code == "AccessDeniedException":
		e.Why, e.Refused = fmt.Sprintf("%s was denied (%s): check the credential and its permissions", doing, answer), true
	default:
		e.Why, e.Refused = fmt.Sprintf("%s was rejected (%s)", doing, answer), true
	}
	return e
}
