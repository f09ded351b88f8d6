package target

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/pattern"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A bucket lies at a service that speaks S3. The client goes to its endpoint and nowhere else: neither where an
// answer points, nor by a proxy of the node's surroundings.
type bucket struct {
	service              service
	name, prefix, folder string // folder ends in a slash, or is empty
	options              minio.PutObjectOptions
}

// A service has the methods of the client that a bucket uses. With the client itself in a field, the linker would keep all its
// other methods, too, which are more than a megabyte.
type service struct {
	put          func(ctx context.Context, bucket, name string, r io.Reader, size int64, o minio.PutObjectOptions) (minio.UploadInfo, error)
	get          func(ctx context.Context, bucket, name string, o minio.GetObjectOptions) (io.ReadCloser, minio.ObjectInfo, http.Header, error)
	removeUpload func(ctx context.Context, bucket, name string) error
	remove       func(ctx context.Context, bucket, name string, o minio.RemoveObjectOptions) error
	list         func(ctx context.Context, bucket string, o minio.ListObjectsOptions) iter.Seq[minio.ObjectInfo]
}

const (
	// partSize is what is sent, and held in memory, at once. A service takes 10,000 parts: so a backup has up to 160 GB.
	partSize = 16 << 20
	// tries is how often one request is sent in all. Later attempts are for who makes the backup.
	tries = 3
)

// patience is for how long a service may take no byte and send none.
var patience = time.Minute

var regions = pattern.New(`^[a-z0-9-]{1,64}$`)

func newBucket(s *storev1.SnapshotTarget) (Target, error) {
	switch {
	case s.LocalMaxSpace != 0:
		return nil, invalid("local_max_space is for storage_type local: bound the bucket by retain")
	case s3utils.CheckValidBucketNameStrict(s.AwsS3Bucket) != nil:
		return nil, invalid("aws_s3_bucket is missing, or is no name of a bucket")
	case !regions.MatchString(s.AwsS3Region):
		return nil, invalid("aws_s3_region is missing, or is no name of a region; services other than Amazon's mostly take us-east-1")
	case s.AwsAccessKeyId == "" || s.AwsSecretAccessKey == "":
		return nil, invalid("aws_access_key_id or aws_secret_access_key is missing: nodes take no credentials from their surroundings")
	case s.AwsS3EnableKms && s.AwsS3ServerSideEncryption:
		return nil, invalid("aws_s3_enable_kms and aws_s3_server_side_encryption exclude each other")
	case s.AwsS3KmsKey != "" && !s.AwsS3EnableKms:
		return nil, invalid("aws_s3_kms_key is there without aws_s3_enable_kms")
	}
	client, err := clientOf(s)
	if err != nil {
		return nil, err
	}
	// A bucket with Object Lock takes nothing without a checksum.
	b := &bucket{name: s.AwsS3Bucket, prefix: s.FilePrefix, options: minio.PutObjectOptions{PartSize: partSize, NumThreads: 1, ContentType: "application/gzip", SendContentMd5: true}}
	if folder := strings.Trim(s.PathPrefix, "/"); folder != "" {
		b.folder = folder + "/"
	}
	switch {
	case s.AwsS3ServerSideEncryption:
		b.options.ServerSideEncryption = encrypt.NewSSE()
	case s.AwsS3EnableKms:
		b.options.ServerSideEncryption, _ = encrypt.NewSSEKMS(s.AwsS3KmsKey, nil) // which fails for contexts that are no JSON
	}
	b.service = service{client.PutObject, minio.Core{Client: client}.GetObject, client.RemoveIncompleteUpload, client.RemoveObject, client.ListObjectsIter}
	return b, nil
}

