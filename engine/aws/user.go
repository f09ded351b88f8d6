package aws

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/iam"
	"github.com/aws/aws-sdk-go-v2/service/iam/types"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/provision"
	"github.com/conclave-secrets/conclave/internal/provider/awsapi"
)

// createdUser is stored with a lease. It is empty for STS credentials.
type createdUser struct {
	Name    string    `json:"iam_user"`
	Role    string    `json:"role"`
	Account string    `json:"account"`
	Created time.Time `json:"created"` // by the wall clock
}

const (
	// propagation is how long IAM may deny that a new user exists.
	propagation = 30 * time.Second
	// keyWait is how long a request waits for AWS to accept a new key.
	keyWait = 10 * time.Second
)

type accountQuestion struct{ of config }

func planUser(c *engine.Call, a *api, roleName string, r *role) (*provision.Plan[credentials], error) {
	var lease leaseConfig
	if _, err := engine.GetJSON(c, leasePath, &lease); err != nil {
		return nil, err
	}
	account, err := engine.Ask(c, accountQuestion{*a.config}, func(ctx context.Context, _ accountQuestion) (string, error) {
		return a.accountID(ctx)
	})
	if err != nil {
		return nil, err
	}
	name, err := a.config.name(c, nameOfUser, roleName, maxUserName)
	if err != nil {
		return nil, err
	}
	undo, err := json.Marshal(createdUser{name, roleName, account, c.Wall(c.Now)})
	if err != nil {
		return nil, fmt.Errorf("encoding a user's revocation data: %w", err)
	}
	issued := provision.Issued[credentials]{TTL: cmp.Or(time.Duration(lease.TTL), c.Mount.DefaultTTL), MaxTTL: time.Duration(lease.MaxTTL), Renewable: true}
	return &provision.Plan[credentials]{System: system, Undo: undo, Create: func(ctx context.Context) (_ provision.Issued[credentials], err error) {
		if issued.Response, err = a.createUser(ctx, name, r); err == nil && !a.awaitKey(ctx, issued.Response) {
			issued.Warnings = []string{"AWS does not accept the new access key yet. That can take a minute: repeat requests that it denies."}
		}
		return issued, err
	}}, nil
}

// createUser creates the key last, so that it never exists without the policies that limit it.
func (a *api) createUser(ctx context.Context, name string, r *role) (*credentials, error) {
	in := &iam.CreateUserInput{UserName: &name, Path: optional(r.UserPath), PermissionsBoundary: optional(r.Boundary)}
	for _, key := range slices.Sorted(maps.Keys(r.UserTags)) {
		in.Tags = append(in.Tags, types.Tag{Key: &key, Value: sdk.String(r.UserTags[key])})
	}
	if _, err := call(ctx, a, "iam:CreateUser", a.iam.CreateUser, in, nil); err != nil {
		return nil, err
	}
	for _, arn := range r.PolicyARNs {
		if _, err := call(ctx, a, "iam:AttachUserPolicy", a.iam.AttachUserPolicy, &iam.AttachUserPolicyInput{UserName: &name, PolicyArn: &arn}, missing); err != nil {
			return nil, err
		}
	}
	if r.Policy != "" {
		in := &iam.PutUserPolicyInput{UserName: &name, PolicyName: sdk.String("conclave"), PolicyDocument: &r.Policy}
		if _, err := call(ctx, a, "iam:PutUserPolicy", a.iam.PutUserPolicy, in, missing); err != nil {
			return nil, err
		}
	}
	for _, group := range r.Groups {
		if _, err := call(ctx, a, "iam:AddUserToGroup", a.iam.AddUserToGroup, &iam.AddUserToGroupInput{UserName: &name, GroupName: &group}, missing); err != nil {
			return nil, err
		}
	}
	made, err := call(ctx, a, "iam:CreateAccessKey", a.iam.CreateAccessKey, &iam.CreateAccessKeyInput{UserName: &name}, missing)
	if err != nil {
		return nil, err
	}
	if made.AccessKey == nil || made.AccessKey.AccessKeyId == nil || made.AccessKey.SecretAccessKey == nil {
		return nil, incomplete("iam:CreateAccessKey")
	}
	return &credentials{AccessKey: *made.AccessKey.AccessKeyId, SecretKey: engine.Secret(*made.AccessKey.SecretAccessKey), Revocable: true}, nil
}

// awaitKey reports whether AWS has accepted a new key in time. It leaves the request time to commit.
func (a *api) awaitKey(ctx context.Context, key *credentials) bool {
	wait := keyWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)*2/3)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	client := sts.NewFromConfig(awsapi.ConfigAs(a.Client, key.AccessKey, key.SecretKey))
	return provision.Retry(ctx, 20, func(error) bool { return true }, func() error {
		_, err := client.GetCallerIdentity(ctx, nil)
		return err
	}) == nil
}

func readCreatedUser(undo []byte) (u createdUser, _ error) {
	if json.Unmarshal(undo, &u) != nil {
		return u, errors.New("reading a user's revocation data: it is damaged")
	}
	return u, nil
}

