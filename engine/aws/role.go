package aws

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/arn"

	"github.com/conclave-secrets/conclave/engine"
)

// The values of credential_type.
const (
	assumedRole     = "assumed_role"
	federationToken = "federation_token"
	sessionToken    = "session_token"
	iamUser         = "iam_user"
)

type role struct {
	Type        string          `json:"credential_type" doc:"assumed_role, federation_token, session_token or iam_user"`
	RoleARNs    engine.Strings  `json:"role_arns" doc:"assumed_role: the IAM roles that may be assumed"`
	PolicyARNs  engine.Strings  `json:"policy_arns" doc:"managed policies of the user, or that limit the session"`
	Policy      string          `json:"policy_document" doc:"inline policy of the user, or that limits the session, in JSON"`
	Groups      engine.Strings  `json:"iam_groups" doc:"groups of the user, or whose policies limit the session"`
	DefaultTTL  engine.Duration `json:"default_sts_ttl" doc:"lifetime of STS credentials; 0: an hour"`
	MaxTTL      engine.Duration `json:"max_sts_ttl" doc:"longest lifetime that a client may request; 0: the mount's"`
	SessionTags engine.Map      `json:"session_tags" doc:"assumed_role: tags of the session"`
	ExternalID  string          `json:"external_id" doc:"assumed_role: the external ID that the IAM role's trust policy requires"`
	MFASerial   string          `json:"mfa_serial_number" doc:"assumed_role, session_token: the MFA device whose code clients send"`
	UserTags    engine.Map      `json:"iam_tags" doc:"iam_user: tags of the user"`
	UserPath    string          `json:"user_path" doc:"iam_user: path of the user; the default is /"`
	Boundary    string          `json:"permissions_boundary_arn" doc:"iam_user: the policy that is the user's permissions boundary"`

	_ struct{} `refuse:"arn" why:"use role_arns or policy_arns"`
	_ struct{} `refuse:"policy" why:"use policy_document"`
}

var roles = engine.Records[role]{What: "role", Path: "roles", Dir: "role", Check: checkRole,
	AfterDelete: "its credentials stay valid until their leases expire"}

const (
	minSTSTTL      = 15 * time.Minute
	maxPolicyBytes = 32 << 10
	maxListLength  = 100
)

func checkRole(c *engine.Call, _ string, r *role) error {
	if !slices.Contains([]string{assumedRole, federationToken, sessionToken, iamUser}, r.Type) {
		return engine.Invalid("credential_type must be assumed_role, federation_token, session_token or iam_user")
	}
	hasPolicy := len(r.PolicyARNs)+len(r.Policy)+len(r.Groups) > 0
	for _, f := range []struct {
		names       string
		set, allows bool
	}{
		{"role_arns, session_tags and external_id", len(r.RoleARNs)+len(r.SessionTags)+len(r.ExternalID) > 0, r.Type == assumedRole},
		{"iam_tags, user_path and permissions_boundary_arn", len(r.UserTags)+len(r.UserPath)+len(r.Boundary) > 0, r.Type == iamUser},
		{"default_sts_ttl and max_sts_ttl", r.DefaultTTL+r.MaxTTL > 0, r.Type != iamUser},
		{"policy_arns, policy_document and iam_groups", hasPolicy, r.Type != sessionToken},
	} {
		if f.set && !f.allows {
			return engine.Invalid("%s do not apply to the credential_type %s", f.names, r.Type)
		}
	}
	switch {
	case max(len(r.RoleARNs), len(r.PolicyARNs), len(r.Groups), len(r.SessionTags), len(r.UserTags)) > maxListLength:
		return engine.Invalid("a list has more than %d elements", maxListLength)
	case r.Type == assumedRole && len(r.RoleARNs) == 0:
		return engine.Invalid("role_arns is missing")
	case r.Type == federationToken && !hasPolicy:
		return engine.Invalid("a federation token has only the permissions of its policies: set policy_arns, policy_document or iam_groups")
	case slices.ContainsFunc(slices.Concat(r.RoleARNs, r.PolicyARNs, strings.Fields(r.Boundary)), func(s string) bool { return !arn.IsARN(s) }):
		return engine.Invalid("role_arns, policy_arns and permissions_boundary_arn take ARNs, such as arn:aws:iam::123456789012:role/deploy")
	case r.UserPath != "" && (len(r.UserPath) > 512 || r.UserPath[0] != '/' || !strings.HasSuffix(r.UserPath, "/")):
		return engine.Invalid("user_path must begin and end with a slash, and have at most 512 characters")
	case r.MaxTTL != 0 && r.DefaultTTL > r.MaxTTL:
		return engine.Invalid("default_sts_ttl must not be above max_sts_ttl")
	case r.Type == sessionToken:
		c.Warn("A session token has all the permissions of the mount's own access key.")
	}
	return r.compactPolicy()
}

// compactPolicy removes white space, which counts towards AWS's size limits.
func (r *role) compactPolicy() error {
	if r.Policy == "" {
		return nil
	}
	var compact bytes.Buffer
	if json.Compact(&compact, []byte(strings.TrimPrefix(r.Policy, "\ufeff"))) != nil || compact.Bytes()[0] != '{' || compact.Len() > maxPolicyBytes {
		return engine.Invalid("policy_document must be a JSON object of at most %d bytes", maxPolicyBytes)
	}
	r.Policy = compact.String()
	return nil
}
