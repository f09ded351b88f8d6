package s3

import (
	"net/http"
	"time"

	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// Sign signs a request with Signature Version 4. content is the SHA-256 of its body, in hexadecimal.
//
// Deprecated: Use the AWS SDK's v4.Signer.
func (k Key) Sign(r *http.Request, content, region, service string, now time.Time) {
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	if err := signer.SignHTTP(r.Context(), k.credentials(), r, content, service, region, now); err != nil {
		panic("s3: computing an HMAC failed: " + err.Error())
	}
}