func clientOf(s *storev1.SnapshotTarget) (*minio.Client, error) {
	host, secure, err := endpoint(s)
	if err != nil {
		return nil, err
	}
	lookup := minio.BucketLookupAuto
	if s.AwsS3ForcePathStyle {
		lookup = minio.BucketLookupPath
	}
	client, err := minio.New(host, &minio.Options{
		Creds:  credentials.NewStaticV4(s.AwsAccessKeyId, s.AwsSecretAccessKey, s.AwsSessionToken),
		Secure: secure, Region: s.AwsS3Region, BucketLookup: lookup, MaxRetries: tries,
		Transport: &http.Transport{DialContext: dial, TLSClientConfig: &tls.Config{}, MaxResponseHeaderBytes: 1 << 20, MaxConnsPerHost: 4,
			TLSHandshakeTimeout: patience, DisableCompression: true},
	})
	if err != nil {
		return nil, invalid("aws_s3_endpoint does not say where the service is, as https://host:port does")
	}
	return client, nil
}

// endpoint is the host of a service, and whether to speak TLS there.
func endpoint(s *storev1.SnapshotTarget) (host string, secure bool, err error) {
	if s.AwsS3Endpoint == "" {
		if s.AwsS3DisableTls {
			return "", false, invalid("aws_s3_disable_tls is there without aws_s3_endpoint: Amazon is reached over TLS")
		}
		return "s3.amazonaws.com", true, nil
	}
	text := s.AwsS3Endpoint
	if !strings.Contains(text, "://") {
		text = "https://" + text
		if s.AwsS3DisableTls {
			text = "http://" + s.AwsS3Endpoint
		}
	}
	to, err := url.Parse(text)
	switch {
	case err != nil || to.Host == "" || to.Scheme != "https" && to.Scheme != "http" || to.User != nil || strings.Trim(to.Path, "/") != "" || to.RawQuery != "":
		return "", false, invalid("aws_s3_endpoint does not say where the service is, as https://host:port does")
	case to.Scheme == "https" && s.AwsS3DisableTls:
		return "", false, invalid("aws_s3_endpoint says https, and aws_s3_disable_tls says that there is no TLS")
	case to.Scheme == "http" && !reach.Loopback(to.Hostname()):
		return "", false, invalid("without TLS only a service on the node itself is used: write https:// into aws_s3_endpoint, and leave out aws_s3_disable_tls")
	}
	return to.Host, to.Scheme == "https", nil
}

// dial makes a connection that ends when nothing moves on it.
func dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := reach.Dialer().DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &impatient{c, patience}, nil
}

// impatient ends a connection on which nothing has moved for a while, in either direction.
type impatient struct {
	net.Conn
	patience time.Duration
}

