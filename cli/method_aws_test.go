package cli

import (
	"crypto/sha1"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/auth/authtest"
	"github.com/conclave-secrets/conclave/auth/aws"
	"github.com/conclave-secrets/conclave/auth/aws/awstest"
)

// Credentials from each source sign a request that the login accepts, and that STS verifies.
func TestProofOfAWS(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		authorization, _, _ := strings.Cut(r.Header.Get("Authorization"), "/")
		switch r.Method + " " + r.URL.Path + " " + authorization + r.Header.Get("X-Amz-Sso_bearer_token") + r.Header.Get("X-Aws-Ec2-Metadata-Token") +
			r.PostFormValue("WebIdentityToken") + r.PostFormValue("RoleArn") {
		case "PUT /latest/api/token ":
			w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "60")
			fmt.Fprint(w, "session")
		case "GET /latest/meta-data/iam/security-credentials/ session":
			fmt.Fprint(w, "web")
		case "GET /latest/meta-data/iam/security-credentials/web session", "GET /container of-a-pod":
			fmt.Fprintf(w, `{"Code":"Success","Expiration":"9999-01-01T00:00:00Z","AccessKeyId":"ASIAWEB","SecretAccessKey":%q,"Token":%q}`,
				awstest.Secret, awstest.Session)
		case "POST /sts of-a-podweb", "POST /sts AWS4-HMAC-SHA256 Credential=SOURCEweb":
			fmt.Fprintf(w,
				`<%[1]sResponse><%[1]sResult><Credentials><AccessKeyId>ASIAWEB</AccessKeyId><SecretAccessKey>%s</SecretAccessKey><SessionToken>%s</SessionToken>`+
					`<Expiration>9999-01-01T00:00:00Z</Expiration></Credentials></%[1]sResult></%[1]sResponse>`,
				r.PostFormValue("Action"), awstest.Secret, awstest.Session)
		case "GET /federation/credentials of-a-user":
			fmt.Fprintf(w, `{"roleCredentials":{"accessKeyId":"ASIAWEB","secretAccessKey":%q,"sessionToken":%q}}`, awstest.Secret, awstest.Session)
		default:
			http.NotFound(w, r)
		}
	})
	service, secure := httptest.NewServer(handler), httptest.NewTLSServer(handler)
	defer service.Close()
	defer secure.Close()
	file, ca := fileWith(t, "of-a-pod\n"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}))
	m := authtest.NewMount(t, &aws.Backend{}, nil)
	m.Must(t, authtest.Dice(1), authtest.Send(t, "config/client", authtest.Fields{"sts_endpoint": awstest.Start(t).URL, "iam_server_id_header_value": "id"}),
		authtest.Write("role/web", `{"bound_iam_principal_arn":"arn:aws:iam::123456789012:role/web"}`))
	for name, env := range map[string]map[string]string{
		"variables":      {"AWS_ACCESS_KEY_ID": "ASIAWEB", "AWS_SECRET_ACCESS_KEY": awstest.Secret, "AWS_SESSION_TOKEN": awstest.Session},
		"a web identity": {"AWS_WEB_IDENTITY_TOKEN_FILE": file, "AWS_ROLE_ARN": "web", "AWS_ENDPOINT_URL_STS": service.URL + "/sts"},
		"a container":    {"AWS_CONTAINER_CREDENTIALS_FULL_URI": service.URL + "/container", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": file},
		"an instance":    {"AWS_EC2_METADATA_SERVICE_ENDPOINT": service.URL, "AWS_EC2_METADATA_DISABLED": ""},
		"a CA bundle": {"AWS_WEB_IDENTITY_TOKEN_FILE": file, "AWS_ROLE_ARN": "web", "AWS_ENDPOINT_URL_STS": secure.URL + "/sts",
			"AWS_CA_BUNDLE": fileWith(t, "\ufeff"+ca)},
		"a profile": {"AWS_PROFILE": "work", "AWS_SHARED_CREDENTIALS_FILE": fileWith(t,
			"[work]\r\naws_access_key_id=ASIAWEB\r\naws_secret_access_key="+awstest.Secret+"\r\naws_session_token="+awstest.Session)},
		"an assumed role": {"AWS_ENDPOINT_URL_STS": secure.URL + "/sts", "AWS_CONFIG_FILE": fileWith(t,
			"[default]\nrole_arn=web\nsource_profile=a\nca_bundle="+fileWith(t, ca)+"\n[profile a]\naws_access_key_id=SOURCE\naws_secret_access_key=x")},
		"SSO": {"AWS_ENDPOINT_URL_SSO": service.URL, "AWS_CONFIG_FILE": fileWith(t, ssoProfile),
			"HOME": dirWith(t, fmt.Sprintf(".aws/sso/cache/%x.json", sha1.Sum([]byte("work"))),
				`{"accessToken":"of-a-user","expiresAt":"9999-01-01T00:00:00Z"}`)},
	} {
		inv := machine(t, env)
		for _, region := range []string{"", "eu-west-1"} {
			proof, err := proveAWS(t.Context(), inv, map[string]string{"role": "web", "header_value": "id", "region": region})
			if err != nil {
				t.Fatal(name, err)
			}
			body := authtest.Fields{}
			for field, value := range proof {
				body[field] = value
			}
			authtest.Wants(t, name, authtest.Try(m, authtest.Send(t, "login", body)), "ok", "")
		}
	}
}

const ssoProfile = "[default]\nsso_session=work\nsso_account_id=1\nsso_role_name=web\n[sso-session " +
	"work]\nsso_region=eu-west-1\nsso_start_url=https://sso.example"

// An error names its cause, and quotes no response and no credential.
func TestAWSCredentialErrors(t *testing.T) {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/empty" {
			fmt.Fprint(w, "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult/></AssumeRoleWithWebIdentityResponse>")
			return
		}
		http.Error(w, "<ErrorResponse><Error><Code>AccessDenied</Code><Message>swordfish</Message></Error></ErrorResponse>", http.StatusForbidden)
	}))
	defer service.Close()
	webIdentity := func(token, path string) texts {
		return texts{"AWS_WEB_IDENTITY_TOKEN_FILE": fileWith(t, token), "AWS_ROLE_ARN": "web", "AWS_ENDPOINT_URL_STS": service.URL + path}
	}
	for want, env := range map[string]texts{
		"AWS_EC2_METADATA_DISABLED is set": nil,
		"AWS_SECRET_ACCESS_KEY is not":     {"AWS_ACCESS_KEY_ID": "a"},
		`the profile "work" is in neither`: {"AWS_PROFILE": "work"},
		"byte order mark":                  {"AWS_CONFIG_FILE": fileWith(t, "\ufeff"+ssoProfile)},
		"session has expired":              {"AWS_CONFIG_FILE": fileWith(t, ssoProfile)},
		"credential_process failed":        {"AWS_CONFIG_FILE": fileWith(t, "[default]\ncredential_process=echo swordfish")},
		"has no PEM certificate":           {"AWS_CA_BUNDLE": fileWith(t, "swordfish")},
		"failed with status 403":           {"AWS_EC2_METADATA_SERVICE_ENDPOINT": service.URL, "AWS_EC2_METADATA_DISABLED": ""},
		"failed with AccessDenied":         webIdentity("swordfish", ""),
		"returned no credentials":          webIdentity("swordfish", "/empty"),
		"larger than the limit of 64 KiB":  webIdentity(strings.Repeat("a", MaxSecretBytes+1), ""),
	} {
		if got := proofOf(t, "aws", env, texts{"role": "web"}); !strings.Contains(got, want) || strings.Contains(got, "swordfish") {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
