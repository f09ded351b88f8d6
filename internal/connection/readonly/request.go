package readonly

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/iam"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	smithyauth "github.com/aws/smithy-go/auth"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

const maxParameters = 16 << 10

// Region and Namespace match the only input that becomes part of a host name or a path.
var (
	Region    = lazyregexp.New(`^[a-z]{2,4}(-[a-z]{2,12}){1,2}-[0-9]{1,2}$`)
	Namespace = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
)

// An AWS service takes JSON with a target header, or a form with an API version. Lambda has a REST API.
var (
	jsonTargets  = map[string]string{"ecs": "AmazonEC2ContainerServiceV20141113", "ssm": "AmazonSSM", "secretsmanager": "secretsmanager"}
	formVersions = map[string]string{"sts": "2011-06-15", "iam": "2010-05-08", "ec2": "2016-11-15"}
)

func (o Operation) check(parameters string, names iter.Seq[string], malformed error) error {
	if malformed != nil || len(parameters) > maxParameters {
		return invalid("parameters is malformed, or longer than %d bytes", maxParameters)
	}
	for name := range names {
		if !slices.Contains(strings.Fields(o.parameters), name) {
			return invalid("%s takes only these parameters: %s", o.Name, cmp.Or(o.parameters, "none"))
		}
	}
	return nil
}

func (o Operation) query(parameters string) (url.Values, error) {
	values, err := url.ParseQuery(parameters)
	return values, o.check(parameters, maps.Keys(values), err)
}

func (o Operation) object(parameters string) (string, error) {
	var members map[string]json.RawMessage
	err := json.Unmarshal([]byte(cmp.Or(parameters, "{}")), &members)
	if err := o.check(parameters, maps.Keys(members), err); err != nil {
		return "", err
	}
	text, err := json.Marshal(members)
	return string(text), err
}

func (o Operation) kubernetesRequest(client *connection.Client, r *Request, _ time.Time) (sender, error) {
	query, err := o.query(r.Parameters)
	if err != nil {
		return nil, err
	}
	namespace := query.Get("namespace")
	if query.Del("namespace"); namespace != "" && !Namespace.MatchString(namespace) {
		return nil, invalid("namespace is not the name of a Kubernetes namespace")
	}
	return func(ctx context.Context) (*http.Response, []string, error) {
		cluster, err := client.Kubernetes()
		if err != nil {
			return nil, nil, err
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimRight(cluster.URL, "/")+o.ListPath(namespace)+"?"+query.Encode(), nil)
		if err != nil {
			return nil, nil, err
		}
		request.Header = http.Header{"Accept": {"application/json"}, "Authorization": {"Bearer " + cluster.Token}}
		response, err := cluster.HTTP.Do(request)
		return response, []string{cluster.Token}, err
	}, nil
}

func (o Operation) awsRequest(client *connection.Client, r *Request, now time.Time) (sender, error) {
	if r.Region != "" && !Region.MatchString(r.Region) {
		return nil, invalid("region must name a region, such as eu-central-1")
	}
	service, action, _ := strings.Cut(o.Name, ":")
	method, path, body, header := http.MethodPost, "/", "", http.Header{}
	if target := jsonTargets[service]; target != "" {
		var err error
		if body, err = o.object(r.Parameters); err != nil {
			return nil, err
		}
		header = http.Header{"Content-Type": {"application/x-amz-json-1.1"}, "X-Amz-Target": {target + "." + action}}
	} else if query, err := o.query(r.Parameters); err != nil {
		return nil, err
	} else if version := formVersions[service]; version != "" {
		query.Set("Action", action)
		query.Set("Version", version)
		body, header = query.Encode(), http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	} else {
		method, path = http.MethodGet, o.path+"?"+query.Encode()
	}
	return func(ctx context.Context) (*http.Response, []string, error) {
		base, region, err := endpoint(ctx, client.URL, service, cmp.Or(r.Region, client.Region))
		if err != nil {
			return nil, nil, err
		}
		config := client.AWS()
		key, err := config.Credentials.Retrieve(ctx)
		if err != nil {
			return nil, nil, client.Explain(ctx, "assuming the connection's role", err)
		}
		request, err := http.NewRequestWithContext(ctx, method, strings.TrimRight(base, "/")+path, strings.NewReader(body))
		if err != nil {
			return nil, nil, err
		}
		request.Header = header.Clone()
		sum := sha256.Sum256([]byte(body))
		if err := v4.NewSigner().SignHTTP(ctx, key, request, hex.EncodeToString(sum[:]), service, region, now); err != nil {
			return nil, nil, err
		}
		response, err := config.HTTPClient.Do(request)
		return response, []string{string(client.SecretAccessKey), key.SecretAccessKey, key.SessionToken}, err
	}, nil
}

// endpoint returns the URL of a service, and the region to sign for. IAM has one for each partition. The hosts of the other services
// differ from that of STS only in their first label, so the node needs none of their SDKs.
func endpoint(ctx context.Context, configured, service, region string) (base, signingRegion string, err error) {
	switch {
	case configured != "":
		return configured, region, nil
	case service != "iam":
		found, err := sts.NewDefaultEndpointResolverV2().ResolveEndpoint(ctx, sts.EndpointParameters{Region: &region})
		return "https://" + service + strings.TrimPrefix(found.URI.Host, "sts"), region, err
	}
	found, err := iam.NewDefaultEndpointResolverV2().ResolveEndpoint(ctx, iam.EndpointParameters{Region: &region})
	if options, _ := smithyauth.GetAuthOptions(&found.Properties); len(options) > 0 {
		signingRegion, _ = smithyhttp.GetSigV4SigningRegion(&options[0].SignerProperties)
	}
	return found.URI.String(), cmp.Or(signingRegion, region), err
}
