package awsdriver

import (
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/retry"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/network/throttle"
)

var (
	errorCode = lazyregexp.New(`(?:"__type"\s*:\s*"(?:[^"#]*#)?|<Code>)(\w+)`)
	service   = lazyregexp.New(`/[\w-]+/[\w-]+/aws4_request`)
)

// Rules implements connection.Throttler. AWS counts most operations separately, and reports throttling with status 400 and an error code.
// An account may have higher quotas than the default, or share them with other clients, so none is assumed.
func (Driver) Rules() throttle.Rules {
	return throttle.Rules{
		Quota: func(r *http.Request) throttle.Quota {
			return throttle.Quota{Name: service.FindString(r.Header.Get("Authorization")) + r.Header.Get("X-Amz-Target")}
		},
		Throttled: func(r *http.Response, start []byte) (bool, time.Duration) {
			code, _, _ := strings.Cut(r.Header.Get("X-Amzn-Errortype"), ":")
			if found := errorCode.FindSubmatch(start); found != nil {
				code = string(found[1])
			}
			_, throttled := retry.DefaultThrottleErrorCodes[code]
			return throttled && code != "LimitExceededException", 0 // that is a limit of resources, which waiting does not lift
		}}
}
