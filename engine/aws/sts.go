package aws

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/iam"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/aws-sdk-go-v2/service/sts/types"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/provision"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A session is a request for STS credentials.
type session struct {
	role          role
	account       config
	roleARN, name string
	mfaCode       string
	ttl           time.Duration
}

// sessionName is generated once for a request, because each run of the handler must ask the same question.
type sessionName struct{ text string }

// maxSTSTTL is the longest lifetime of any STS credentials.
const maxSTSTTL = 36 * time.Hour

// maxChainedTTL is AWS's limit for a role that is assumed with the credentials of another role.
const maxChainedTTL = time.Hour

// issueSession needs no pending record, because STS leaves nothing to remove. The lease tells clients when to get new credentials.
func issueSession(c *engine.Call, a *api, q *credsRequest, r *role) (*credentials, error) {
	s := session{role: *r, account: *a.config, roleARN: string(q.RoleARN), name: string(q.Session), mfaCode: string(q.MFACode)}
	s.ttl = min(cmp.Or(time.Duration(q.TTL), time.Duration(r.DefaultTTL), time.Hour), cmp.Or(time.Duration(r.MaxTTL), maxSTSTTL),
		cmp.Or(c.Mount.MaxTTL, maxSTSTTL), maxSTSTTL)
	if s.roleARN == "" && len(r.RoleARNs) == 1 {
		s.roleARN = r.RoleARNs[0]
	}
	var warnings []string
	if a.RoleARN != "" && s.ttl > maxChainedTTL {
		s.ttl = maxChainedTTL
		warnings = append(warnings, "The TTL is an hour, because the engine itself uses a role (role_arn), and AWS allows no more for role chaining.")
	}
	switch {
	case a.RoleARN != "" && r.Type != assumedRole:
		return nil, engine.Invalid("AWS issues a %s only to an access key, and the engine uses a role (role_arn): use the credential_type assumed_role", r.Type)
	case s.ttl < minSTSTTL:
		return nil, engine.Invalid("STS credentials are valid for at least 15 minutes: raise ttl, the role's TTLs or the mount's max_lease_ttl")
	case r.Type == assumedRole && !slices.Contains(r.RoleARNs, s.roleARN):
		return nil, engine.Invalid("role_arn must be one of the role's role_arns")
	case len(s.name) > maxUserName || len(s.mfaCode) > 16:
		return nil, engine.Invalid("role_session_name or mfa_code is too long")
	}
	if s.name == "" || r.Type != assumedRole {
		generated := engine.Memory[sessionName](c)
		kind, limit := nameOfUser, maxUserName
		if r.Type == federationToken {
			kind, limit = nameOfSession, maxFederatedName
		}
		name, err := a.config.name(c, kind, q.Name, limit)
		if err != nil {
			return nil, err
		}
		generated.text = cmp.Or(generated.text, name)
		s.name = generated.text
	}
	got, err := engine.Ask(c, s, a.startSession)
	if err != nil {
		return nil, err
	}
	ttl := s.ttl
	if left := got.expires.Sub(c.Wall(c.Now)); left >= time.Second { // AWS shortens some sessions
		ttl = min(ttl, left).Truncate(time.Second)
	}
	out := got.credentials
	out.TTL = int64(ttl / time.Second)
	return provision.Issued[credentials]{Response: &out, TTL: ttl, MaxTTL: ttl, Irrevocable: kindSession, Warnings: append(warnings,
		"AWS cannot revoke these credentials: they stay valid until "+got.expires.UTC().Format(time.RFC3339)+", even if the lease is revoked."),
	}.Lease(c, "STS", []byte("{}"))
}

type startedSession struct {
	credentials
	expires time.Time
}

