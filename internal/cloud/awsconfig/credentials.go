// Package awsconfig reads the process's AWS credentials and CA bundle. It runs the AWS SDK's default credential chain over our
// HTTP client, and replaces the SDK's errors, which can quote credentials.
//
// It never decides where a request that is signed with these credentials goes. Start at Credentials.
package awsconfig

import (
	"cmp"
	"context"
	"crypto/tls"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/conclave-secrets/conclave/internal/network/httpclient"
)

// Credentials returns the first credentials of: variables, a web identity (IRSA), the profile (keys, an assumed role, SSO or a
// process), the container (ECS, EKS Pod Identity), the instance. It caches nothing. Its errors are of type *Error.
func Credentials(ctx context.Context) (aws.Credentials, error) {
	provider, err := defaultChain(ctx)
	if err != nil {
		return aws.Credentials{}, err
	}
	found, err := provider.Retrieve(ctx)
	if err != nil {
		return aws.Credentials{}, &Error{describe(err)}
	}
	if !found.HasKeys() {
		return aws.Credentials{}, &Error{"the access key ID or the secret access key is missing"}
	}
	return found, nil
}

// maxResponseBytes limits a response with credentials.
const maxResponseBytes = 64 << 10

func defaultChain(ctx context.Context) (aws.CredentialsProvider, error) {
	send := &sender{}
	cfg, err := config.LoadDefaultConfig(ctx,
		config.WithAPIOptions([]func(*middleware.Stack) error{send.install}),
		config.WithDefaultRegion("aws-global"),
		config.WithDefaultsMode(aws.DefaultsModeLegacy), // "auto" would query the metadata service
		config.WithLogger(logging.Nop{}),
		config.WithRetryer(func() aws.Retryer { return retry.AddWithMaxBackoffDelay(retry.NewStandard(), time.Second) }),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) {
			if file := os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"); file != "" {
				o.AuthorizationTokenProvider = tokenFile(file)
			}
		}),
		withCABundle, checkSharedFiles)
	if err != nil {
		return nil, &Error{describeConfig(err)}
	}
	env, profile := source[config.EnvConfig](cfg), source[config.SharedConfig](cfg)
	if send.tls, err = trusting(cmp.Or(env.CustomCABundle, profile.CustomCABundle)); err != nil {
		return nil, err
	}
	if env.Credentials.HasKeys() || env.WebIdentityTokenFilePath == "" {
		return cfg.Credentials, nil
	}
	// The SDK has chosen the same provider, but has no option for how it reads the file.
	return stscreds.NewWebIdentityRoleProvider(sts.NewFromConfig(cfg), env.RoleARN, tokenFile(env.WebIdentityTokenFilePath),
		func(o *stscreds.WebIdentityRoleOptions) { o.RoleSessionName = cmp.Or(env.RoleSessionName, "conclave") }), nil
}

// source returns the configuration source of a type, or its zero value.
func source[T any](cfg aws.Config) (none T) {
	for _, s := range cfg.ConfigSources {
		if found, ok := s.(T); ok {
			return found
		}
	}
	return none
}

// sender is the innermost middleware, and sends requests in place of the SDK's HTTP client. config.WithHTTPClient cannot do that:
// it fails if a CA bundle is set, and the container provider ignores it.
type sender struct{ tls *tls.Config }

func (s *sender) install(stack *middleware.Stack) error {
	return stack.Deserialize.Add(middleware.DeserializeMiddlewareFunc("Send", s.send), middleware.After)
}

func (s *sender) send(ctx context.Context, in middleware.DeserializeInput,
	_ middleware.DeserializeHandler) (middleware.DeserializeOutput, middleware.Metadata, error) {
	options := httpclient.Options{TLS: s.tls, Timeout: 10 * time.Second, MaxBody: maxResponseBytes}
	if in.Request.(*smithyhttp.Request).URL.Scheme == "http" { // a metadata service, possibly at a custom address
		options.NoProxy, options.Timeout = true, 5*time.Second
	}
	response, metadata, err := smithyhttp.NewClientHandlerWithOptions(httpclient.New(options)).Handle(ctx, in.Request)
	return middleware.DeserializeOutput{RawResponse: response}, metadata, err
}