func nothing(context.Context) error { return nil }

// Undo implements engine.Effects.
func (backend) Undo(c *engine.Call, undo []byte) (func(context.Context) error, error) {
	u, err := readCreatedUser(undo)
	if err != nil || u.Name == "" {
		return nothing, err
	}
	a, err := openAPI(c)
	if err != nil {
		return nil, err
	}
	young := c.Wall(c.Now).Sub(u.Created).Abs() < propagation
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, provision.Timeout)
		defer cancel()
		account, err := a.accountID(ctx)
		if err != nil {
			return err
		}
		if account != u.Account { // the user would seem to be gone
			return &engine.OutsideError{System: system, Refused: true, Why: fmt.Sprintf(
				"the user %s is in the account %s, but the mount now uses another: configure that account again, or delete the user and force the revocation",
				u.Name, u.Account)}
		}
		if err = a.deleteUser(ctx, &u.Name); missing(err) && !young {
			return nil
		}
		return err
	}, nil
}

// Renew implements engine.Effects. An IAM user has no expiry of its own.
func (backend) Renew(c *engine.Call, undo []byte, _ time.Time) (func(context.Context) error, error) {
	u, err := readCreatedUser(undo)
	if err == nil {
		_, _, err = roles.Need(c, u.Role, "the role is deleted, so its credentials cannot be renewed")
	}
	return nothing, err
}

// deleteUser removes the keys first, so that they are dead even if a later step is denied. It also removes what others have attached, which
// would block the deletion. Only the absence of the user itself is reported as missing.
func (a *api) deleteUser(ctx context.Context, user *string) error {
	for _, part := range []struct {
		list   func(marker *string) (names []*string, next *string, err error)
		remove func(name *string) error
	}{
		{func(marker *string) (ids []*string, _ *string, _ error) {
			page, err := call(ctx, a, "iam:ListAccessKeys", a.iam.ListAccessKeys, &iam.ListAccessKeysInput{UserName: user, Marker: marker}, nil)
			if err != nil {
				return nil, nil, err
			}
			for _, k := range page.AccessKeyMetadata {
				ids = append(ids, k.AccessKeyId)
			}
			return ids, page.Marker, nil
		}, func(id *string) error {
			_, err := call(ctx, a, "iam:DeleteAccessKey", a.iam.DeleteAccessKey, &iam.DeleteAccessKeyInput{UserName: user, AccessKeyId: id}, nil)
			return err
		}},
		{func(marker *string) (groups []*string, _ *string, _ error) {
			page, err := call(ctx, a, "iam:ListGroupsForUser", a.iam.ListGroupsForUser, &iam.ListGroupsForUserInput{UserName: user, Marker: marker}, nil)
			if err != nil {
				return nil, nil, err
			}
			for _, g := range page.Groups {
				groups = append(groups, g.GroupName)
			}
			return groups, page.Marker, nil
		}, func(group *string) error {
			_, err := call(ctx, a, "iam:RemoveUserFromGroup", a.iam.RemoveUserFromGroup, &iam.RemoveUserFromGroupInput{UserName: user, GroupName: group}, nil)
			return err
		}},
		{func(marker *string) (arns []*string, _ *string, _ error) {
			page, err := call(ctx, a, "iam:ListAttachedUserPolicies", a.iam.ListAttachedUserPolicies,
				&iam.ListAttachedUserPoliciesInput{UserName: user, Marker: marker}, nil)
			if err != nil {
				return nil, nil, err
			}
			for _, p := range page.AttachedPolicies {
				arns = append(arns, p.PolicyArn)
			}
			return arns, page.Marker, nil
		}, func(arn *string) error {
			_, err := call(ctx, a, "iam:DetachUserPolicy", a.iam.DetachUserPolicy, &iam.DetachUserPolicyInput{UserName: user, PolicyArn: arn}, nil)
			return err
		}},
		{func(marker *string) ([]*string, *string, error) {
			page, err := call(ctx, a, "iam:ListUserPolicies", a.iam.ListUserPolicies, &iam.ListUserPoliciesInput{UserName: user, Marker: marker}, nil)
			if err != nil {
				return nil, nil, err
			}
			return sdk.StringSlice(page.PolicyNames), page.Marker, nil
		}, func(name *string) error {
			_, err := call(ctx, a, "iam:DeleteUserPolicy", a.iam.DeleteUserPolicy, &iam.DeleteUserPolicyInput{UserName: user, PolicyName: name}, nil)
			return err
		}},
	} {
		var all []*string // listed completely first, because a removal may invalidate the marker
		err := eachPage(func(marker *string) (*string, error) {
			names, next, err := part.list(marker)
			all = append(all, names...)
			return next, err
		})
		if err != nil {
			return err
		}
		for _, name := range all {
			if err := part.remove(name); err != nil && !missing(err) {
				return err
			}
		}
	}
	_, err := call(ctx, a, "iam:DeleteUser", a.iam.DeleteUser, &iam.DeleteUserInput{UserName: user}, nil)
	return err
}
