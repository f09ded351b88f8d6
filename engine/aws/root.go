package aws

import (
	"context"
	"strings"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection/keys"
	"github.com/conclave-secrets/conclave/internal/provider/awsapi"
	"github.com/conclave-secrets/conclave/rotation"
)

// rootRotation is the record of the rotation of the mount's own key. Its promotion writes the new key into config/root.
type rootRotation struct {
	rotation.Rotation[keys.Key]
	User string `json:"user"` // its ARN
}

var (
	rootPath = engine.Path{"config", "rotation"}
	rootWake = engine.Wake{System: "rotation", For: "root/config/root"}
	// rootRule has no grace period, and never starts a rotation by itself.
	rootRule = rotation.Rule{Period: engine.Duration(engine.MaxDuration)}
)

// loadRoot returns nil if the key was never rotated.
func loadRoot(c *engine.Call) (*rootRotation, error) {
	s := &rootRotation{}
	if found, err := engine.GetJSON(c, rootPath, s); err != nil || !found {
		return nil, err
	}
	return s, nil
}

type rootResponse struct {
	AccessKey string `json:"access_key" doc:"ID of the key that the engine uses now"`
}

type rootRequest struct {
	Now engine.Bool `json:"now" doc:"the key has leaked: delete it even if another secret or configuration stores it"`
}

// rotateRoot finishes an interrupted rotation, or starts one.
func rotateRoot(c *engine.Call, q *rootRequest) (*rootResponse, error) {
	f, _, err := loadConfig(c)
	if err != nil {
		return nil, err
	}
	if f.SecretKey == "" {
		return nil, engine.Invalid("config/root has no access key of its own that could be replaced")
	}
	s, err := loadRoot(c)
	switch {
	case err != nil:
	case c.Continued && s == nil:
		err = engine.Invalid("config/root was given another key during the rotation")
	case !c.Continued && (s == nil || s.Step() == rotation.Idle):
		s, err = beginRoot(c, f)
	}
	if err != nil {
		return nil, err
	}
	s.Urgent = s.Urgent || bool(q.Now) && !c.Continued
	return &rootResponse{f.AccessKey}, s.advance(c)
}

type ownerQuestion struct{ of config }

func beginRoot(c *engine.Call, f *config) (*rootRotation, error) {
	a, err := f.open(c)
	if err != nil {
		return nil, err
	}
	owner, err := engine.Ask(c, ownerQuestion{*f}, func(ctx context.Context, _ ownerQuestion) (string, error) {
		own := sts.NewFromConfig(awsapi.ConfigAs(a.Client, f.AccessKey, f.SecretKey))
		caller, err := call(ctx, a, "sts:GetCallerIdentity", own.GetCallerIdentity, &sts.GetCallerIdentityInput{}, nil)
		if err != nil {
			return "", err
		}
		return sdk.ToString(caller.Arn), nil
	})
	if err != nil {
		return nil, err
	}
	if !strings.Contains(owner, ":user/") {
		return nil, engine.Invalid("the access key does not belong to an IAM user, so it cannot be rotated")
	}
	s := &rootRotation{User: owner}
	s.Current = &keys.Key{accessKeyField: engine.Secret(f.AccessKey), secretKeyField: f.SecretKey}
	return s, s.Begin(c.Now(), false)
}

// A rootTarget needs no propagation delay. Only the engine uses its key, so the key is tested wherever the engine sends it.
type rootTarget struct{ *keyTarget }

// atIAMToo is a provider that also tests keys at IAM.
type atIAMToo struct{ provider }

func (p atIAMToo) Accepts(ctx context.Context, k keys.Key) (bool, error) {
	if valid, err := p.provider.Accepts(ctx, k); err != nil || !valid {
		return false, err
	}
	return p.AcceptsAtIAM(ctx, k)
}

func (t rootTarget) Verify(c *engine.Call, next keys.Key) (rotation.Act, error) {
	if t.config.RoleARN != "" { // the key only assumes the role, at STS
		return t.Steps.Verify(c, next)
	}
	return keys.Steps{Provider: atIAMToo{t.Provider.(provider)}}.Verify(c, next)
}

func (t rootTarget) Promoted(c *engine.Call, next keys.Key) error {
	f := *t.config
	f.AccessKey, f.SecretKey = string(next[accessKeyField]), next[secretKeyField]
	return engine.PutJSON(c, configPath, f)
}

func (s *rootRotation) target(c *engine.Call) (rotation.Target[keys.Key], error) {
	configured := ""
	if s.Previous != nil {
		configured = string((*s.Previous)[accessKeyField])
	}
	to, err := newKeyTarget(c, s.User, configured)
	if err != nil {
		return nil, err
	}
	to.Holders = rootHolders
	return rootTarget{to}, nil
}

func (s *rootRotation) advance(c *engine.Call) error {
	to, err := s.target(c)
	if err != nil {
		return err
	}
	number := s.Number
	if err := s.Advance(c, rootWake, rootRule, to, nil); err != nil {
		return err
	}
	if s.Number != number { // the same request deletes the old key
		c.Again()
	}
	return engine.PutJSON(c, rootPath, s)
}

func wakeRoot(c *engine.Call) error {
	s, err := loadRoot(c)
	if err != nil || s == nil {
		return err
	}
	return s.advance(c)
}

// eachRotation includes the mount's own key once that was rotated, because nobody else knows it then.
func eachRotation(c *engine.Call, visit func(path string, surplus, manual bool)) error {
	s, err := loadRoot(c)
	if err != nil {
		return err
	}
	if s != nil {
		paths, hidden, err := rootHolders.Of(c, s.Previous)
		if err != nil {
			return err
		}
		visit("config/root", s.Surplus(), len(paths)+hidden > 0)
	}
	return statics.EachRotation(c, visit)
}

func retire(c *engine.Call, reason string) error {
	if reason != rootWake.For {
		return statics.Retire(c, reason)
	}
	s, err := loadRoot(c)
	if err != nil || s == nil {
		return err
	}
	if err := s.Retire(c, rootWake, func() (rotation.Target[keys.Key], error) { return s.target(c) }); err != nil {
		return err
	}
	return engine.PutJSON(c, rootPath, s)
}

func rootFailed(c *engine.Call, why string) error {
	s, err := loadRoot(c)
	if err != nil || s == nil {
		return err
	}
	if changed, err := s.WakeFailed(c, rootWake, why); err != nil || !changed {
		return err
	}
	return engine.PutJSON(c, rootPath, s)
}

func readRootRotation(c *engine.Call, _ *struct{}) (*rotation.Status, error) {
	s, err := loadRoot(c)
	if err != nil {
		return nil, err
	}
	if s == nil {
		return nil, &engine.NotFoundError{What: "rotation"}
	}
	if s.Due.After(c.Now()) { // none is scheduled
		s.Due = time.Time{}
	}
	status, err := s.Status(c, nil)
	if err == nil {
		status.Holders, status.HiddenHolders, err = rootHolders.Of(c, s.Previous)
	}
	return status, err
}

// abandonRootRotation forgets the rotation, because an administrator has replaced the key.
func abandonRootRotation(c *engine.Call) error {
	s, err := loadRoot(c)
	if err != nil || s == nil {
		return err
	}
	if s.Step() != rotation.Idle {
		c.Warn("The rotation of the former key was not finished. Check the access keys of %s, and delete those that you do not use.", s.User)
	}
	return c.DeleteRecord(rootPath)
}
