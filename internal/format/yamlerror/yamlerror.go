// Package yamlerror describes a syntax error in a YAML file without quoting the file, which may hold secrets.
package yamlerror

import (
	"errors"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// A Syntax is an error of the YAML library.
type Syntax struct {
	Line         int // from 1; 0 if it is unknown
	Message      string
	UnknownAlias bool // a value begins with *, and no anchor has that name
}

// Of describes an error of parsing.
func Of(err error) Syntax {
	e, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		return Syntax{Message: strings.TrimPrefix(err.Error(), "yaml: ")}
	}
	s := Syntax{Line: e.Mark.Line, Message: e.Message}
	unclosed := slices.ContainsFunc([]string{"quoted", "flow", "simple key"}, func(part string) bool { return strings.Contains(e.ContextMsg, part) })
	if unclosed && e.ContextMark.Line > 0 { // an open quote or bracket is noticed only later, so its own line says more
		s.Line = e.ContextMark.Line
	}
	if strings.HasPrefix(e.Message, "unknown anchor") { // the library quotes the name, which may be a password
		s.Message = "unknown anchor"
		s.UnknownAlias = true
	}
	return s
}
