package aws

import (
	"cmp"
	"context"
	"strings"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/iam"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/staticrole"
	"github.com/conclave-secrets/conclave/internal/connection/keys"
	"github.com/conclave-secrets/conclave/rotation"
)

// A staticRole rotates an access key of an existing IAM user.
type staticRole struct {
	Username string `json:"username"`
	ID       string `json:"id"`
	ARN      string `json:"arn"`
	rotation.Rule
	Delay *engine.Duration `json:"propagation_delay,omitempty"` // nil: the default
}

const staticCreds = "static-creds"

// A staticTarget is a keyTarget whose keys are used at any service of AWS.
type staticTarget struct {
	*keyTarget
	delay *engine.Duration
}

// PropagationDelay implements rotation.Propagating.
func (t staticTarget) PropagationDelay() time.Duration { return keys.Delay(t.Provider, t.delay) }

// Activity implements rotation.Observable.
func (t staticTarget) Activity(_ *engine.Call, k keys.Key) (rotation.Query, error) {
	return t.Query(k), nil
}

var statics = staticrole.Roles[staticRole, keys.Key]{
	Records: engine.Records[staticRole]{What: "static role", Path: "static-roles", Dir: "static-role"},
	Creds:   staticCreds, Config: "config/root", Field: secretKeyField,
	Secret: func(k keys.Key) engine.Secret { return k[secretKeyField] },
	Rule:   func(r *staticRole) rotation.Rule { return r.Rule },
	Target: func(c *engine.Call, _ string, r *staticRole, _ *staticrole.State[keys.Key]) (rotation.Target[keys.Key], error) {
		to, err := newKeyTarget(c, r.ARN, "")
		return staticTarget{to, r.Delay}, err
	},
	Holders: staticHolders.Of,
}

func staticRoutes() []engine.Route {
	return append(statics.Records.Routes(
		engine.OnRead(statics.Records, "Read a static role", showStatic),
		engine.OnWrite(statics.Records, "Create a static role for an existing IAM user, or update it", writeStatic),
		engine.OnDelete(statics.Records, "Remove a static role, and delete the access keys that it has created", deleteStatic)),
		append(statics.Routes(),
			engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "static-creds/{name}", Summary: "Read the access key of a static role"}, readKey))...)
}

type staticResponse struct {
	Name string `json:"name"`
	staticRole
}

func showStatic(_ *engine.Call, name string, r *staticRole) (*staticResponse, error) {
	return &staticResponse{name, *r}, nil
}

type staticRequest struct {
	Name     string           `path:"name" doc:"name of the static role"`
	Username *engine.Text     `json:"username" doc:"existing IAM user whose access key is rotated"`
	Delay    *engine.Duration `json:"propagation_delay" doc:"how long after STS accepts a new key it replaces the old one; default: 30 seconds"`
	rotation.Changes

	_ struct{} `accept:"assume_role_session_name"`
	_ struct{} `refuse:"assume_role_arn" why:"use a mount for each account, with role_arn in config/root"`
}

func writeStatic(c *engine.Call, q *staticRequest, name string, r *staticRole) (*staticRole, error) {
	if c.Continued {
		warnOfForeignKey(c)
		return nil, statics.Continue(c, name)
	}
	isNew := r == nil
	if isNew {
		r = &staticRole{}
		engine.Set((*engine.Text)(&r.Username), q.Username)
	}
	q.Apply(&r.Rule, true)
	r.Delay = cmp.Or(q.Delay, r.Delay)
	if err := r.Check(c.Now()); err != nil {
		return nil, err
	}
	if err := keys.CheckDelay(r.Delay); err != nil {
		return nil, err
	}
	switch {
	case r.Username == "" || len(r.Username) > maxUserName:
		return nil, engine.Invalid("username must name an IAM user")
	case q.Username != nil && string(*q.Username) != r.Username:
		return nil, engine.Invalid("the username of a static role cannot be changed: delete the role and create it again")
	case r.Period != 0 && time.Duration(r.Period) < time.Minute:
		return nil, engine.Invalid("rotation_period must be at least a minute")
	case !isNew:
		return r, statics.Update(c, name, r)
	}
	a, err := openAPI(c)
	if err != nil {
		return nil, err
	}
	user, err := engine.Ask(c, userQuestion{*a.config, r.Username}, a.inspectUser)
	if err != nil {
		return nil, err
	}
	r.ID, r.ARN, *engine.Memory[existingUser](c) = user.id, user.arn, user
	if _, err := newKeyTarget(c, r.ARN, ""); err != nil {
		return nil, err
	}
	return r, statics.Create(c, name, r, &staticrole.State[keys.Key]{}, r.ID)
}

