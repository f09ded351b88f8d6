package aws

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/provision"
)

type credsRequest struct {
	Name    string          `path:"name" doc:"name of the role"`
	RoleARN engine.Text     `json:"role_arn" doc:"the IAM role to assume, if the role allows several"`
	Session engine.Text     `json:"role_session_name" doc:"name of the assumed role's session; by default from username_template"`
	TTL     engine.Duration `json:"ttl" doc:"lifetime of STS credentials, at least 15m"`
	MFACode engine.Text     `json:"mfa_code" secret:"true" doc:"code of the role's MFA device"`
}

type credentials struct {
	AccessKey string        `json:"access_key"`
	SecretKey engine.Secret `json:"secret_key" secret:"true"`
	// The tokens are null for an IAM user, as clients expect.
	SessionToken  *engine.Secret `json:"session_token" secret:"true" doc:"null for an IAM user"`
	SecurityToken *engine.Secret `json:"security_token" secret:"true" doc:"former name of session_token"`
	ARN           string         `json:"arn,omitempty"`
	TTL           int64          `json:"ttl,omitempty" doc:"seconds until STS credentials expire"`
	Revocable     bool           `json:"revocable" doc:"whether revoking the lease invalidates the credentials"`
}

func issue(c *engine.Call, q *credsRequest) (*credentials, error) {
	return provision.Run(c, func() (*provision.Plan[credentials], *credentials, error) {
		_, r, err := roles.Need(c, q.Name, "there is no role of that name")
		if err != nil {
			return nil, nil, err
		}
		a, err := openAPI(c)
		if err != nil {
			return nil, nil, err
		}
		if r.Type == iamUser {
			plan, err := planUser(c, a, q.Name, r)
			return plan, nil, err
		}
		session, err := issueSession(c, a, q, r)
		return nil, session, err
	})
}
