package testprovider

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
)

// A storeRequest has the fields of Parameter Store's and Secrets Manager's requests.
type storeRequest struct {
	Name, Value, SecretString string
	SecretID, ResourceID      string
	Names                     []string
	Overwrite                 bool
	Tags                      []struct{ Key, Value string }
}

func (q *storeRequest) owner() string {
	if len(q.Tags) == 0 {
		return ""
	}
	return q.Tags[0].Value
}

func tags(x *Secret) []object {
	if x.Owner == "" {
		return []object{}
	}
	return []object{{"Key": "conclave-sync", "Value": x.Owner}}
}

// serveAWS passes a request to the API that it names. Unlike moto, they follow a test's clock and have quotas. They check no signature.
func (s *Service) serveAWS(w http.ResponseWriter, r *http.Request) {
	api, operation, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
	if api == "" {
		s.serveIAM(w, r)
		return
	}
	var q storeRequest
	out, code := object{}, ""
	switch {
	case !strings.Contains(r.Header.Get("Authorization"), "Credential="+Admin+"/") || slices.Contains(s.Denied, operation):
		code = "AccessDeniedException"
	case json.NewDecoder(r.Body).Decode(&q) != nil:
		code = "SerializationException"
	case api == "AmazonSSM":
		out, code = s.parameterStore(operation, &q)
	default:
		out, code = s.secretsManager(operation, &q)
	}
	if code != "" { // the message quotes what the client must not pass on
		respond(w, http.StatusBadRequest, object{"__type": code, "message": "no " + operation + " for " + Admin + " " + q.Value + q.SecretString})
	} else {
		respond(w, http.StatusOK, out)
	}
}

func (s *Service) parameterStore(operation string, q *storeRequest) (out object, code string) {
	name := cmp.Or(q.Name, q.ResourceID)
	show := func(name string) object {
		return object{"Name": name, "Value": s.Secrets[name].Value, "Type": "SecureString"}
	}
	switch x := s.Secrets[name]; {
	case operation == "GetParameters" && len(q.Names) > 10:
		return nil, "ValidationException"
	case operation == "GetParameters":
		found, missing := []object{}, []string{}
		for _, name := range q.Names {
			if s.Secrets[name] == nil {
				missing = append(missing, name)
			} else {
				found = append(found, show(name))
			}
		}
		return object{"Parameters": found, "InvalidParameters": missing}, ""
	case operation == "PutParameter" && x != nil && !q.Overwrite:
		return nil, "ParameterAlreadyExists"
	case operation == "PutParameter":
		s.write(name, &Secret{Value: q.Value, Owner: q.owner()})
		return object{"Version": 1}, ""
	case x == nil:
		return nil, map[bool]string{true: "InvalidResourceId", false: "ParameterNotFound"}[q.ResourceID != ""]
	case operation == "GetParameter":
		return object{"Parameter": show(name)}, ""
	case operation == "ListTagsForResource":
		return object{"TagList": tags(x)}, ""
	case operation == "DeleteParameter":
		s.write(name, nil)
		return object{}, ""
	}
	return nil, "UnknownOperationException"
}

// secretsManager has no recovery window.
func (s *Service) secretsManager(operation string, q *storeRequest) (out object, code string) {
	const arn = "arn:aws:secretsmanager:us-east-1:1:secret:"
	name := cmp.Or(q.Name, strings.TrimPrefix(q.SecretID, arn))
	out = object{"ARN": arn + name, "Name": name}
	switch x := s.Secrets[name]; {
	case operation == "CreateSecret" && x != nil:
		return nil, "ResourceExistsException"
	case operation == "CreateSecret", operation == "PutSecretValue" && x != nil:
		s.write(name, &Secret{Value: q.SecretString, Owner: q.owner()})
	case x == nil:
		return nil, "ResourceNotFoundException"
	case operation == "DescribeSecret":
		out["Tags"] = tags(x)
	case operation == "GetSecretValue":
		out["SecretString"] = x.Value
	case operation == "DeleteSecret":
		s.write(name, nil)
	default:
		return nil, "UnknownOperationException"
	}
	return out, ""
}