// Read implements net.Conn.
func (c *impatient) Read(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(c.patience)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

// Write implements net.Conn.
func (c *impatient) Write(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(c.patience)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// errNotTaken ends the writing of what the service does not take any more.
var errNotTaken = errors.New("the service takes no more")

// Write implements Target. A service shows an object only when it has all of it.
func (b *bucket) Write(ctx context.Context, name string, fill func(io.Writer) error) error {
	r, w := io.Pipe()
	filled := make(chan error, 1)
	go func() {
		err := fill(w)
		_ = w.CloseWithError(err) // always nil
		filled <- err
	}()
	_, err := b.service.put(ctx, b.name, b.folder+name, r, -1, b.options)
	_ = r.CloseWithError(errNotTaken) // always nil
	if ferr := <-filled; ferr != nil && !errors.Is(ferr, errNotTaken) {
		return ferr
	}
	return b.explain(ctx, err)
}

// Read implements Target.
func (b *bucket) Read(ctx context.Context, name string) (io.ReadCloser, error) {
	body, _, _, err := b.service.get(ctx, b.name, b.folder+name, minio.GetObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return nil, ErrMissing
	}
	if err != nil {
		return nil, b.explain(ctx, err)
	}
	return &explained{body, func(err error) error { return b.explain(ctx, err) }}, nil
}

// explained puts the errors of an answer into words.
type explained struct {
	io.ReadCloser
	explain func(error) error
}

// Read implements io.Reader.
func (e *explained) Read(p []byte) (int, error) {
	n, err := e.ReadCloser.Read(p)
	if err != io.EOF {
		err = e.explain(err) // nil stays nil
	}
	return n, err
}

// Remove implements Target.
func (b *bucket) Remove(ctx context.Context, name string) error {
	err := b.service.removeUpload(ctx, b.name, b.folder+name)
	if minio.ToErrorResponse(err).Code == minio.AccessDenied {
		err = nil // a key may put, get, list and delete objects, and still not list what was never finished
	}
	if rerr := b.service.remove(ctx, b.name, b.folder+name, minio.RemoveObjectOptions{}); rerr != nil {
		err = rerr
	}
	return b.explain(ctx, err)
}

// Sizes implements Target.
func (b *bucket) Sizes(ctx context.Context) (map[string]int64, error) {
	sizes := map[string]int64{}
	for o := range b.service.list(ctx, b.name, minio.ListObjectsOptions{Prefix: b.folder + b.prefix}) {
		if o.Err != nil {
			return nil, b.explain(ctx, o.Err)
		}
		if len(sizes) == maxFiles {
			return nil, &Error{"the bucket " + b.name + " lists too many files", "give the schedule another path_prefix", nil}
		}
		sizes[strings.TrimPrefix(o.Key, b.folder)] = o.Size
	}
	return sizes, nil
}

// URL implements Target.
func (b *bucket) URL(name string) string {
	return (&url.URL{Scheme: "s3", Host: b.name, Path: "/" + b.folder + name}).String()
}

// codes are the words of services for what an administrator can mend.
var codes = map[string]*Error{
	minio.NoSuchBucket:             {"is not there", "make it, or correct aws_s3_bucket", nil},
	minio.AccessDenied:             {"refuses the key", "allow it to put, get, list and delete objects there", nil},
	"InvalidAccessKeyId":           {"does not know the key", "correct aws_access_key_id", nil},
	"SignatureDoesNotMatch":        {"refuses the secret of the key", "correct aws_secret_access_key", nil},
	"ExpiredToken":                 {"says that the session has expired", "write a new aws_session_token, or better a key that lasts", nil},
	"InvalidToken":                 {"refuses the session", "correct aws_session_token", nil},
	"AuthorizationHeaderMalformed": {"is in another region", "correct aws_s3_region", nil},
	"PermanentRedirect":            {"is in another region", "correct aws_s3_region, or aws_s3_endpoint", nil},
	"InvalidRegion":                {"is in another region", "correct aws_s3_region", nil},
	"RequestTimeTooSkewed":         {"has another time than this node", "set the node's clock", nil},
	"QuotaExceeded":                {"is full", "make room, or lower retain", nil},
}

var codeWords = pattern.New(`^[A-Za-z0-9]{1,64}$`)

// explain puts an error of the service into words; nil stays nil. What the service has written is not quoted, but for its code.
func (b *bucket) explain(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	it := "the bucket " + b.name
	said := minio.ToErrorResponse(err)
	if known := codes[said.Code]; known != nil {
		return &Error{it + " " + known.Problem, known.Next, err}
	}
	var untrusted *tls.CertificateVerificationError
	switch {
	case said.StatusCode >= 300 && said.StatusCode < 400:
		return &Error{it + " is elsewhere", "correct aws_s3_region, or aws_s3_endpoint", err}
	case said.StatusCode > 0 && codeWords.MatchString(said.Code):
		return &Error{fmt.Sprintf("%s answers with status %d, %s", it, said.StatusCode, said.Code), "see the log of the service", err}
	case said.StatusCode > 0:
		return &Error{fmt.Sprintf("%s answers with status %d", it, said.StatusCode), "see the log of the service", err}
	case errors.As(err, &untrusted):
		return &Error{it + " has a certificate that this node does not trust", "have an authority sign it that the node's system knows", err}
	}
	return &Error{it + " fails: " + reach.Why(ctx, err), "see whether the service runs, and whether the node reaches it", err}
}