func warnOfForeignKey(c *engine.Call) {
	if id := engine.Memory[existingUser](c).key; id != "" {
		c.Warn("The user also has the access key %s, which Conclave never deletes. Delete it before the next rotation: a user can have only two.", id)
	}
}

type userQuestion struct {
	account config
	name    string
}

type existingUser struct{ id, arn, key string }

// inspectUser checks that a user's keys can be managed.
func (a *api) inspectUser(ctx context.Context, q userQuestion) (u existingUser, _ error) {
	found, err := call(ctx, a, "iam:GetUser", a.iam.GetUser, &iam.GetUserInput{UserName: &q.name}, nil)
	switch {
	case missing(err):
		return u, engine.Invalid("the IAM user in username does not exist: create it first")
	case err != nil:
		return u, err
	case found.User == nil:
		return u, incomplete("iam:GetUser")
	}
	u.id, u.arn = sdk.ToString(found.User.UserId), sdk.ToString(found.User.Arn)
	caller, err := call(ctx, a, "sts:GetCallerIdentity", a.sts.GetCallerIdentity, &sts.GetCallerIdentityInput{}, nil)
	if err != nil {
		return u, err
	}
	var ids []string
	own := sdk.ToString(caller.Arn) == u.arn
	err = eachPage(func(marker *string) (*string, error) {
		page, err := call(ctx, a, "iam:ListAccessKeys", a.iam.ListAccessKeys, &iam.ListAccessKeysInput{UserName: &q.name, Marker: marker}, nil)
		if err != nil {
			return nil, err
		}
		for _, k := range page.AccessKeyMetadata {
			u.key = sdk.ToString(k.AccessKeyId)
			ids, own = append(ids, u.key), own || u.key == a.AccessKeyID
		}
		return page.Marker, nil
	})
	switch {
	case own:
		return u, engine.Invalid("this is the engine's own user, whose key must not be readable: use config/rotate-root for it")
	case len(ids) > 1:
		return u, engine.Invalid("the user is at the limit of two access keys (%s): delete one first", strings.Join(ids, ", "))
	}
	return u, err
}

type deleteStaticRequest struct {
	Name  string      `path:"name" doc:"name of the static role"`
	Force engine.Bool `json:"force" doc:"do not contact AWS, and leave the keys valid"`
}

func deleteStatic(c *engine.Call, q *deleteStaticRequest, name string, r *staticRole) error {
	if r == nil {
		return nil
	}
	s, err := statics.State(c, name)
	if err != nil {
		return err
	}
	if !q.Force {
		if s.Intent != nil {
			return engine.Invalid("a key is being created: try again in a minute, or with force=true")
		}
		to, err := newKeyTarget(c, r.ARN, "")
		if err != nil {
			return err
		}
		for _, key := range []*keys.Key{s.Next, s.Previous, s.Current} {
			if key == nil {
				continue
			}
			if err := to.CheckUnused(c, *key); err != nil {
				return err
			}
			c.Before(func(ctx context.Context) error { return to.Delete(ctx, keys.ID(*key)) })
		}
		s.WarnOfUse(c)
		if key := s.Deactivated(); key != nil {
			c.Before(func(ctx context.Context) error { return to.Delete(ctx, keys.ID(*key)) })
		}
	}
	return statics.Delete(c, name, r.ID)
}

type staticKey struct {
	AccessKey  string        `json:"access_key"`
	SecretKey  engine.Secret `json:"secret_key" secret:"true"`
	Expiration time.Time     `json:"expiration" doc:"when the next rotation begins; the key stays valid for the grace period after that"`
	TTL        int64         `json:"ttl" doc:"seconds until then"`
}

func readKey(c *engine.Call, q *staticrole.Name) (*staticKey, error) {
	_, s, err := statics.Read(c, q.Name)
	if err != nil {
		return nil, err
	}
	key := *s.Current
	return &staticKey{string(key[accessKeyField]), key[secretKeyField], s.Begins(), staticrole.SecondsUntil(c, s.Begins())}, nil
}
