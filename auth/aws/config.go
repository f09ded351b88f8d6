package aws

import (
	"regexp"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/cloud/awssts"
)

// config holds the STS settings. Without one, a mount uses Amazon's global endpoint.
type config struct {
	Endpoint     string         `json:"sts_endpoint"`
	Region       string         `json:"sts_region"`
	ClientRegion engine.Bool    `json:"use_sts_region_from_client"`
	ServerID     string         `json:"iam_server_id_header_value"`
	Headers      engine.Strings `json:"allowed_sts_header_values"`
	Retries      engine.Int     `json:"max_retries"`
	EC2          string         `json:"endpoint,omitempty"`
	IAM          string         `json:"iam_endpoint,omitempty"`
}

type configRequest struct {
	Endpoint     *engine.Text    `json:"sts_endpoint" doc:"address of STS; the default is Amazon's, for sts_region"`
	Region       *engine.Text    `json:"sts_region" doc:"region of STS, for which clients must sign; the default is the global endpoint, us-east-1"`
	ClientRegion *engine.Bool    `json:"use_sts_region_from_client" doc:"without sts_endpoint: use Amazon's STS in the region that the client signed for"`
	ServerID     *engine.Text    `json:"iam_server_id_header_value" doc:"what clients must sign as X-Vault-AWS-IAM-Server-ID, such as the cluster's name"`
	Headers      *engine.Strings `json:"allowed_sts_header_values" doc:"further headers that clients may sign"`
	Retries      *engine.Int     `json:"max_retries" doc:"stored and returned, but ignored"`
	EC2          *engine.Text    `json:"endpoint" doc:"stored and returned, but the nodes never call EC2"`
	IAM          *engine.Text    `json:"iam_endpoint" doc:"stored and returned, but the nodes never call IAM"`
	_            struct{}        `refuse:"access_key" why:"the nodes need no credentials for AWS; leave it out"`
	_            struct{}        `refuse:"secret_key" why:"the nodes need no credentials for AWS; leave it out"`
}

// isRegion must not match names such as s3-us-west-2: sts.s3-us-west-2.amazonaws.com would be an S3 bucket that anyone could own.
var isRegion = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z]{2}(-[a-z]{1,16}){1,2}-[0-9]$`) })

func writeConfig(c *engine.Call, q *configRequest) (*struct{}, error) {
	f, err := platform.Config[config](c, "")
	if err != nil {
		return nil, err
	}
	engine.Set((*engine.Text)(&f.Endpoint), q.Endpoint)
	engine.Set((*engine.Text)(&f.Region), q.Region)
	engine.Set(&f.ClientRegion, q.ClientRegion)
	engine.Set((*engine.Text)(&f.ServerID), q.ServerID)
	engine.Set(&f.Headers, q.Headers)
	engine.Set(&f.Retries, q.Retries)
	if f.Region != "" && !isRegion().MatchString(f.Region) {
		return nil, platform.Invalid(`the field "sts_region" is not a region, such as eu-west-1; for other services set only sts_endpoint`)
	}
	if err := platform.CheckURL("sts_endpoint", f.Endpoint); err != nil {
		return nil, err
	}
	if err := platform.CheckBounds(f.Headers); err != nil {
		return nil, err
	}
	with := *f
	engine.Set((*engine.Text)(&with.EC2), q.EC2)
	engine.Set((*engine.Text)(&with.IAM), q.IAM)
	if _, err := engine.EncodeRecord(c.Tx, &with); err == nil { // below feature level 9 they are ignored, as earlier releases do
		f = &with
	}
	return nil, engine.PutJSON(c, platform.ConfigPath, f)
}

// endpoint returns where a request goes that was signed for a region.
func (f *config) endpoint(signedFor string) string {
	region := f.Region
	if bool(f.ClientRegion) && isRegion().MatchString(signedFor) {
		region = signedFor
	}
	if f.Endpoint != "" {
		return strings.TrimRight(f.Endpoint, "/") + "/"
	}
	return awssts.URL(region)
}
