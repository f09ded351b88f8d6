// Package iamkeys manages the access keys of IAM users, for the aws driver and the aws engine.
package iamkeys

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/iam"
	"github.com/aws/aws-sdk-go-v2/service/iam/types"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/keys"
	"github.com/conclave-secrets/conclave/internal/provider/awsapi"
	"github.com/conclave-secrets/conclave/rotation"
)

// A Provider manages the access keys of an IAM user.
type Provider struct {
	Client *connection.Client
	// User is the user's name or ARN. Adopt does not need it.
	User string
	// IDField and SecretField name the two values of a Key.
	IDField, SecretField string
	// Current is the ID of the key in use, for messages. It may be empty.
	Current string
}

// maxAccessKeys is IAM's limit for one user.
const maxAccessKeys = 2

// Traits describes access keys. STS accepts a new one before other services do; users report 5 to 15 seconds for S3 and EC2.
func (Provider) Traits() keys.Traits { return keys.Traits{Propagation: 30 * time.Second} }

func (p Provider) iam() *iam.Client { return iam.NewFromConfig(awsapi.Config(p.Client)) }

func (p Provider) userName() *string { return aws.String(path.Base(p.User)) }

func refusedByAWS(why string) error {
	return &engine.OutsideError{System: "AWS", Why: why, Refused: true}
}

// owner returns the ARN that a key authenticates, or "" if AWS rejects it.
func (p Provider) owner(ctx context.Context, k keys.Key) (string, error) {
	who, err := sts.NewFromConfig(awsapi.ConfigAs(p.Client, string(k[p.IDField]), k[p.SecretField])).GetCallerIdentity(ctx, nil)
	if err == nil && who.Arn == nil { // "" would mean that AWS rejects the key
		err = connection.ErrIncomplete
	}
	if unknownKey(err) {
		return "", nil
	} else if err != nil {
		return "", awsapi.Explain(ctx, "sts:GetCallerIdentity", err)
	}
	return aws.ToString(who.Arn), nil
}

// Accepts implements keys.Provider.
func (p Provider) Accepts(ctx context.Context, k keys.Key) (bool, error) {
	arn, err := p.owner(ctx, k)
	return arn != "" && (arn == p.User || path.Base(arn) == p.User), err
}

// AcceptsAtIAM is Accepts for IAM itself. The key must be allowed to list the user's keys.
func (p Provider) AcceptsAtIAM(ctx context.Context, k keys.Key) (bool, error) {
	_, err := iam.NewFromConfig(awsapi.ConfigAs(p.Client, string(k[p.IDField]), k[p.SecretField])).
		ListAccessKeys(ctx, &iam.ListAccessKeysInput{UserName: p.userName()})
	if unknownKey(err) {
		return false, nil
	}
	return err == nil, awsapi.Explain(ctx, "iam:ListAccessKeys", err)
}

func unknownKey(err error) bool {
	_, code := awsapi.Status(err)
	return code == "InvalidClientTokenId" || code == "SignatureDoesNotMatch"
}

// Adopt implements keys.Provider.
func (p Provider) Adopt(ctx context.Context, values keys.Key) (_ keys.Key, _ string, err error) {
	id := string(values[p.IDField])
	switch p.User, err = p.owner(ctx, values); {
	case err != nil:
		return nil, "", err
	case p.User == "":
		return nil, "", keys.Invalid("AWS")
	case !strings.Contains(p.User, ":user/"):
		return nil, "", refusedByAWS("the key does not belong to an IAM user")
	}
	listed, _, err := p.list(ctx)
	if err == nil && !slices.ContainsFunc(listed, func(k types.AccessKeyMetadata) bool { return aws.ToString(k.AccessKeyId) == id }) {
		err = refusedByAWS("the key belongs to another AWS account than the connection")
	}
	return keys.WithID(values, id), p.User, err
}

// list returns the user's keys, and AWS's time before it listed them.
func (p Provider) list(ctx context.Context) (all []types.AccessKeyMetadata, at time.Time, err error) {
	for input := (&iam.ListAccessKeysInput{UserName: p.userName()}); ; {
		page, err := p.iam().ListAccessKeys(ctx, input)
		if err != nil {
			return nil, at, awsapi.Explain(ctx, "iam:ListAccessKeys", err)
		}
		if at.IsZero() {
			at, _ = awsmiddleware.GetServerTime(page.ResultMetadata)
		}
		all, input.Marker = append(all, page.AccessKeyMetadata...), page.Marker
		if !page.IsTruncated {
			return all, at, nil
		}
	}
}

// KeyIDs implements keys.Lister.
func (p Provider) KeyIDs(ctx context.Context) (ids []string, err error) {
	listed, _, err := p.list(ctx)
	for _, k := range listed {
		ids = append(ids, aws.ToString(k.AccessKeyId))
	}
	return ids, err
}

