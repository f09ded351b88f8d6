package livescan

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	ec2types "github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/aws/aws-sdk-go-v2/service/ecs"
	"github.com/aws/aws-sdk-go-v2/service/lambda"
	lambdatypes "github.com/aws/aws-sdk-go-v2/service/lambda/types"

	"github.com/conclave-secrets/conclave/internal/command/discovery"
)

// The SDKs' clients stay in local variables. In an interface, such as a paginator's, the linker would keep all their operations.

// functions scans the environments of all versions of all Lambda functions.
func functions(ctx context.Context, p *Part) error {
	api := lambda.NewFromConfig(p.walk.AWS(p.walk.Scope))
	return discovery.Pages(func(token *string) (*string, error) {
		page, err := api.ListFunctions(ctx, &lambda.ListFunctionsInput{Marker: token, FunctionVersion: lambdatypes.FunctionVersionAll})
		if err != nil {
			return nil, p.walk.Explain(ctx, "lambda:ListFunctions", err)
		}
		for _, f := range page.Functions {
			name := aws.ToString(f.FunctionName)
			switch {
			case f.Environment == nil:
			case f.Environment.Error != nil:
				p.skip(name, errors.New("its environment cannot be decrypted: allow kms:Decrypt with the function's key"))
			default:
				err = p.workload(name, "version "+aws.ToString(f.Version), object{"environment": f.Environment.Variables})
			}
			if err != nil {
				return nil, err
			}
		}
		return page.NextMarker, nil
	})
}

// taskDefinitions scans the active revisions of ECS task definitions. A value in several revisions is one finding.
func taskDefinitions(ctx context.Context, p *Part) error {
	api := ecs.NewFromConfig(p.walk.AWS(p.walk.Scope))
	one := func(arn string) error {
		_, revision, _ := strings.Cut(arn, "/")
		got, err := api.DescribeTaskDefinition(ctx, &ecs.DescribeTaskDefinitionInput{TaskDefinition: &arn})
		if err != nil {
			return p.walk.Failed(ctx, revision, "ecs:DescribeTaskDefinition", err)
		}
		if got.TaskDefinition == nil {
			return errors.New("ecs:DescribeTaskDefinition returned no task definition")
		}
		containers := object{}
		for _, c := range got.TaskDefinition.ContainerDefinitions {
			environment := object{}
			for _, pair := range c.Environment {
				environment[aws.ToString(pair.Name)] = pair.Value
			}
			container := object{"environment": environment, "command": c.Command, "entryPoint": c.EntryPoint, "labels": c.DockerLabels}
			if c.LogConfiguration != nil {
				container["logOptions"] = c.LogConfiguration.Options
			}
			containers[aws.ToString(c.Name)] = container
		}
		return p.workload(aws.ToString(got.TaskDefinition.Family), fmt.Sprint("revision ", got.TaskDefinition.Revision), containers)
	}
	return discovery.Pages(func(token *string) (*string, error) {
		page, err := api.ListTaskDefinitions(ctx, &ecs.ListTaskDefinitionsInput{NextToken: token})
		if err != nil {
			return nil, p.walk.Explain(ctx, "ecs:ListTaskDefinitions", err)
		}
		for _, arn := range page.TaskDefinitionArns {
			if err := one(arn); err != nil {
				return nil, err
			}
		}
		return page.NextToken, nil
	})
}

func userData(ctx context.Context, p *Part) error {
	if err := instances(ctx, p); err != nil {
		p.skip("instances", err)
	}
	if err := launchTemplates(ctx, p); err != nil {
		p.skip("launch-templates", err)
	}
	return nil
}

func instances(ctx context.Context, p *Part) error {
	api := ec2.NewFromConfig(p.walk.AWS(p.walk.Scope))
	one := func(id *string) error {
		name := "instances/" + aws.ToString(id)
		got, err := api.DescribeInstanceAttribute(ctx, &ec2.DescribeInstanceAttributeInput{InstanceId: id, Attribute: ec2types.InstanceAttributeNameUserData})
		if err != nil {
			return p.walk.Failed(ctx, name, "ec2:DescribeInstanceAttribute", err)
		}
		if got.UserData == nil {
			return nil
		}
		return p.workload(name, "", object{"userData": got.UserData.Value})
	}
	return discovery.Pages(func(token *string) (*string, error) {
		page, err := api.DescribeInstances(ctx, &ec2.DescribeInstancesInput{NextToken: token, MaxResults: aws.Int32(200)})
		if err != nil {
			return nil, p.walk.Explain(ctx, "ec2:DescribeInstances", err)
		}
		for _, reservation := range page.Reservations {
			for _, instance := range reservation.Instances {
				if err := one(instance.InstanceId); err != nil {
					return nil, err
				}
			}
		}
		return page.NextToken, nil
	})
}

func launchTemplates(ctx context.Context, p *Part) error {
	api := ec2.NewFromConfig(p.walk.AWS(p.walk.Scope))
	versions := func(name string, id *string) error {
		return discovery.Pages(func(token *string) (*string, error) {
			page, err := api.DescribeLaunchTemplateVersions(ctx, &ec2.DescribeLaunchTemplateVersionsInput{LaunchTemplateId: id, NextToken: token})
			if err != nil {
				return nil, p.walk.Failed(ctx, name, "ec2:DescribeLaunchTemplateVersions", err)
			}
			for _, v := range page.LaunchTemplateVersions {
				if v.LaunchTemplateData == nil {
					continue
				}
				version := fmt.Sprint("version ", aws.ToInt64(v.VersionNumber))
				if err := p.workload(name, version, object{"userData": v.LaunchTemplateData.UserData}); err != nil {
					return nil, err
				}
			}
			return page.NextToken, nil
		})
	}
	return discovery.Pages(func(token *string) (*string, error) {
		page, err := api.DescribeLaunchTemplates(ctx, &ec2.DescribeLaunchTemplatesInput{NextToken: token})
		if err != nil {
			return nil, p.walk.Explain(ctx, "ec2:DescribeLaunchTemplates", err)
		}
		for _, template := range page.LaunchTemplates {
			if err := versions("launch-templates/"+aws.ToString(template.LaunchTemplateName), template.LaunchTemplateId); err != nil {
				return nil, err
			}
		}
		return page.NextToken, nil
	})
}
