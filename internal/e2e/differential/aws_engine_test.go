package differential

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/iam"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/conclave-secrets/conclave/internal/testkit/testmoto"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// rejects sends a write that has to fail with a text.
func (s server) rejects(path string, body object, text string) {
	s.t.Helper()
	if r := s.try("POST", path, body); r.ok() || !strings.Contains(strings.Join(r.Errors, " "), text) {
		s.t.Errorf("%s: got %d %v, want an error with %q", path, r.Status, r.Errors, text)
	}
}

// printed runs the conclave command, which has to succeed.
func (p *pair) printed(args ...string) string {
	p.t.Helper()
	r := p.run(args...)
	if r.code != 0 {
		p.t.Fatalf("conclave %v: exit code %d\n%s%s", args, r.code, r.stdout, r.stderr)
	}
	return r.stdout
}

// An awsFault answers a request in place of moto, and reports whether it has done so.
type awsFault func(w http.ResponseWriter, r *http.Request, form url.Values) bool

// faultyAWS returns the address of a proxy for moto.
func faultyAWS(t *testing.T, moto *testmoto.Server, fault awsFault) string {
	var mu sync.Mutex
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: moto.Address()})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		body, err := io.ReadAll(r.Body)
		form, formErr := url.ParseQuery(string(body))
		r.Body = io.NopCloser(strings.NewReader(string(body)))
		if err == nil && formErr == nil && !fault(w, r, form) {
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

func awsError(w http.ResponseWriter, status int, code string) bool {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<ErrorResponse><Error><Code>%s</Code><Message>no</Message></Error></ErrorResponse>", code)
	return true
}

func keyIn(r response) testmoto.Key {
	return testmoto.Key{ID: r.text("access_key"), Secret: r.text("secret_key")}
}

func TestAWSEngine(t *testing.T) {
	t.Parallel()
	all, moto := newPair(t), testmoto.Start(t)
	admin := iam.NewFromConfig(moto.Config(moto.Admin))
	const (
		roleARN = "arn:aws:iam::" + testmoto.Account + ":role/deploy"
		policy  = `{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "sts:GetCallerIdentity", "Resource": "*"}]}`
	)
	check := func(_ any, err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	check(admin.CreateRole(t.Context(), &iam.CreateRoleInput{RoleName: aws.String("deploy"), AssumeRolePolicyDocument: aws.String(
		`{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}]}`)}))
	check(admin.PutRolePolicy(t.Context(), &iam.PutRolePolicyInput{RoleName: aws.String("deploy"), PolicyName: aws.String("p"),
		PolicyDocument: aws.String(policy)}))
	check(admin.CreateGroup(t.Context(), &iam.CreateGroupInput{GroupName: aws.String("staff")}))
	check(admin.CreateGroup(t.Context(), &iam.CreateGroupInput{GroupName: aws.String("empty")}))
	check(admin.PutGroupPolicy(t.Context(), &iam.PutGroupPolicyInput{GroupName: aws.String("staff"), PolicyName: aws.String("p"),
		PolicyDocument: aws.String(policy)}))
	configOf := func(k testmoto.Key, endpoint string) object {
		return object{"access_key": k.ID, "secret_key": k.Secret, "iam_endpoint": endpoint, "sts_endpoint": endpoint, "region": testmoto.Region}
	}
	mount := func(t *testing.T, name string, config object) server {
		s := all.in(t).conclave
		s.write("sys/mounts/"+name, object{"type": "aws"})
		s.write(name+"/config/root", config)
		return s
	}
	caller := func(t *testing.T, id, secret, token string) string {
		t.Helper()
		config := moto.Config(moto.Admin)
		config.Credentials = credentials.NewStaticCredentialsProvider(id, secret, token)
		who, err := sts.NewFromConfig(config).GetCallerIdentity(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		return *who.Arn
	}
	usersAt := func(t *testing.T, path string) int {
		listed, err := admin.ListUsers(t.Context(), &iam.ListUsersInput{PathPrefix: &path})
		if err != nil {
			t.Fatal(err)
		}
		return len(listed.Users)
	}

	t.Run("like Vault", func(t *testing.T) {
		p := all.in(t)
		p.write("sys/mounts/aws", object{"type": "aws"})
		p.same("GET", "aws/config/root", nil)
		p.write("aws/config/root", configOf(moto.Admin, moto.URL))
		p.same("GET", "aws/config/root", nil, "access_key", "secret_key", "region", "iam_endpoint", "sts_endpoint", "max_retries", "role_arn")
		p.write("aws/config/lease", object{"lease": "20m", "lease_max": "2h"})
		p.same("GET", "aws/config/lease", nil, "lease", "lease_max")
		for name, role := range map[string]object{
			"assumed":   {"credential_type": "assumed_role", "role_arns": roleARN, "default_sts_ttl": "30m", "iam_groups": "staff"},
			"federated": {"credential_type": "federation_token", "policy_document": policy},
			"session":   {"credential_type": "session_token"},
			"user":      {"credential_type": "iam_user", "policy_document": policy, "iam_groups": "staff", "user_path": "/same/", "iam_tags": object{"a": "b"}},
		} {
			p.write("aws/roles/"+name, role)
			p.same("GET", "aws/roles/"+name, nil, "credential_type", "policy_document", "default_sts_ttl", "max_sts_ttl", "user_path")
			vault, conclave := p.same("GET", "aws/creds/"+name, nil)
			if difference := vault.LeaseDuration - conclave.LeaseDuration; !conclave.ok() || difference*difference > 30*30 {
				t.Fatalf("%s: the lease lasts %d s at Vault, %d s at Conclave %v", name, vault.LeaseDuration, conclave.LeaseDuration, conclave.Errors)
			}
			for field, value := range vault.Data {
				if fmt.Sprintf("%T", value) != fmt.Sprintf("%T", conclave.Data[field]) {
					t.Errorf("%s: %s is a %T at Vault, a %T at Conclave", name, field, value, conclave.Data[field])
				}
			}
			if warned := strings.Contains(strings.Join(conclave.Warnings, ""), "cannot revoke"); warned == (name == "user") || conclave.Data["revocable"] == warned {
				t.Errorf("%s: revocable is %v, with the warnings %v", name, conclave.Data["revocable"], conclave.Warnings)
			}
		}
		p.same("LIST", "aws/roles", nil, "keys")
		p.same("GET", "aws/creds/absent", nil)
		p.same("POST", "aws/sts/assumed", object{"role_arn": roleARN + "-other"})
		p.same("POST", "aws/sts/assumed", object{"role_session_name": "mine"}, "arn")
		p.same("POST", "aws/roles/bad", object{"credential_type": "iam_user", "role_arns": roleARN})
		p.same("POST", "aws/roles/bad", object{"credential_type": "iam_user", "policy_document": "{"})
		p.conclave.write("aws/roles/unlimited", object{"credential_type": "assumed_role", "role_arns": roleARN, "iam_groups": "empty"})
		p.conclave.rejects("aws/sts/unlimited", nil, "nothing would limit")
	})

	t.Run("tools", func(t *testing.T) {
		p := all.in(t)
		env := strings.Fields(p.printed("run", "/aws/creds/assumed?ttl=15m", "--", "/bin/sh", "-c",
			"echo $AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY $AWS_SESSION_TOKEN"))
		if len(env) != 3 || !strings.Contains(caller(t, env[0], env[1], env[2]), "assumed-role/deploy/vault-") {
			t.Errorf("run sets %d variables, or those of another role", len(env))
		}
		if got := p.printed("run", "/aws/creds/user", "--", "/bin/sh", "-c", `echo "[${AWS_SESSION_TOKEN-unset}]"`); got != "[]\n" {
			t.Errorf("the session token of an IAM user is %s", got)
		}
		var wrapped response
		if err := json.Unmarshal([]byte(p.printed("read", "aws/creds/user", "--wrap-ttl", "1m", "--format", "json")), &wrapped); err != nil {
			t.Fatal(err)
		}
		if err := moto.Login(t.Context(), keyIn(p.conclave.write("sys/wrapping/unwrap", object{"token": wrapped.WrapInfo.Token}))); err != nil {
			t.Errorf("a wrapped key: %v", err)
		}
		var process struct {
			Version                                    int
			AccessKeyID, SecretAccessKey, SessionToken string
			Expiration                                 time.Time
		}
		if err := json.Unmarshal([]byte(p.printed("secrets", "aws", "credential-process", "assumed")), &process); err != nil {
			t.Fatal(err)
		}
		caller(t, process.AccessKeyID, process.SecretAccessKey, process.SessionToken)
		if process.Version != 1 || time.Until(process.Expiration) < 20*time.Minute {
			t.Errorf("version %d, expiration %v", process.Version, process.Expiration)
		}
		p.conclave.write("sys/connections/moto", object{"type": "aws", "url": moto.URL, "region": testmoto.Region,
			"access_key_id": moto.Admin.ID, "secret_access_key": moto.Admin.Secret})
		p.printed("setup", "aws-credentials", "--account", "connection", "--connection", "moto", "--role-arn", roleARN, "--name", "deploy", "--path", "guided")
		p.conclave.read("guided/creds/deploy")
		if got := p.printed("setup", "aws-credentials", "--edit", "deploy", "--test"); !strings.Contains(got, "Assumed the role "+roleARN) {
			t.Errorf("the test of the stored settings prints %s", got)
		}
		p.conclave.write("sys/policies/acl/configure", object{"policy": `path "guided/config/root" { capabilities = ["update"] }`})
		limited := p.conclave.as(p.conclave.write("auth/token/create", object{"policies": "configure"}).Auth.Token)
		limited.rejects("guided/config/root", object{"connection": "moto"}, "sys/connections/moto/use")
		limited.rejects("guided/config/root", object{"connection": "", "role_arn": roleARN, "identity_token_audience": "a", "sts_endpoint": moto.URL}, "sudo")
	})

	t.Run("a user at a slow provider", func(t *testing.T) {
		seen := map[string]int{}
		s := mount(t, "slow", configOf(moto.Admin, faultyAWS(t, moto, func(w http.ResponseWriter, r *http.Request, form url.Values) bool {
			action := form.Get("Action")
			if !strings.Contains(r.Header.Get("Authorization"), moto.Admin.ID) {
				action = "new key"
			}
			switch seen[action]++; {
			case action == "CreateUser" && seen[action] == 1:
				return awsError(w, 400, "Throttling")
			case action == "PutUserPolicy" && seen[action] == 1:
				return awsError(w, 404, "NoSuchEntity")
			case action == "new key" && seen[action] <= 2:
				return awsError(w, 403, "InvalidClientTokenId")
			case action == "ListAccessKeys" && !form.Has("Marker"):
				fmt.Fprint(w, "<ListAccessKeysResponse><ListAccessKeysResult><IsTruncated>true</IsTruncated>",
					"<Marker>0</Marker></ListAccessKeysResult></ListAccessKeysResponse>")
				return true
			}
			return action == "DeleteUser" && seen[action] == 1 && awsError(w, 503, "ServiceUnavailable")
		})))
		s.write("slow/roles/user", object{"credential_type": "iam_user", "policy_document": policy, "iam_groups": "staff", "user_path": "/slow/"})
		got := s.read("slow/creds/user")
		if err := moto.Login(t.Context(), keyIn(got)); err != nil || len(got.Warnings) > 0 {
			t.Fatal(err, got.Warnings)
		}
		s.write("sys/leases/renew", object{"lease_id": got.LeaseID})
		s.try("POST", "sys/leases/revoke", object{"lease_id": got.LeaseID}) // the first attempt fails
		testwait.Until(t, "the user is deleted", func() bool { return usersAt(t, "/slow/") == 0 })
		if moto.Login(t.Context(), keyIn(got)) == nil {
			t.Error("the revoked key works")
		}
	})

	// moto does not verify identity tokens, so the proxy answers. This shows only that one is sent, and that the answer is then used.
	t.Run("identity token", func(t *testing.T) {
		endpoint := faultyAWS(t, moto, func(w http.ResponseWriter, _ *http.Request, form url.Values) bool {
			if form.Get("Action") != "AssumeRoleWithWebIdentity" {
				return false
			} else if strings.Count(form.Get("WebIdentityToken"), ".") != 2 {
				return awsError(w, 400, "InvalidIdentityToken")
			}
			fmt.Fprintf(w, `<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey><SessionToken/>
				<Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></R>`, moto.Admin.ID, moto.Admin.Secret)
			return true
		})
		all.in(t).conclave.write("identity/oidc/config", object{"issuer": all.conclave.address})
		all.in(t).conclave.write("identity/oidc/key/default", object{"allowed_client_ids": "sts.amazonaws.com"})
		s := mount(t, "keyless", object{"role_arn": roleARN, "identity_token_audience": "sts.amazonaws.com", "iam_endpoint": endpoint, "sts_endpoint": endpoint})
		s.write("keyless/roles/deploy", object{"credential_type": "assumed_role", "role_arns": roleARN})
		s.read("keyless/creds/deploy")
	})

	t.Run("a failed request leaves no user", func(t *testing.T) {
		s := mount(t, "denied", configOf(moto.Admin, faultyAWS(t, moto, func(w http.ResponseWriter, _ *http.Request, form url.Values) bool {
			return form.Get("Action") == "CreateAccessKey" && awsError(w, 403, "AccessDenied")
		})))
		s.write("denied/roles/user", object{"credential_type": "iam_user", "policy_document": policy, "user_path": "/denied/"})
		s.rejects("denied/creds/user", nil, "iam:CreateAccessKey was denied")
		testwait.Until(t, "the user is deleted", func() bool { return usersAt(t, "/denied/") == 0 })
		down := httptest.NewServer(nil)
		down.Close()
		s.write("denied/config/root", object{"sts_endpoint": down.URL})
		s.rejects("denied/creds/user", nil, "AWS")
	})

	t.Run("static roles and rotate-root", func(t *testing.T) {
		root, foreign := moto.User(t, "engine", "*"), moto.User(t, "mailer")
		config := configOf(root, moto.URL)
		config["iam_endpoint"] = faultyAWS(t, moto, func(w http.ResponseWriter, _ *http.Request, form url.Values) bool {
			return form.Get("Action") == "GetCallerIdentity" && awsError(w, 400, "InvalidAction")
		})
		s, role := mount(t, "static", config), object{"username": "mailer", "rotation_period": "24h", "propagation_delay": 0}
		s.rejects("static/static-roles/own", object{"username": "engine", "rotation_period": "24h"}, "rotate-root")
		if r := s.write("static/static-roles/mailer", role); !strings.Contains(strings.Join(r.Warnings, ""), foreign.ID) {
			t.Errorf("the warnings omit the user's other key: %v", r.Warnings)
		}
		first := keyIn(s.read("static/static-creds/mailer"))
		s.rejects("static/rotate-role/mailer", nil, "limit of two access keys")
		check(admin.DeleteAccessKey(t.Context(), &iam.DeleteAccessKeyInput{UserName: aws.String("mailer"), AccessKeyId: &foreign.ID}))
		s.rejects("static/static-roles/twice", role, "another static role")

		rotated := s.write("static/config/rotate-root", nil).text("access_key")
		if got := moto.Keys(t, "engine"); rotated == root.ID || !slices.Equal(got, []string{rotated}) {
			t.Errorf("after rotate-root the user has %v, want only %s", got, rotated)
		}

		s.write("static/rotate-role/mailer", nil)
		second := keyIn(s.read("static/static-creds/mailer"))
		if first == second || moto.Login(t.Context(), first) != nil || moto.Login(t.Context(), second) != nil {
			t.Error("two different keys must work during the grace period")
		}
		all.in(t).printed("insight", "secret", "/static/static-creds/mailer")
		s.write("static/rotate-role/mailer", object{"end_grace": true})
		if got := moto.Keys(t, "mailer"); !slices.Equal(got, []string{second.ID}) {
			t.Errorf("after the grace period the user has %v", got)
		}
		s.must("DELETE", "static/static-roles/mailer", nil)
		if got := moto.Keys(t, "mailer"); len(got) > 0 {
			t.Errorf("the deleted role has left %v", got)
		}
	})
}
