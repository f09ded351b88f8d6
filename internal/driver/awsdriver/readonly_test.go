package awsdriver

import (
	"strings"
	"testing"
)

// Resolving an endpoint sends nothing.
func TestEndpoints(t *testing.T) {
	for in, want := range map[string]string{
		"lambda eu-central-1": "https://lambda.eu-central-1.amazonaws.com eu-central-1",
		"ec2 cn-north-1":      "https://ec2.cn-north-1.amazonaws.com.cn cn-north-1",
		"iam eu-central-1":    "https://iam.amazonaws.com us-east-1",
		"iam us-gov-east-1":   "https://iam.us-gov.amazonaws.com us-gov-west-1",
	} {
		service, region, _ := strings.Cut(in, " ")
		if base, signed, err := endpoint(t.Context(), "", service, region); err != nil || base+" "+signed != want {
			t.Errorf("%s: got %s %s, %v, want %s", in, base, signed, err, want)
		}
	}
}
