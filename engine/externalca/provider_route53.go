package externalca

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/route53"
	"github.com/aws/aws-sdk-go-v2/service/route53/types"
	"github.com/aws/smithy-go"
	"github.com/miekg/dns"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/network/errtext"
)

// A route53Zone is a hosted zone at Amazon Route 53. It never uses the node's IAM role, which a mount's administrator need not have.
type route53Zone struct {
	providerSettings
	aliasSettings
	Zone     string        `json:"hosted_zone_id" doc:"ID of the hosted zone"`
	KeyID    string        `json:"access_key_id" doc:"an access key that may list and change the zone's records"`
	Secret   engine.Secret `json:"secret_access_key,omitzero" secret:"true" doc:"the secret of that access key"`
	Region   string        `json:"region" doc:"region for signatures; default us-east-1"`
	Endpoint string        `json:"endpoint" doc:"URL of the API; default https://route53.amazonaws.com"`
}

func (p *route53Zone) credential() (*engine.Secret, string) { return &p.Secret, "secret_access_key" }

func (p *route53Zone) destination() string { return p.Endpoint }

func (p *route53Zone) httpClient() (*http.Client, error) {
	return reach.HookSettings{Field: "endpoint", URL: p.Endpoint, Username: p.KeyID}.Client()
}

func (p *route53Zone) check() error {
	p.Zone = strings.TrimPrefix(p.Zone, "/hostedzone/")
	p.Region, p.Endpoint = cmp.Or(p.Region, "us-east-1"), cmp.Or(p.Endpoint, "https://route53.amazonaws.com")
	if err := engine.CheckName("hosted_zone_id", p.Zone); err != nil {
		return err
	}
	if err := engine.CheckName("access_key_id", p.KeyID); err != nil {
		return err
	}
	if err := engine.CheckName("region", p.Region); err != nil {
		return err
	}
	if len(p.Endpoint) > 2048 {
		return engine.Invalid("endpoint must have at most 2048 bytes")
	}
	_, err := p.httpClient()
	if err != nil {
		return err
	}
	return p.checkResolver()
}

// call runs requests. The SDK repeats each one that is throttled.
func (p *route53Zone) call(ctx context.Context, requests func(*route53.Client) error) error {
	client, err := p.httpClient()
	if err != nil {
		return err
	}
	defer client.CloseIdleConnections()
	err = requests(route53.New(route53.Options{Region: p.Region, BaseEndpoint: &p.Endpoint, HTTPClient: client,
		Credentials: credentials.NewStaticCredentialsProvider(p.KeyID, string(p.Secret), "")}))
	if err == nil || errors.Is(err, errOtherZone) {
		return err
	}
	failure := &engine.OutsideError{System: "Route 53", Why: reach.Why(ctx, err), Cause: err}
	if refusal, ok := errors.AsType[smithy.APIError](err); ok {
		code := refusal.ErrorCode()
		failure.Why = "it answered " + clipped(code, 64)
		if message := errtext.Redact(refusal.ErrorMessage(), p.KeyID, string(p.Secret)); message != "" && message != "UnknownError" {
			failure.Why += " (" + message + ")"
		}
		if _, throttled := retry.DefaultThrottleErrorCodes[code]; !throttled {
			failure.Why += ": check hosted_zone_id, the access key and its permissions"
		}
		failure.Refused = strings.HasPrefix(code, "AccessDenied") || code == "NoSuchChange"
	}
	return failure
}

func (p *route53Zone) change(ctx context.Context, r txtRecord, add bool) error {
	_, err := p.apply(ctx, r, add)
	return err
}

func (p *route53Zone) add(ctx context.Context, r txtRecord) (id string, err error) {
	return p.apply(ctx, r, true)
}

