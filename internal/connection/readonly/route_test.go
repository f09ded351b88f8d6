package readonly

import (
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/connection"
)

func TestCallerChoosesOnlyValues(t *testing.T) {
	for _, r := range []Request{
		{Operation: "iam:ListUsers", Parameters: "Action=CreateUser"},
		{Operation: "iam:ListUsers", Parameters: "Marker=a;Action=CreateUser"},
		{Operation: "iam:ListUsers", Parameters: "Marker=" + strings.Repeat("a", maxParameters)},
		{Operation: "lambda:ListFunctions", Region: "example.com/"},
		{Operation: "lambda:ListFunctions", Region: "s3-us-west-2"},
		{Operation: "ssm:GetParameter", Parameters: `{"Name":"a","Value":"b"}`},
		{Operation: "ssm:GetParameter", Parameters: `Name=a`},
		{Operation: "kubernetes:pods", Parameters: "namespace=a/pods/b/exec"},
		{Operation: "kubernetes:pods", Parameters: "namespace=.."},
		{Operation: "kubernetes:pods", Parameters: "watch=true"},
	} {
		o, _ := Find(r.Operation)
		build := o.awsRequest
		if o.Type() == connection.Kubernetes {
			build = o.kubernetesRequest
		}
		if _, err := build(nil, &r, time.Time{}); err == nil {
			t.Errorf("%.80v is accepted", r)
		}
	}
}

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

func TestCredentialIsMasked(t *testing.T) {
	const credential = "0123456789/abcdefghij+ABCDEFGHIJ/0123456"
	for _, around := range []string{"%", "a%", "ab%\n", "abc%de"} {
		text := strings.Replace(around, "%", credential, 1)
		r := Response{Body: []byte(base64.StdEncoding.EncodeToString([]byte(text)))}
		r.mask(credential)
		got, err := base64.StdEncoding.DecodeString(string(r.Body))
		if err != nil || !r.Masked || !strings.Contains(string(got), Mask) || strings.Contains(string(got), "abcdef") {
			t.Errorf("%q in base64: got %q, %v", around, got, err)
		}
	}
	r := Response{Body: []byte(credential + " " + strings.ReplaceAll(credential, "/", `\/`))}
	if r.mask(credential); strings.Trim(string(r.Body), "* ") != "" {
		t.Errorf("got %s", r.Body)
	}
}