func (a *api) startSession(ctx context.Context, s session) (out startedSession, _ error) {
	ctx, cancel := context.WithTimeout(ctx, provision.Timeout)
	defer cancel()
	policy, managed, err := a.sessionPolicies(ctx, &s.role)
	if err != nil {
		return out, err
	}
	seconds := sdk.Int32(int32(s.ttl / time.Second))
	var got *types.Credentials
	switch r := s.role; r.Type {
	case assumedRole:
		in := &sts.AssumeRoleInput{RoleArn: &s.roleARN, RoleSessionName: &s.name, DurationSeconds: seconds, Policy: optional(policy), PolicyArns: managed,
			ExternalId: optional(r.ExternalID), SerialNumber: optional(r.MFASerial), TokenCode: optional(s.mfaCode)}
		for _, key := range slices.Sorted(maps.Keys(r.SessionTags)) {
			in.Tags = append(in.Tags, types.Tag{Key: &key, Value: sdk.String(r.SessionTags[key])})
		}
		response, err := call(ctx, a, "sts:AssumeRole", a.sts.AssumeRole, in, nil)
		if err != nil {
			return out, err
		}
		got = response.Credentials
		if response.AssumedRoleUser != nil {
			out.ARN = sdk.ToString(response.AssumedRoleUser.Arn)
		}
	case federationToken:
		response, err := call(ctx, a, "sts:GetFederationToken", a.sts.GetFederationToken,
			&sts.GetFederationTokenInput{Name: &s.name, DurationSeconds: seconds, Policy: optional(policy), PolicyArns: managed}, nil)
		if err != nil {
			return out, err
		}
		got = response.Credentials
	default:
		response, err := call(ctx, a, "sts:GetSessionToken", a.sts.GetSessionToken,
			&sts.GetSessionTokenInput{DurationSeconds: seconds, SerialNumber: optional(r.MFASerial), TokenCode: optional(s.mfaCode)}, nil)
		if err != nil {
			return out, err
		}
		got = response.Credentials
	}
	if got == nil || got.AccessKeyId == nil || got.SecretAccessKey == nil || got.SessionToken == nil || got.Expiration == nil {
		return out, incomplete("STS")
	}
	token := engine.Secret(*got.SessionToken)
	out.AccessKey, out.SecretKey, out.SessionToken, out.SecurityToken = *got.AccessKeyId, engine.Secret(*got.SecretAccessKey), &token, &token
	out.expires = *got.Expiration
	return out, nil
}

// sessionPolicies returns the role's policies, with those of its groups. STS takes only one inline policy, so they are merged.
func (a *api) sessionPolicies(ctx context.Context, r *role) (inline string, managed []types.PolicyDescriptorType, _ error) {
	arns, documents := slices.Clone(r.PolicyARNs), []string{}
	for _, group := range r.Groups {
		attached, own, err := a.groupPolicies(ctx, group)
		if err != nil {
			return "", nil, err
		}
		arns, documents = append(arns, attached...), append(documents, own...)
	}
	for _, arn := range sliceops.SortedSet(arns) {
		managed = append(managed, types.PolicyDescriptorType{Arn: &arn})
	}
	switch {
	case len(r.Groups) > 0 && len(arns)+len(documents)+len(r.Policy) == 0:
		return "", nil, engine.Invalid("the groups in iam_groups have no policies, so nothing would limit the session: attach one, or remove the groups")
	case len(documents) == 0:
		return r.Policy, managed, nil
	case r.Policy != "":
		documents = append(documents, r.Policy)
	}
	inline, err := mergePolicies(documents)
	return inline, managed, err
}

func (a *api) groupPolicies(ctx context.Context, group string) (arns, documents []string, _ error) {
	err := eachPage(func(marker *string) (*string, error) {
		page, err := call(ctx, a, "iam:ListAttachedGroupPolicies", a.iam.ListAttachedGroupPolicies,
			&iam.ListAttachedGroupPoliciesInput{GroupName: &group, Marker: marker}, nil)
		if err != nil {
			return nil, err
		}
		for _, p := range page.AttachedPolicies {
			arns = append(arns, sdk.ToString(p.PolicyArn))
		}
		return page.Marker, nil
	})
	if err != nil {
		return nil, nil, err
	}
	err = eachPage(func(marker *string) (*string, error) {
		page, err := call(ctx, a, "iam:ListGroupPolicies", a.iam.ListGroupPolicies, &iam.ListGroupPoliciesInput{GroupName: &group, Marker: marker}, nil)
		if err != nil {
			return nil, err
		}
		for _, name := range page.PolicyNames {
			p, err := call(ctx, a, "iam:GetGroupPolicy", a.iam.GetGroupPolicy, &iam.GetGroupPolicyInput{GroupName: &group, PolicyName: &name}, nil)
			if err != nil {
				return nil, err
			}
			document, err := url.PathUnescape(sdk.ToString(p.PolicyDocument))
			if err != nil {
				return nil, incomplete("iam:GetGroupPolicy")
			}
			documents = append(documents, document)
		}
		return page.Marker, nil
	})
	return arns, documents, err
}

func mergePolicies(documents []string) (string, error) {
	var all []json.RawMessage
	for _, text := range documents {
		var document struct{ Statement json.RawMessage }
		if json.Unmarshal([]byte(text), &document) != nil || document.Statement == nil {
			return "", engine.Invalid("policy_document, or a policy of a group in iam_groups, has no Statement")
		}
		var list []json.RawMessage
		if json.Unmarshal(document.Statement, &list) != nil { // a single statement needs no list
			list = []json.RawMessage{document.Statement}
		}
		all = append(all, list...)
	}
	merged, err := engine.MarshalJSON(map[string]any{"Version": "2012-10-17", "Statement": all})
	if err != nil {
		return "", fmt.Errorf("merging policies: %w", err)
	}
	return string(merged), nil
}
