package destination

import (
	"context"
	"errors"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/secretsmanager"
	smtypes "github.com/aws/aws-sdk-go-v2/service/secretsmanager/types"
	"github.com/aws/aws-sdk-go-v2/service/ssm"
	ssmtypes "github.com/aws/aws-sdk-go-v2/service/ssm/types"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
)

// ownerTag has the Stamp.Owner.
const ownerTag = "conclave-sync"

func optional(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

func written(o Object, s Stamp) Remote {
	return Remote{Exists: true, Owner: s.Owner, Revision: Digest(o.Value)}
}

type secretsManager struct {
	*connection.Client
	api    *secretsmanager.Client
	kmsKey *string
}

func openSecretsManager(p syncapi.Place, c *connection.Client) Driver {
	return secretsManager{c, secretsmanager.NewFromConfig(c.AWS()), optional(p.KMSKey)}
}

func noSecret(err error) bool { return errors.As(err, new(*smtypes.ResourceNotFoundException)) }

func (d secretsManager) Get(ctx context.Context, name string) (Remote, error) {
	about, err := d.api.DescribeSecret(ctx, &secretsmanager.DescribeSecretInput{SecretId: &name})
	// A name that ends like an ARN's random suffix may describe another secret.
	if noSecret(err) || err == nil && aws.ToString(about.Name) != name {
		return Remote{}, nil
	} else if err != nil {
		return Remote{}, d.Explain(ctx, "secretsmanager:DescribeSecret", err)
	}
	r := Remote{Exists: true, Trashed: about.DeletedDate != nil, version: aws.ToString(about.ARN)}
	for _, tag := range about.Tags {
		if aws.ToString(tag.Key) == ownerTag {
			r.Owner = aws.ToString(tag.Value)
		}
	}
	if r.Trashed {
		return r, nil
	}
	value, err := d.api.GetSecretValue(ctx, &secretsmanager.GetSecretValueInput{SecretId: about.ARN})
	if err == nil {
		r.Revision = Digest(engine.Secret(aws.ToString(value.SecretString)))
	} else if !noSecret(err) { // otherwise it has no value yet
		return r, d.Explain(ctx, "secretsmanager:GetSecretValue", err)
	}
	return r, nil
}

// Put addresses an existing secret by its ARN, which a new secret with the same name does not have.
func (d secretsManager) Put(ctx context.Context, o Object, was Remote, s Stamp) (Remote, error) {
	if !was.Exists {
		_, err := d.api.CreateSecret(ctx, &secretsmanager.CreateSecretInput{Name: &o.Name, SecretString: (*string)(&o.Value), KmsKeyId: d.kmsKey,
			Tags: []smtypes.Tag{{Key: new(ownerTag), Value: &s.Owner}}})
		return written(o, s), d.Explain(ctx, "secretsmanager:CreateSecret", err)
	}
	if was.Trashed {
		if _, err := d.api.RestoreSecret(ctx, &secretsmanager.RestoreSecretInput{SecretId: &was.version}); err != nil {
			return was, d.Explain(ctx, "secretsmanager:RestoreSecret", err)
		}
	}
	_, err := d.api.PutSecretValue(ctx, &secretsmanager.PutSecretValueInput{SecretId: &was.version, SecretString: (*string)(&o.Value)})
	return written(o, s), d.Explain(ctx, "secretsmanager:PutSecretValue", err)
}

// Delete leaves the shortest recovery window.
func (d secretsManager) Delete(ctx context.Context, _ string, was Remote, _ Stamp) error {
	_, err := d.api.DeleteSecret(ctx, &secretsmanager.DeleteSecretInput{SecretId: &was.version, RecoveryWindowInDays: aws.Int64(7)})
	if noSecret(err) {
		return nil
	}
	return d.Explain(ctx, "secretsmanager:DeleteSecret", err)
}

type parameterStore struct {
	*connection.Client
	api    *ssm.Client
	kmsKey *string
}

func openParameterStore(p syncapi.Place, c *connection.Client) Driver {
	return parameterStore{c, ssm.NewFromConfig(c.AWS()), optional(p.KMSKey)}
}

func noParameter(err error) bool { return errors.As(err, new(*ssmtypes.ParameterNotFound)) }

func (d parameterStore) Get(ctx context.Context, name string) (Remote, error) {
	found, err := d.api.GetParameter(ctx, &ssm.GetParameterInput{Name: &name, WithDecryption: aws.Bool(true)})
	if noParameter(err) {
		return Remote{}, nil
	} else if err != nil {
		return Remote{}, d.Explain(ctx, "ssm:GetParameter", err)
	}
	r := Remote{Exists: true}
	if found.Parameter != nil {
		r.Revision = Digest(engine.Secret(aws.ToString(found.Parameter.Value)))
	}
	tags, err := d.api.ListTagsForResource(ctx, &ssm.ListTagsForResourceInput{ResourceType: ssmtypes.ResourceTypeForTaggingParameter, ResourceId: &name})
	if err != nil {
		return r, d.Explain(ctx, "ssm:ListTagsForResource", err)
	}
	for _, tag := range tags.TagList {
		if aws.ToString(tag.Key) == ownerTag {
			r.Owner = aws.ToString(tag.Value)
		}
	}
	return r, nil
}

func (d parameterStore) Put(ctx context.Context, o Object, was Remote, s Stamp) (Remote, error) {
	input := &ssm.PutParameterInput{Name: &o.Name, Value: (*string)(&o.Value), Type: ssmtypes.ParameterTypeSecureString, KeyId: d.kmsKey, Overwrite: &was.Exists}
	if !was.Exists {
		input.Tags = []ssmtypes.Tag{{Key: new(ownerTag), Value: &s.Owner}}
	}
	_, err := d.api.PutParameter(ctx, input)
	return written(o, s), d.Explain(ctx, "ssm:PutParameter", err)
}

func (d parameterStore) Delete(ctx context.Context, name string, _ Remote, _ Stamp) error {
	if _, err := d.api.DeleteParameter(ctx, &ssm.DeleteParameterInput{Name: &name}); !noParameter(err) {
		return d.Explain(ctx, "ssm:DeleteParameter", err)
	}
	return nil
}
