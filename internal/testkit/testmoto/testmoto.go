// Package testmoto runs moto, an AWS emulator, with authentication on: by default it accepts any key, even a deleted one. Start at Start.
package testmoto

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/iam"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
)

// The region that tests use, and moto's account.
const (
	Region  = "us-east-1"
	Account = "123456789012"
)

// A Key is an access key.
type Key struct{ ID, Secret string }

// Server is a running server.
type Server struct {
	*testserver.Server
	URL   string
	Admin Key // of a user who may do everything
}

// Start starts a server for a test. That takes seconds, so use subtests.
func Start(t testing.TB) *Server {
	t.Helper()
	program, err := testserver.Program("moto_server")
	testserver.Need(t, err)
	made, err := testserver.New("moto", "root") // the tools folder may be readable only by its owner
	testserver.Need(t, err)
	s := &Server{Server: made, URL: "http://" + made.Address(), Admin: Key{"anyone", "anything"}}
	t.Cleanup(func() {
		if err := s.Stop(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
	})
	// Without these, moto looks for instance metadata and starts containers.
	s.Env = []string{"AWS_EC2_METADATA_DISABLED=true", "MOTO_EC2_LOAD_DEFAULT_AMIS=false", "MOTO_LAMBDA_STUB_ECR=true"}
	testserver.Need(t, s.Server.Start(func(ctx context.Context) error { return s.Login(ctx, s.Admin) }, program, "-H", "127.0.0.1", "-p", strconv.Itoa(s.Port)))
	s.Admin = s.User(t, "admin", "*")
	response, err := http.Post(s.URL+"/moto-api/reset-auth", "text/plain", strings.NewReader("0"))
	testserver.Need(t, err)
	testserver.Need(t, response.Body.Close())
	if s.Login(t.Context(), Key{"AKIAUNKNOWN", "wrong"}) == nil {
		t.Fatal("moto accepts an unknown key")
	}
	return s
}

// Config returns the configuration of SDK clients that use a key.
func (s *Server) Config(k Key) aws.Config {
	return aws.Config{Region: Region, BaseEndpoint: &s.URL, Credentials: credentials.NewStaticCredentialsProvider(k.ID, k.Secret, ""),
		Retryer: func() aws.Retryer { return aws.NopRetryer{} }}
}

// Login makes a request with a key.
func (s *Server) Login(ctx context.Context, k Key) error {
	_, err := sts.NewFromConfig(s.Config(k)).GetCallerIdentity(ctx, nil)
	return err
}

// User creates a user who may call these actions, such as "iam:List*", and returns its access key.
func (s *Server) User(t testing.TB, name string, actions ...string) Key {
	t.Helper()
	api := iam.NewFromConfig(s.Config(s.Admin))
	_, err := api.CreateUser(t.Context(), &iam.CreateUserInput{UserName: &name})
	testserver.Need(t, err)
	policy := fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Resource":"*","Action":["%s"]}]}`,
		strings.Join(append(actions, "sts:GetCallerIdentity"), `","`))
	_, err = api.PutUserPolicy(t.Context(), &iam.PutUserPolicyInput{UserName: &name, PolicyName: aws.String("test"), PolicyDocument: &policy})
	testserver.Need(t, err)
	return s.NewKey(t, name)
}

// NewKey creates another access key of a user.
func (s *Server) NewKey(t testing.TB, user string) Key {
	t.Helper()
	made, err := iam.NewFromConfig(s.Config(s.Admin)).CreateAccessKey(t.Context(), &iam.CreateAccessKeyInput{UserName: &user})
	testserver.Need(t, err)
	return Key{*made.AccessKey.AccessKeyId, *made.AccessKey.SecretAccessKey}
}

// Keys returns the IDs of a user's access keys.
func (s *Server) Keys(t testing.TB, user string) (ids []string) {
	t.Helper()
	listed, err := iam.NewFromConfig(s.Config(s.Admin)).ListAccessKeys(t.Context(), &iam.ListAccessKeysInput{UserName: &user})
	testserver.Need(t, err)
	for _, k := range listed.AccessKeyMetadata {
		ids = append(ids, *k.AccessKeyId)
	}
	return ids
}

// Active reports whether a user has a key, and that is active.
func (s *Server) Active(t testing.TB, user, id string) bool {
	t.Helper()
	listed, err := iam.NewFromConfig(s.Config(s.Admin)).ListAccessKeys(t.Context(), &iam.ListAccessKeysInput{UserName: &user})
	testserver.Need(t, err)
	for _, k := range listed.AccessKeyMetadata {
		if *k.AccessKeyId == id {
			return k.Status == "Active"
		}
	}
	return false
}
