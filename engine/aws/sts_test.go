package aws

import (
	"context"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	"github.com/conclave-secrets/conclave/internal/testkit/testiam"
)

func lastSession(s *testiam.Server) (last testiam.Session) {
	s.Change(func() { last = *s.Sessions[len(s.Sessions)-1] })
	return last
}

func wantParameters(t *testing.T, got url.Values, want ...string) {
	t.Helper()
	for _, pair := range want {
		if name, value, _ := strings.Cut(pair, "="); got.Get(name) != value || got.Has(name) != (value != "") {
			t.Errorf("got %s=%q, want %s", name, got[name], pair)
		}
	}
}

func TestEachKindOfSessionGetsItsRolesLimits(t *testing.T) {
	m, s := newAccount(t)
	for _, c := range []struct {
		role, request object
		want          []string
	}{
		{object{"credential_type": assumedRole, "role_arns": deployARN, "policy_arns": []string{writeARN, readARN, readARN}, "policy_document": "{}",
			"external_id": "x", "mfa_serial_number": "device", "session_tags": object{"b": "2", "a": "1"}}, object{"role_session_name": "mine", "mfa_code": "123456"},
			[]string{"Action=AssumeRole", "RoleArn=" + deployARN, "RoleSessionName=mine", "Policy={}", "PolicyArns.member.1.arn=" + readARN,
				"PolicyArns.member.2.arn=" + writeARN, "PolicyArns.member.3.arn=", "ExternalId=x", "SerialNumber=device", "TokenCode=123456",
				"Tags.member.1.Key=a", "Tags.member.2.Value=2"}},
		{object{"credential_type": federationToken, "policy_arns": readARN}, nil,
			[]string{"Action=GetFederationToken", "PolicyArns.member.1.arn=" + readARN, "Policy="}},
		{object{"credential_type": sessionToken}, nil, []string{"Action=GetSessionToken", "SerialNumber=", "TokenCode="}},
	} {
		m.Delete("roles/r").OK()
		m.Write("roles/r", c.role).OK()
		r := m.Write("sts/r", c.request).Warns("stay valid until 2026-01-01T01:00:00Z")
		got := lastSession(s)
		wantParameters(t, got.Request, c.want...)
		r.Has("access_key="+got.ID, "secret_key="+got.Secret, "session_token="+got.Token, "security_token="+got.Token, "revocable=false")
		if c.role["credential_type"] == assumedRole {
			r.Has("arn=" + got.ARN)
		}
		s.Actions()
		m.Revoke(r.Intent).OK()
		wantList(t, "requests of the revocation", s.Actions())
	}
	wantList(t, "irrevocable credentials", m.Irrevocable, slices.Repeat([]string{"STS session 1h0m0s"}, 3)...)
	m.Read("sts/missing").Invalid("no role of that name")
}

func TestASessionHasTheShortestOfItsTTLs(t *testing.T) {
	m, s := newAccount(t)
	for _, c := range []struct {
		request, byDefault, role, mount, atAWS, want time.Duration
	}{
		{want: time.Hour},
		{request: 15 * time.Minute, byDefault: 2 * time.Hour, want: 15 * time.Minute},
		{byDefault: 2 * time.Hour, want: 2 * time.Hour},
		{request: 9 * time.Hour, role: 3 * time.Hour, want: 3 * time.Hour},
		{request: 9 * time.Hour, mount: 4 * time.Hour, want: 4 * time.Hour},
		{request: 99 * time.Hour, role: 99 * time.Hour, mount: 99 * time.Hour, want: 36 * time.Hour},
		{request: 9 * time.Hour, atAWS: time.Second, want: time.Second},
	} {
		m.Info.MaxTTL = c.mount
		s.Change(func() { s.MaxSession = c.atAWS })
		m.Write("roles/r", object{"credential_type": sessionToken, "default_sts_ttl": c.byDefault.String(), "max_sts_ttl": c.role.String()}).OK()
		r := m.Write("sts/r", object{"ttl": c.request.String()}).Has(fmt.Sprint("ttl=", int(c.want.Seconds())))
		if lease, valid := r.Intent, lastSession(s).Expires.Sub(m.Now()); lease.TTL != c.want || lease.MaxTTL != c.want || lease.Renewable || valid != c.want {
			t.Errorf("%+v: got a session of %v, and the lease %+v", c, valid, lease)
		}
	}
	m.Write("sts/r", `{"ttl": "899s"}`).Invalid("at least 15 minutes")
}

func TestOnlyTheRolesARNsCanBeAssumed(t *testing.T) {
	m, s := newAccount(t)
	m.Write("roles/one", object{"credential_type": assumedRole, "role_arns": deployARN}).OK()
	m.Write("roles/two", object{"credential_type": assumedRole, "role_arns": []string{deployARN, deployARN + "2"}}).OK()
	m.Write("sts/one", object{"role_arn": deployARN + "2"}).Invalid("one of the role's role_arns")
	m.Read("sts/two").Invalid("one of the role's role_arns")
	m.Write("sts/one", object{"role_session_name": strings.Repeat("n", 65)}).Invalid("too long")
	m.Write("sts/one", object{"mfa_code": strings.Repeat("1", 17)}).Invalid("too long")
	wantList(t, "requests", s.Actions())
	m.Write("sts/two", object{"role_arn": deployARN + "2", "role_session_name": strings.Repeat("n", 64), "mfa_code": strings.Repeat("1", 16)}).OK()
	wantParameters(t, lastSession(s).Request, "RoleArn="+deployARN+"2")
}

