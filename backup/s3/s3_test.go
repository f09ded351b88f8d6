package s3

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/tests3"
)

func clientOf(t *testing.T, service *tests3.Service) *Client {
	at, err := url.Parse(service.URL)
	if err != nil {
		t.Fatal(err)
	}
	return &Client{Bucket: Locate(*at, tests3.Bucket, "eu-west-1", false), Region: "eu-west-1", Transport: http.DefaultTransport,
		Key: Key{ID: "id", Secret: redact.New([]byte("secret")), Session: redact.New([]byte("session"))}}
}

// Requests use nothing that an S3-compatible store may lack. The test needs TLS, because only there the SDK defaults to trailers and
// unsigned bodies. target.TestSeaweedFS verifies the signatures.
func TestRequestsArePortable(t *testing.T) {
	service := tests3.New(t)
	secure := httptest.NewTLSServer(service)
	defer secure.Close()
	c := clientOf(t, service)
	c.Bucket.Scheme, c.Bucket.Host, c.Transport = "https", secure.Listener.Addr().String(), secure.Client().Transport
	var compared atomic.Int32
	service.Break(func(_ http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.Header.Get("X-Amz-Content-Sha256") != fmt.Sprintf("%x", sha256.Sum256(body)) {
			t.Errorf("%s %s: the body has another hash, %v", r.Method, r.URL, err)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		sent := strings.ToLower(fmt.Sprint(r.URL, r.Header))
		for _, extra := range []string{"checksum", "trailer", "aws-chunked", "100-continue", "x-id", "accept-encoding;"} {
			if strings.Contains(sent, extra) {
				t.Errorf("%s is in %s", extra, sent)
			}
		}
		if r.Method == http.MethodPost && r.URL.Query().Has("uploads") && r.Header.Get("Content-Type") != "a/b;  c" {
			t.Errorf("the content type is missing in %s", sent)
		}
		compared.Add(1)
		return false
	})
	const name = "a b+c=ä~*&/snap%41"
	if err := c.Put(t.Context(), name, http.Header{"Content-Type": {"a/b;  c"}}, strings.NewReader("x")); err != nil {
		t.Fatal(err)
	}
	var listed []Object
	for o, err := range c.List(t.Context(), name[:len(name)-3]) {
		listed = append(listed, o)
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(c.Abandon(t.Context(), name), c.Delete(t.Context(), name)); err != nil || len(listed) != 1 ||
		listed[0] != (Object{name, 1}) || compared.Load() != 6 {
		t.Errorf("%v is listed, and %d of 6 requests were compared; %v", listed, compared.Load(), err)
	}
}

// The deprecated signer still passes get-vanilla of Amazon's test suite for Signature Version 4.
func TestSign(t *testing.T) {
	r := httptest.NewRequest(http.MethodGet, "https://example.amazonaws.com/", nil)
	Key{ID: "AKIDEXAMPLE", Secret: redact.New([]byte("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY"))}.
		Sign(r, fmt.Sprintf("%x", sha256.Sum256(nil)), "us-east-1", "service", time.Date(2015, 8, 30, 12, 36, 0, 0, time.UTC))
	if got, want := r.Header.Get("Authorization"), "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"; !strings.HasSuffix(got, want) {
		t.Errorf("got %s, want the signature %s", got, want)
	}
}

// Without an endpoint, a bucket is where the SDK's endpoint rules put it.
func TestLocateAtAmazon(t *testing.T) {
	for region, dualStack := range map[string]bool{"eu-central-1": true, "cn-north-1": true, "us-gov-west-1": true,
		"us-iso-east-1": false, "us-isob-east-1": false} {
		for _, bucket := range []string{"backups", "backups.shop"} {
			for _, pathStyle := range []bool{false, true} {
				want, err := awss3.NewDefaultEndpointResolverV2().ResolveEndpoint(t.Context(),
					awss3.EndpointParameters{Bucket: &bucket, Region: &region, UseDualStack: &dualStack, ForcePathStyle: &pathStyle})
				if got := Locate(url.URL{Scheme: "https", Host: Amazon}, bucket, region, pathStyle); err != nil || got.String() != want.URI.String()+"/" {
					t.Errorf("got %v, want %v/; %v", got, &want.URI, err)
				}
			}
		}
	}
}

// recorder is a transport that sends nothing.
type recorder struct{ url string }

func (r *recorder) RoundTrip(q *http.Request) (*http.Response, error) {
	r.url = q.URL.String()
	return &http.Response{StatusCode: http.StatusNotFound, Body: http.NoBody}, nil
}

// Requests go to the configured host, with the bucket as a subdomain where the service prefers that.
func TestConfiguredEndpoint(t *testing.T) {
	for host, virtual := range map[string]bool{
		"s3.us-west-2.amazonaws.com": true, "s3-eu-west-1.amazonaws.com": true, "s3.dualstack.us-gov-west-1.amazonaws.com": true,
		"s3.cn-north-1.amazonaws.com.cn":  true,
		"s3-fips.us-east-2.amazonaws.com": true, "bucket.vpce-1a.s3.us-east-1.vpce.amazonaws.com": true,
		"storage.googleapis.com": true, "oss-cn-hangzhou.aliyuncs.com": true,
		"a.op-1.s3-outposts.us-east-1.amazonaws.com": false, "a.elb.us-east-1.amazonaws.com": false, "s3.example:443": false,
		"s3.example:9000": false, "[::1]:443": false,
	} {
		for _, pathStyle := range []bool{false, true} {
			got, want := &recorder{}, "https://"+strings.TrimSuffix(host, ":443")+"/backups/bucket/a"
			if virtual && !pathStyle {
				want = "https://backups." + host + "/bucket/a"
			}
			c := Client{Bucket: Locate(url.URL{Scheme: "https", Host: host}, "backups", "auto", pathStyle), Region: "auto", Transport: got}
			if _, err := c.Get(t.Context(), "bucket/a"); !Is(err, NoSuchKey) || got.url != want {
				t.Errorf("got %s, %v; want %s and NoSuchKey", got.url, err, want)
			}
		}
	}
}

// A listing is not read beyond the limit, even if it is valid.
func TestOversizedListing(t *testing.T) {
	service := tests3.New(t)
	service.Break(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) bool {
		fmt.Fprint(w, "<ListBucketResult><Name>", strings.Repeat("a", maxXMLBytes), "</Name></ListBucketResult>")
		return true
	})
	var last error
	for _, last = range clientOf(t, service).List(t.Context(), "") {
	}
	if !errors.Is(last, ErrStrange) {
		t.Errorf("got %v, want %v", last, ErrStrange)
	}
}

func TestNamesOfBuckets(t *testing.T) {
	for name, want := range map[string]bool{"a-1.b": true, "ab": false, "Abc": false, "a..b": false, "a-.b": false, "a/b": false,
		"1.2.3.4": false, strings.Repeat("a", 64): false} {
		if got := IsBucket(name); got != want {
			t.Errorf("%q: got %v, want %v", name, got, want)
		}
	}
}

// Each request of an upload is sent again after a passing fault, and none after a rejection.
func TestTries(t *testing.T) {
	service := tests3.New(t)
	c := clientOf(t, service)
	for want, fault := range map[string]tests3.Fault{
		"6 requests, <nil>":                           tests3.Refuse(http.StatusServiceUnavailable, "SlowDown"),
		"1 requests, the service returned status 403": tests3.Refuse(http.StatusForbidden, AccessDenied),
	} {
		var requests atomic.Int32
		service.Break(func(w http.ResponseWriter, r *http.Request, whole http.Handler) bool {
			return requests.Add(1)%2 == 1 && fault(w, r, whole)
		})
		err := c.Put(t.Context(), "a", nil, strings.NewReader("x"))
		if got := fmt.Sprintf("%d requests, %v", requests.Load(), err); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A response with the status 200 is no success if it has an error, or is none of S3.
func TestFalseSuccess(t *testing.T) {
	service := tests3.New(t)
	c := clientOf(t, service)
	for _, text := range []string{" <Error><Code>InvalidPart</Code></Error>", "<html></html>", "",
		"<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"} {
		service.Break(func(w http.ResponseWriter, r *http.Request, _ http.Handler) bool {
			if r.Method == http.MethodGet || r.Method == http.MethodPost && r.URL.Query().Has("uploadId") {
				fmt.Fprint(w, text)
				return true
			}
			return false
		})
		if err := c.Put(t.Context(), "a", nil, strings.NewReader("x")); err == nil {
			t.Errorf("%q completes an upload", text)
		}
		var last error
		for _, last = range c.List(t.Context(), "") {
		}
		if last == nil {
			t.Errorf("%q is an empty bucket", text)
		}
	}
}

// An upload that fails leaves no parts. If the service keeps them all the same, Abandon removes them, and only them.
func TestNoPartsAreLeft(t *testing.T) {
	service := tests3.New(t)
	c := clientOf(t, service)
	fail := func(name string) {
		if err := c.Put(t.Context(), name, nil, iotest.ErrReader(io.ErrUnexpectedEOF)); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("got %v, want the reader's error", err)
		}
	}
	expect := func(want string) {
		t.Helper()
		page, err := c.sdk().ListMultipartUploads(t.Context(), &awss3.ListMultipartUploadsInput{Bucket: anyBucket})
		if err != nil {
			t.Fatal(err)
		}
		var left []string
		for _, u := range page.Uploads {
			left = append(left, aws.ToString(u.Key))
		}
		if fmt.Sprint(left) != want {
			t.Errorf("%v are left, want %s", left, want)
		}
	}
	fail("a")
	expect("[]")
	service.Break(func(w http.ResponseWriter, r *http.Request, whole http.Handler) bool {
		return r.Method == http.MethodDelete && tests3.Refuse(http.StatusForbidden, AccessDenied)(w, r, whole)
	})
	fail("a")
	fail("ab")
	service.Break(nil)
	expect("[a ab]")
	if err := c.Abandon(t.Context(), "a"); err != nil {
		t.Error(err)
	}
	expect("[ab]")
}
