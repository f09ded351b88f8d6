package clienttest

import (
	"cmp"
	"context"
	"regexp"
	"strings"

	"google.golang.org/protobuf/proto"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

type environments struct {
	conclavev1.UnimplementedEnvironmentsServer
	*Server
}

type environment struct {
	variables map[string]*conclavev1.VariableValue
	revision  uint64 // the index of the last change
}

func (s environments) Get(_ context.Context, r *conclavev1.GetEnvironmentRequest) (*conclavev1.Environment, error) {
	if r.ServiceName != "" {
		return nil, unsupported("services")
	}
	e := s.environments[r.Project+"/"+r.Environment]
	if e == nil {
		return nil, notFound("environment")
	}
	return &conclavev1.Environment{Variables: e.variables, Index: s.index}, nil
}

var variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

func (s environments) Change(_ context.Context, r *conclavev1.ChangeEnvironmentsRequest) (*conclavev1.ChangeEnvironmentsResponse, error) {
	for _, edit := range r.Edits {
		if !variableName.MatchString(edit.Name) {
			return nil, invalid("the name of a variable has only letters, digits and underscores")
		} else if strings.Contains(edit.Value.GetText(), "{{conclave:") {
			return nil, unsupported("references")
		} else if strings.Contains(edit.Environment, "/") {
			return nil, unsupported("services")
		} else if e := s.environments[r.Project+"/"+edit.Environment]; edit.Unset && (e == nil || e.variables[edit.Name] == nil) {
			return nil, notFound("variable")
		}
	}
	response := &conclavev1.ChangeEnvironmentsResponse{Index: s.commit()}
	for _, edit := range r.Edits {
		key := r.Project + "/" + edit.Environment
		e := cmp.Or(s.environments[key], &environment{map[string]*conclavev1.VariableValue{}, s.index})
		s.environments[key] = e
		if !proto.Equal(e.variables[edit.Name], edit.Value) {
			e.revision, response.Applied = s.index, true
		}
		e.variables[edit.Name] = edit.Value
		if edit.Unset {
			delete(e.variables, edit.Name)
		}
	}
	return response, nil
}