func TestSessionsAreNamedByTheTemplate(t *testing.T) {
	m, s := newAccount(t)
	m.Write("roles/assumed", object{"credential_type": assumedRole, "role_arns": deployARN}).OK()
	m.Write("roles/federated", object{"credential_type": federationToken, "policy_arns": readARN}).OK()
	m.Caller.DisplayName = strings.Repeat("n", 50)
	for _, c := range [][4]string{
		{"", "assumed", "", `^vault-n{34}-\d{10}-\w{12}$`},
		{vaultTemplate, "assumed", "", `^vault-n{34}-\d{10}-\w{12}$`},
		{"", "federated", "ignored", `^vault-\d{10}-\w{15}$`},
		{"{{.RoleName}}-{{random 22}}", "federated", "", `^federated-\w{22}$`},
	} {
		m.Write("config/root", object{"username_template": c[0]}).OK()
		m.Write("sts/"+c[1], object{"role_session_name": c[2]}).OK()
		q := lastSession(s).Request
		if name := q.Get("RoleSessionName") + q.Get("Name"); !regexp.MustCompile(c[3]).MatchString(name) {
			t.Errorf("got the name %s, want %s", name, c[3])
		}
	}
	m.Write("config/root", object{"username_template": "{{random 33}}"}).OK()
	m.Read("sts/federated").Invalid("the limit is 32")
}

func TestGroupsLimitASession(t *testing.T) {
	m, s := newAccount(t)
	s.Change(func() {
		s.Groups["empty"] = testiam.Policies{}
		s.Groups["managed"] = testiam.Policies{Attached: []string{writeARN, readARN}}
		s.Groups["inline"] = testiam.Policies{Inline: map[string]string{"a": `{"Statement": {"Sid": "a"}}`, "b": `{"Statement": [{"Sid": "b"}]}`}}
		s.Groups["broken"] = testiam.Policies{Inline: map[string]string{"a": `{}`}}
	})
	const own, merged = `{"Statement":{"Sid":"own"}}`, `Policy={"Statement":[{"Sid":"a"},{"Sid":"b"}%s],"Version":"2012-10-17"}`
	for _, c := range []struct {
		groups, policy, rejected string
		want                     []string
	}{
		{"empty", "", "nothing would limit the session", nil},
		{"broken", "", "has no Statement", nil},
		{"empty", own, "", []string{"Policy=" + own}},
		{"managed", "", "", []string{"Policy=", "PolicyArns.member.1.arn=" + readARN, "PolicyArns.member.2.arn=" + writeARN}},
		{"inline", "", "", []string{fmt.Sprintf(merged, "")}},
		{"inline,managed", own, "", []string{fmt.Sprintf(merged, `,{"Sid":"own"}`), "PolicyArns.member.2.arn=" + writeARN}},
	} {
		m.Write("roles/r", object{"credential_type": federationToken, "iam_groups": c.groups, "policy_document": c.policy}).OK()
		if m.Read("sts/r").Accepted(c.rejected) {
			wantParameters(t, lastSession(s).Request, c.want...)
		}
	}
	for _, action := range []string{"ListAttachedGroupPolicies", "ListGroupPolicies", "GetGroupPolicy"} {
		s.Fail(action, 1, testfault.Denied)
		m.Read("sts/r").Outside(action + " was denied")
	}
	s.Fail("GetGroupPolicy", 1, result("GetGroupPolicy", "<PolicyDocument>%zz</PolicyDocument>"))
	m.Read("sts/r").Outside("incomplete response")
}

func TestABadResponseOfSTSGivesNoCredentials(t *testing.T) {
	m, s := newAccount(t)
	fields := []string{"<AccessKeyId>a</AccessKeyId>", "<SecretAccessKey>b</SecretAccessKey>", "<SessionToken>c</SessionToken>",
		"<Expiration>2001-01-01T00:00:00Z</Expiration>"}
	for action, role := range map[string]object{"AssumeRole": {"credential_type": assumedRole, "role_arns": deployARN},
		"GetFederationToken": {"credential_type": federationToken, "policy_arns": readARN}, "GetSessionToken": {"credential_type": sessionToken}} {
		m.Write("roles/"+action, role).OK()
		for _, fault := range []testfault.Fault{testfault.Empty, testfault.Null, testfault.Truncated, testfault.Denied, result(action, "")} {
			s.Fail("", 1, fault)
			m.Read("sts/" + action).Outside("AWS")
		}
		all := "<Credentials>" + strings.Join(fields, "") + "</Credentials>"
		for _, field := range fields {
			s.Fail("", 1, result(action, strings.Replace(all, field, "", 1)))
			m.Read("sts/" + action).Outside("incomplete response")
		}
		s.Fail("", 1, result(action, all))
		m.Read("sts/" + action).Has("ttl=3600") // an expiry in the past means that a clock is wrong
	}
	ctx, cancel := context.WithCancel(t.Context())
	m.Context = ctx
	s.Inject(func(string) testfault.Fault { cancel(); return testfault.Slow })
	m.Read("sts/AssumeRole").Outside("does not respond in time")
}

func TestRoleChainingAllowsAnHour(t *testing.T) {
	m, s := newAccount(t)
	m.Write("roles/deploy", object{"credential_type": assumedRole, "role_arns": deployARN, "default_sts_ttl": "4h"}).OK()
	m.Read("sts/deploy").Has("ttl=14400")
	m.Write("config/root", object{"role_arn": "arn:aws:iam::123456789012:role/engine"}).OK()
	m.Read("sts/deploy").Warns("AWS allows no more for role chaining", "cannot revoke").Has("ttl=3600")
	wantParameters(t, lastSession(s).Request, "DurationSeconds=3600")
	m.Write("roles/session", object{"credential_type": sessionToken}).OK()
	m.Read("sts/session").Invalid("only to an access key")
}
