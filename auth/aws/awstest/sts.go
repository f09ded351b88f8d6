// Package awstest is a fake STS on loopback, based on Amazon's documentation. It implements GetCallerIdentity, and verifies
// Signature Version 4 independently of the SDK.
package awstest

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
)

// Secret is the secret key of all principals, and Session the token that those with an id ASIA… need.
const Secret, Session = "not-a-secret", "not-a-session"

// Principals are the ARNs and unique ids of the keys that STS knows.
var Principals = map[string][2]string{
	"ASIAWEB":       {"arn:aws:sts::123456789012:assumed-role/web/i-1", "AROAWEB:i-1"},
	"ASIADB":        {"arn:aws:sts::123456789012:assumed-role/db/web", "AROADB:web"},
	"ASIAFOREIGN":   {"arn:aws:sts::999999999999:assumed-role/web/i-1", "AROAFOREIGN:i-1"},
	"ASIAFEDERATED": {"arn:aws:sts::123456789012:federated-user/web", "123456789012:web"},
	"AKIAANN":       {"arn:aws:iam::123456789012:user/staff/ann", "AIDAANN"},
}

// An STS runs until its test ends.
type STS struct {
	*httptest.Server
	Asked atomic.Int64
}

// Start starts an STS.
func Start(t testing.TB) *STS {
	s := &STS{}
	s.Server = testnet.Serve(t, s)
	return s
}

var credential = regexp.MustCompile(`Credential=(\w+)/\d+/([^/]+)/.*SignedHeaders=([^,]+)`)

func (s *STS) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.Asked.Add(1)
	refuse := func(code string) {
		http.Error(w, "<ErrorResponse><Error><Code>"+code+"</Code></Error></ErrorResponse>", http.StatusForbidden)
	}
	body, err := io.ReadAll(r.Body)
	parts := credential.FindStringSubmatch(r.Header.Get("Authorization"))
	if err != nil || parts == nil || !bytes.Contains(body, []byte("Action=GetCallerIdentity")) {
		refuse("InvalidAction")
		return
	}
	who, known := Principals[parts[1]]
	at, err := time.Parse(stamp, r.Header.Get("X-Amz-Date"))
	switch {
	case !known, strings.HasPrefix(parts[1], "ASIA") && r.Header.Get("X-Amz-Security-Token") != Session:
		refuse("InvalidClientTokenId")
	case err != nil, time.Since(at).Abs() > 15*time.Minute,
		strings.ReplaceAll(r.Header.Get("Authorization"), ", ", ",") != authorization(r, body, parts[1], parts[2], parts[3]):
		refuse("SignatureDoesNotMatch")
	default:
		w.Header().Set("Content-Type", "text/xml")
		fmt.Fprintf(w, `<GetCallerIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><GetCallerIdentityResult><Arn>%s</Arn><UserId>%s</UserId>`+
			`<Account>%s</Account></GetCallerIdentityResult></GetCallerIdentityResponse>`, who[0], who[1], strings.Split(who[0], ":")[4])
	}
}

const stamp = "20060102T150405Z"

// Sign signs all headers of a request with a key, at a time.
func Sign(r *http.Request, body []byte, key, region string, at time.Time) {
	r.Header.Set("X-Amz-Date", at.UTC().Format(stamp))
	r.Header.Set("X-Amz-Security-Token", Session)
	names := []string{"host"}
	for name := range r.Header {
		names = append(names, strings.ToLower(name))
	}
	slices.Sort(names)
	r.Header.Set("Authorization", authorization(r, body, key, region, strings.Join(names, ";")))
}

func authorization(r *http.Request, body []byte, key, region, signed string) string {
	canonical := r.Method + "\n" + path.Clean("/"+r.URL.Path) + "\n" + r.URL.RawQuery + "\n"
	for name := range strings.SplitSeq(signed, ";") {
		canonical += name + ":" + cmp.Or(map[string]string{"host": r.Host}[name], r.Header.Get(name)) + "\n"
	}
	canonical += fmt.Sprintf("\n%s\n%x", signed, sha256.Sum256(body))
	date := r.Header.Get("X-Amz-Date")
	scope := date[:8] + "/" + region + "/sts/aws4_request"
	derived := mac(mac(mac(mac([]byte("AWS4"+Secret), date[:8]), region), "sts"), "aws4_request")
	return fmt.Sprintf("AWS4-HMAC-SHA256 Credential=%s/%s,SignedHeaders=%s,Signature=%x", key, scope, signed,
		mac(derived, fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", date, scope, sha256.Sum256([]byte(canonical)))))
}

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text)) // a hash.Hash never fails
	return h.Sum(nil)
}
