package livescan

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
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

type ec2Parameters = map[string]string

// ec2Page is the part that all of EC2's lists have.
type ec2Page struct {
	Next *string `xml:"nextToken"`
}

func instances(ctx context.Context, p *Part) error {
	type attribute struct {
		UserData *string `xml:"userData>value"`
	}
	one := func(id string) error {
		name := "instances/" + id
		got, err := discovery.EC2[attribute](ctx, p.walk, "DescribeInstanceAttribute", ec2Parameters{"InstanceId": id, "Attribute": "userData"})
		if err != nil {
			return p.walk.Failed(ctx, name, "ec2:DescribeInstanceAttribute", err)
		}
		return p.workload(name, "", object{"userData": got.UserData})
	}
	type list struct {
		ec2Page
		IDs []string `xml:"reservationSet>item>instancesSet>item>instanceId"`
	}
	return discovery.Pages(func(token *string) (*string, error) {
		page, err := discovery.EC2[list](ctx, p.walk, "DescribeInstances", ec2Parameters{"NextToken": aws.ToString(token), "MaxResults": "200"})
		if err != nil {
			return nil, p.walk.Explain(ctx, "ec2:DescribeInstances", err)
		}
		for _, id := range page.IDs {
			if err := one(id); err != nil {
				return nil, err
			}
		}
		return page.Next, nil
	})
}

func launchTemplates(ctx context.Context, p *Part) error {
	type list struct {
		ec2Page
		Templates []struct {
			ID   string `xml:"launchTemplateId"`
			Name string `xml:"launchTemplateName"`
		} `xml:"launchTemplates>item"`
	}
	return discovery.Pages(func(token *string) (*string, error) {
		page, err := discovery.EC2[list](ctx, p.walk, "DescribeLaunchTemplates", ec2Parameters{"NextToken": aws.ToString(token)})
		if err != nil {
			return nil, p.walk.Explain(ctx, "ec2:DescribeLaunchTemplates", err)
		}
		for _, template := range page.Templates {
			if err := templateVersions(ctx, p, "launch-templates/"+template.Name, template.ID); err != nil {
				return nil, err
			}
		}
		return page.Next, nil
	})
}

func templateVersions(ctx context.Context, p *Part, name, id string) error {
	type list struct {
		ec2Page
		Versions []struct {
			Number   int64   `xml:"versionNumber"`
			UserData *string `xml:"launchTemplateData>userData"`
		} `xml:"launchTemplateVersionSet>item"`
	}
	return discovery.Pages(func(token *string) (*string, error) {
		page, err := discovery.EC2[list](ctx, p.walk, "DescribeLaunchTemplateVersions", ec2Parameters{"LaunchTemplateId": id, "NextToken": aws.ToString(token)})
		if err != nil {
			return nil, p.walk.Failed(ctx, name, "ec2:DescribeLaunchTemplateVersions", err)
		}
		for _, v := range page.Versions {
			if err := p.workload(name, fmt.Sprint("version ", v.Number), object{"userData": v.UserData}); err != nil {
				return nil, err
			}
		}
		return page.Next, nil
	})
}
