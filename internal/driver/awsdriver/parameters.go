package awsdriver

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ssm"
	ssmtypes "github.com/aws/aws-sdk-go-v2/service/ssm/types"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/destination"
	"github.com/conclave-secrets/conclave/internal/provider/awsapi"
)

// This file reads Parameter Store, whose quota for reads is small, and shared with the account's applications.

// batchSize is the limit of GetParameters.
const batchSize = 10

// batchDenied is when GetParameters was last rejected, in Unix seconds. It is optional, so a connection may lack the permission.
type batchDenied struct{ atomic.Int64 }

func (d parameterStore) Get(ctx context.Context, name string) (destination.Remote, error) {
	all, err := d.GetAll(ctx, []string{name}, true)
	return all[name], err
}

func (d parameterStore) GetAll(ctx context.Context, names []string, owners bool) (map[string]destination.Remote, error) {
	all := map[string]destination.Remote{}
	for batch := range slices.Chunk(names, batchSize) {
		values, err := d.values(ctx, batch)
		if owners {
			var failure error
			read := values
			values, failure = destination.GetEach(ctx, slices.Collect(maps.Keys(read)), func(ctx context.Context, name string) (destination.Remote, error) {
				return d.withOwner(ctx, name, read[name])
			})
			err = cmp.Or(err, failure)
		}
		maps.Copy(all, values)
		if err != nil {
			return all, err
		}
	}
	return all, nil
}

// values reads parameters without their owners.
func (d parameterStore) values(ctx context.Context, names []string) (map[string]destination.Remote, error) {
	denied := connection.Kept[batchDenied](d.client)
	if len(names) == 1 || denied.Load() != 0 && d.client.Now().Sub(time.Unix(denied.Load(), 0)) < time.Hour {
		return destination.GetEach(ctx, names, d.value)
	}
	found, err := d.api.GetParameters(ctx, &ssm.GetParametersInput{Names: names, WithDecryption: aws.Bool(true)})
	if err = awsapi.Explain(ctx, "ssm:GetParameters", err); engine.RefusedAlone(err) {
		denied.Store(max(d.client.Now().Unix(), 1))
		return destination.GetEach(ctx, names, d.value)
	} else if err != nil {
		return nil, err
	}
	all := map[string]destination.Remote{}
	for _, name := range names {
		if i := slices.IndexFunc(found.Parameters, func(p ssmtypes.Parameter) bool { return aws.ToString(p.Name) == name }); i >= 0 {
			all[name] = remoteParameter(&found.Parameters[i])
		} else if slices.Contains(found.InvalidParameters, name) {
			all[name] = destination.Remote{}
		} else {
			return all, awsapi.Explain(ctx, "ssm:GetParameters", connection.ErrIncomplete)
		}
	}
	return all, nil
}

func (d parameterStore) value(ctx context.Context, name string) (destination.Remote, error) {
	found, err := d.api.GetParameter(ctx, &ssm.GetParameterInput{Name: &name, WithDecryption: aws.Bool(true)})
	if err == nil && found.Parameter == nil {
		err = connection.ErrIncomplete
	}
	if noParameter(err) {
		return destination.Remote{}, nil
	} else if err != nil {
		return destination.Remote{}, awsapi.Explain(ctx, "ssm:GetParameter", err)
	}
	return remoteParameter(found.Parameter), nil
}

func (d parameterStore) withOwner(ctx context.Context, name string, r destination.Remote) (destination.Remote, error) {
	if !r.Exists {
		return r, nil
	}
	tags, err := d.api.ListTagsForResource(ctx, &ssm.ListTagsForResourceInput{ResourceType: ssmtypes.ResourceTypeForTaggingParameter, ResourceId: &name})
	if err != nil {
		return r, awsapi.Explain(ctx, "ssm:ListTagsForResource", err)
	}
	for _, tag := range tags.TagList {
		if aws.ToString(tag.Key) == destination.OwnerTag {
			r.Owner = aws.ToString(tag.Value)
		}
	}
	return r, nil
}
