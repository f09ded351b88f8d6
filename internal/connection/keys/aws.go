package keys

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
	"github.com/conclave-secrets/conclave/rotation"
)

// AWS manages the access keys of an IAM user.
type AWS struct {
	Client *connection.Client
	// User is the user's name or ARN. Adopt does not need it.
	User string
	// IDField and SecretField name the two values of a Key.
	IDField, SecretField string
	// Current is the ID of the key in use, for messages. It may be empty.
	Current string
}

var _ Provider = AWS{}

// maxAccessKeys is IAM's limit for one user.
const maxAccessKeys = 2

func (p AWS) iam() *iam.Client { return iam.NewFromConfig(p.Client.AWS()) }

func (p AWS) userName() *string { return aws.String(path.Base(p.User)) }

func refusedByAWS(why string) error {
	return &engine.OutsideError{System: "AWS", Why: why, Refused: true}
}

// owner returns the ARN that a key authenticates, or "" if AWS rejects it.
func (p AWS) owner(ctx context.Context, k Key) (string, error) {
	defer p.Client.Close()
	who, err := sts.NewFromConfig(p.Client.AWSAs(string(k[p.IDField]), k[p.SecretField])).GetCallerIdentity(ctx, nil)
	if _, code := connection.Status(err); code == "InvalidClientTokenId" || code == "SignatureDoesNotMatch" {
		return "", nil
	} else if err != nil {
		return "", p.Client.Explain(ctx, "sts:GetCallerIdentity", err)
	}
	return aws.ToString(who.Arn), nil
}

// Accepts implements Provider.
func (p AWS) Accepts(ctx context.Context, k Key) (bool, error) {
	arn, err := p.owner(ctx, k)
	return arn != "" && (arn == p.User || path.Base(arn) == p.User), err
}

// Adopt implements Provider.
func (p AWS) Adopt(ctx context.Context, values Key) (_ Key, _ string, err error) {
	id := string(values[p.IDField])
	switch p.User, err = p.owner(ctx, values); {
	case err != nil:
		return nil, "", err
	case p.User == "":
		return nil, "", invalidKey("AWS")
	case !strings.Contains(p.User, ":user/"):
		return nil, "", refusedByAWS("the key does not belong to an IAM user")
	}
	listed, _, err := p.list(ctx)
	if err == nil && !slices.ContainsFunc(listed, func(k types.AccessKeyMetadata) bool { return aws.ToString(k.AccessKeyId) == id }) {
		err = refusedByAWS("the key belongs to another AWS account than the connection")
	}
	return withID(values, id), p.User, err
}

// list returns the user's keys, and AWS's time before it listed them.
func (p AWS) list(ctx context.Context) (all []types.AccessKeyMetadata, at time.Time, err error) {
	defer p.Client.Close()
	for input := (&iam.ListAccessKeysInput{UserName: p.userName()}); ; {
		page, err := p.iam().ListAccessKeys(ctx, input)
		if err != nil {
			return nil, at, p.Client.Explain(ctx, "iam:ListAccessKeys", err)
		}
		if at.IsZero() {
			at, _ = awsmiddleware.GetServerTime(page.ResultMetadata)
		}
		if all, input.Marker = append(all, page.AccessKeyMetadata...), page.Marker; !page.IsTruncated {
			return all, at, nil
		}
	}
}

// Prepare implements rotation.Issuer.
func (p AWS) Prepare(ctx context.Context) (i rotation.Intent, err error) {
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
func (p AWS) Create(ctx context.Context, _ rotation.Intent) (Key, error) {
	defer p.Client.Close()
	made, err := p.iam().CreateAccessKey(ctx, &iam.CreateAccessKeyInput{UserName: p.userName()})
	if err == nil && made.AccessKey == nil {
		err = errors.New("the response has no key")
	}
	if err != nil {
		return nil, notCreated(p.Client.Explain(ctx, "iam:CreateAccessKey", err))
	}
	id := aws.ToString(made.AccessKey.AccessKeyId)
	return withID(Key{p.IDField: engine.Secret(id), p.SecretField: engine.Secret(aws.ToString(made.AccessKey.SecretAccessKey))}, id), nil
}

// Discard implements rotation.Issuer. Access keys have no labels. So a key is the intent's if it appeared while the intent was open, and
// has never been used: nobody has its secret.
func (p AWS) Discard(ctx context.Context, i rotation.Intent) error {
	defer p.Client.Close()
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
			return p.Client.Explain(ctx, "iam:GetAccessKeyLastUsed", err)
		}
		if use.AccessKeyLastUsed == nil || use.AccessKeyLastUsed.LastUsedDate == nil {
			return p.Delete(ctx, aws.ToString(k.AccessKeyId))
		}
	}
	return nil
}

// Delete implements Provider.
func (p AWS) Delete(ctx context.Context, id string) error {
	defer p.Client.Close()
	_, err := p.iam().DeleteAccessKey(ctx, &iam.DeleteAccessKeyInput{UserName: p.userName(), AccessKeyId: &id})
	if errors.As(err, new(*types.NoSuchEntityException)) {
		return nil
	}
	return p.Client.Explain(ctx, "iam:DeleteAccessKey", err)
}