// Prepare implements rotation.Issuer.
func (p Provider) Prepare(ctx context.Context) (i rotation.Intent, err error) {
	listed, at, err := p.list(ctx)
	for _, k := range listed {
		i.Existing = append(i.Existing, aws.ToString(k.AccessKeyId))
	}
	switch i.Listed = at.UTC(); {
	case err != nil:
	case len(listed) >= maxAccessKeys:
		others := slices.DeleteFunc(slices.Clone(i.Existing), func(id string) bool { return id == p.Current })
		err = refusedByAWS("the user " + *p.userName() + " is at the limit of two access keys: delete the one that Conclave does not manage (" +
			strings.Join(others, " or ") + ")")
	case at.IsZero():
		err = refusedByAWS("its response has no Date header, without which a lost key could not be found: check the proxy")
	}
	return i, err
}

// Create implements rotation.Issuer.
func (p Provider) Create(ctx context.Context, _ rotation.Intent) (keys.Key, error) {
	made, err := p.iam().CreateAccessKey(ctx, &iam.CreateAccessKeyInput{UserName: p.userName()})
	if err == nil && made.AccessKey == nil {
		err = connection.ErrIncomplete
	}
	if err != nil {
		return nil, keys.NotCreated(awsapi.Explain(ctx, "iam:CreateAccessKey", err))
	}
	id := aws.ToString(made.AccessKey.AccessKeyId)
	return keys.WithID(keys.Key{p.IDField: engine.Secret(id), p.SecretField: engine.Secret(aws.ToString(made.AccessKey.SecretAccessKey))}, id), nil
}

// Discard implements rotation.Issuer. Access keys have no labels. So a key is the intent's if it appeared while the intent was open, and
// has never been used: nobody has its secret.
func (p Provider) Discard(ctx context.Context, i rotation.Intent) error {
	listed, _, err := p.list(ctx)
	if err != nil {
		return err
	}
	for _, k := range listed {
		after := aws.ToTime(k.CreateDate).Sub(i.Listed)
		if slices.Contains(i.Existing, aws.ToString(k.AccessKeyId)) || after < -2*time.Second || after > rotation.Resume {
			continue
		}
		use, err := p.iam().GetAccessKeyLastUsed(ctx, &iam.GetAccessKeyLastUsedInput{AccessKeyId: k.AccessKeyId})
		if err != nil {
			return awsapi.Explain(ctx, "iam:GetAccessKeyLastUsed", err)
		}
		if use.AccessKeyLastUsed == nil || use.AccessKeyLastUsed.LastUsedDate == nil {
			return p.Delete(ctx, aws.ToString(k.AccessKeyId))
		}
	}
	return nil
}

// Delete implements keys.Provider.
func (p Provider) Delete(ctx context.Context, id string) error {
	_, err := p.iam().DeleteAccessKey(ctx, &iam.DeleteAccessKeyInput{UserName: p.userName(), AccessKeyId: &id})
	if errors.As(err, new(*types.NoSuchEntityException)) {
		return nil
	}
	return awsapi.Explain(ctx, "iam:DeleteAccessKey", err)
}

// reportDelay is the interval in which IAM records only the first use of a key.
const reportDelay = 15 * time.Minute

// Activity implements keys.Reporter. IAM does not know the caller, so the client is the service that was called.
func (p Provider) Activity(ctx context.Context, id string) (rotation.Activity, error) {
	a := rotation.Activity{Records: true, Delay: reportDelay}
	use, err := p.iam().GetAccessKeyLastUsed(ctx, &iam.GetAccessKeyLastUsedInput{AccessKeyId: &id})
	if _, code := awsapi.Status(err); code == "AccessDenied" {
		return a, rotation.CannotTell("AWS", "the connection may not read when a key was used: allow it iam:GetAccessKeyLastUsed")
	}
	if err == nil && use.AccessKeyLastUsed == nil {
		err = connection.ErrIncomplete
	}
	if err != nil {
		return a, awsapi.Explain(ctx, "iam:GetAccessKeyLastUsed", err)
	}
	last := use.AccessKeyLastUsed
	if last.LastUsedDate == nil {
		return a, nil
	}
	now, ok := awsmiddleware.GetServerTime(use.ResultMetadata)
	if !ok {
		now = time.Now()
	}
	a.Last = &rotation.LastUse{Ago: max(now.Sub(*last.LastUsedDate), 0)}
	if service := aws.ToString(last.ServiceName); service != "" {
		a.Last.Client = "a caller of " + service + " in " + aws.ToString(last.Region)
	}
	return a, nil
}

// SetActive implements keys.Activator.
func (p Provider) SetActive(ctx context.Context, id string, active bool) error {
	input := &iam.UpdateAccessKeyInput{UserName: p.userName(), AccessKeyId: &id, Status: types.StatusTypeInactive}
	if active {
		input.Status = types.StatusTypeActive
	}
	_, err := p.iam().UpdateAccessKey(ctx, input)
	return awsapi.Explain(ctx, "iam:UpdateAccessKey", err)
}
