package readonly

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/connection"
)

// An Operation is a call that changes nothing at the provider.
type Operation struct {
	// Name is the action in an IAM policy, such as "ecs:ListTaskDefinitions", or "kubernetes:" and the resource to list.
	Name string
	// Probe holds parameters that ask for a short page. It is empty if the operation needs the name of a resource.
	Probe string
	// Path is that of a REST API, without a namespace and resource.
	Path string

	parameters string // the names that a caller may set
}

// Operations are all that a caller can send with a connection's credential.
var Operations = []Operation{
	{Name: "sts:GetCallerIdentity"},
	{Name: "lambda:ListFunctions", Probe: "MaxItems=1", parameters: "Marker MaxItems FunctionVersion", Path: "/2015-03-31/functions"},
	{Name: "ecs:ListTaskDefinitions", Probe: `{"maxResults":1}`, parameters: "nextToken maxResults"},
	{Name: "ecs:DescribeTaskDefinition", parameters: "taskDefinition"},
	{Name: "ec2:DescribeInstances", Probe: "MaxResults=5", parameters: "NextToken MaxResults"},
	{Name: "ec2:DescribeInstanceAttribute", parameters: "InstanceId Attribute"},
	{Name: "ec2:DescribeLaunchTemplates", Probe: "MaxResults=1", parameters: "NextToken MaxResults"},
	{Name: "ec2:DescribeLaunchTemplateVersions", parameters: "LaunchTemplateId NextToken MaxResults"},
	{Name: "ssm:DescribeParameters", Probe: `{"MaxResults":1}`, parameters: "NextToken MaxResults"},
	{Name: "ssm:GetParameter", parameters: "Name WithDecryption"},
	{Name: "secretsmanager:ListSecrets", Probe: `{"MaxResults":1}`, parameters: "NextToken MaxResults"},
	{Name: "secretsmanager:GetSecretValue", parameters: "SecretId"},
	{Name: "iam:ListUsers", Probe: "MaxItems=1", parameters: "Marker MaxItems"},
	{Name: "iam:ListAccessKeys", parameters: "UserName Marker"},
	{Name: "iam:GetAccessKeyLastUsed", parameters: "AccessKeyId"},

	list("/api/v1", "secrets"), list("/api/v1", "configmaps"), list("/api/v1", "pods"),
	list("/apis/apps/v1", "deployments"), list("/apis/apps/v1", "statefulsets"), list("/apis/apps/v1", "daemonsets"), list("/apis/apps/v1", "replicasets"),
	list("/apis/batch/v1", "cronjobs"), list("/apis/batch/v1", "jobs"),
}

func list(group, resource string) Operation {
	return Operation{Name: connection.Kubernetes + ":" + resource, Probe: "limit=1", parameters: "namespace limit continue", Path: group}
}

// Find returns an operation by its name.
func Find(name string) (Operation, bool) {
	i := slices.IndexFunc(Operations, func(o Operation) bool { return o.Name == name })
	if i < 0 {
		return Operation{}, false
	}
	return Operations[i], true
}

// Type returns the type of the connections that have the operation.
func (o Operation) Type() connection.Type {
	if strings.HasPrefix(o.Name, connection.Kubernetes+":") {
		return connection.Kubernetes
	}
	return connection.AWS
}

// ListPath returns the path of a Kubernetes list; namespace "" means all.
func (o Operation) ListPath(namespace string) string {
	_, resource, _ := strings.Cut(o.Name, ":")
	if namespace == "" {
		return o.Path + "/" + resource
	}
	return o.Path + "/namespaces/" + namespace + "/" + resource
}
