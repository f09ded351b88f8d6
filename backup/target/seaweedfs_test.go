package target

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A real store, which verifies signatures, accepts every request, including multipart uploads and names that need escapes.
func TestSeaweedFS(t *testing.T) {
	s := startSeaweedFS(t)
	s.PathPrefix = "a b+c=ä~*&/%41"
	checkContract(t, made(t, s))
	s.AwsSecretAccessKey += "x"
	wantError(t, made(t, s).Write(t.Context(), "snap-1", text("x")), "correct aws_secret_access_key")
}

// startSeaweedFS returns the settings for an empty bucket.
func startSeaweedFS(t *testing.T) *storev1.SnapshotTarget {
	weed, dir := testenv.Program(t, "weed"), t.TempDir()
	s3Port := seaweedPort(t)
	s := settings("http://127.0.0.1:" + s3Port)
	s.AwsSessionToken = ""
	identities := fileWith(t, `{"identities": [{"name": "node", "actions": ["Admin"],
		"credentials": [{"accessKey": "`+s.AwsAccessKeyId+`", "secretKey": "`+s.AwsSecretAccessKey+`"}]}]}`)
	args := []string{"-logtostderr", "server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=128", "-volume.max=32", "-s3", "-s3.port=" + s3Port, "-s3.port.iceberg=0", "-s3.config=" + identities}
	for _, flag := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"} {
		args = append(args, "-"+flag+"="+seaweedPort(t))
	}
	var log bytes.Buffer
	cmd := exec.CommandContext(t.Context(), weed, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, []string{"HOME=" + dir}, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		err := cmd.Wait()
		if t.Failed() {
			t.Log(err, &log)
		}
	})
	admin := awss3.New(awss3.Options{BaseEndpoint: &s.AwsS3Endpoint, Region: s.AwsS3Region, UsePathStyle: true, RetryMaxAttempts: 1,
		Credentials: credentials.NewStaticCredentialsProvider(s.AwsAccessKeyId, s.AwsSecretAccessKey, "")})
	testwait.For(t, "SeaweedFS starts", func(ctx context.Context) error {
		_, err := admin.CreateBucket(ctx, &awss3.CreateBucketInput{Bucket: &s.AwsS3Bucket})
		return err
	})
	return s
}

// seaweedPort returns a free port, and later removes the Unix socket that SeaweedFS creates for it.
func seaweedPort(t *testing.T) string {
	port := strings.TrimPrefix(testport.One(t), "127.0.0.1:")
	t.Cleanup(func() {
		sockets, err := filepath.Glob("/tmp/seaweedfs-*-" + port + ".sock")
		for _, socket := range sockets {
			err = errors.Join(err, os.Remove(socket))
		}
		if err != nil {
			t.Error(err)
		}
	})
	return port
}