func (p *route53Zone) apply(ctx context.Context, r txtRecord, add bool) (id string, err error) {
	err = p.atCanonicalName(ctx, r.fqdn(), func(name string) (alias string, err error) {
		err = p.call(ctx, func(api *route53.Client) (err error) {
			var old *types.ResourceRecordSet
			if old, err = p.recordAt(ctx, api, name); err != nil {
				return err
			}
			if old != nil && old.Type == types.RRTypeCname {
				alias = dns.CanonicalName(aws.ToString(old.ResourceRecords[0].Value))
				return nil
			}
			// Only a change that had no effect costs the request that tells whether the name is in the zone.
			id, err = p.submit(ctx, api, name, old, r.Value, add)
			if old == nil && (!add || errors.As(err, new(*types.InvalidChangeBatch))) {
				return cmp.Or(p.checkInZone(ctx, api, name), err)
			}
			return err
		})
		return alias, err
	})
	return id, err
}

// recordAt returns the CNAME or the TXT record of a name, or nil.
func (p *route53Zone) recordAt(ctx context.Context, api *route53.Client, name string) (*types.ResourceRecordSet, error) {
	const typesOfOneName = 20
	found, err := api.ListResourceRecordSets(ctx, &route53.ListResourceRecordSetsInput{HostedZoneId: &p.Zone, StartRecordName: &name, MaxItems: aws.Int32(typesOfOneName)})
	if err != nil {
		return nil, err
	}
	for _, set := range found.ResourceRecordSets {
		if aws.ToString(set.Name) == name && (set.Type == types.RRTypeTxt || set.Type == types.RRTypeCname && len(set.ResourceRecords) > 0) {
			return &set, nil
		}
	}
	return nil, nil
}

// checkInZone needs no further permission, because a zone's first record has the zone's name.
func (p *route53Zone) checkInZone(ctx context.Context, api *route53.Client, name string) error {
	found, err := api.ListResourceRecordSets(ctx, &route53.ListResourceRecordSetsInput{HostedZoneId: &p.Zone, MaxItems: aws.Int32(1)})
	if err == nil && len(found.ResourceRecordSets) > 0 && !dns.IsSubDomain(aws.ToString(found.ResourceRecordSets[0].Name), name) {
		return errOtherZone
	}
	return err
}

func (p *route53Zone) complete(ctx context.Context, id string) (inSync bool, err error) {
	err = p.call(ctx, func(api *route53.Client) error {
		out, err := api.GetChange(ctx, &route53.GetChangeInput{Id: &id})
		inSync = err == nil && out.ChangeInfo != nil && out.ChangeInfo.Status == types.ChangeStatusInsync
		return err
	})
	return inSync, err
}

// submit replaces the record by deleting its exact old values, so that it fails instead of losing a concurrent change. It submits
// a value that exists again, because the ID of the change that has added it is lost.
func (p *route53Zone) submit(ctx context.Context, api *route53.Client, name string, old *types.ResourceRecordSet, value string, add bool) (id string, _ error) {
	value = `"` + value + `"`
	var changes []types.Change
	next := types.ResourceRecordSet{Name: &name, Type: types.RRTypeTxt, TTL: aws.Int64(txtTTL)}
	if old != nil {
		changes = append(changes, types.Change{Action: types.ChangeActionDelete, ResourceRecordSet: old})
		next.ResourceRecords = slices.Clone(old.ResourceRecords)
	}
	switch i := slices.IndexFunc(next.ResourceRecords, func(x types.ResourceRecord) bool { return aws.ToString(x.Value) == value }); {
	case !add && i < 0:
		return "", nil
	case i < 0:
		next.ResourceRecords = append(next.ResourceRecords, types.ResourceRecord{Value: &value})
	case !add:
		next.ResourceRecords = slices.Delete(next.ResourceRecords, i, i+1)
	}
	if len(next.ResourceRecords) > 0 {
		changes = append(changes, types.Change{Action: types.ChangeActionCreate, ResourceRecordSet: &next})
	}
	out, err := api.ChangeResourceRecordSets(ctx, &route53.ChangeResourceRecordSetsInput{HostedZoneId: &p.Zone, ChangeBatch: &types.ChangeBatch{Changes: changes}})
	if err != nil || out.ChangeInfo == nil {
		return "", err
	}
	return aws.ToString(out.ChangeInfo.Id), nil
}
