package workspace

import (
	"fmt"
	"strings"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A problem keeps a variable or an environment from being resolved. Its message has names, and never a value.
type problem struct {
	environments.Problem
	denial *fault.Error
}

func problemf(kind environments.ProblemKind, format string, args ...any) *problem {
	return &problem{Kind: kind, Message: fmt.Sprintf(format, args...)}
}

// denied returns the problem of a read that policies or a compliance rule deny.
func denied(at place, denial *fault.Error) *problem {
	p := problemf(environments.Denied, "you may not read %s", at)
	if _, why, has := strings.Cut(denial.Message, "permission denied: "); has {
		p.Message += ": " + why
	} else if denial.Hint != "" {
		p.Message += ": " + denial.Hint
	} else if denial.Message != "permission denied" {
		p.Message += ": " + denial.Message
	}
	p.Path, p.denial = at.dataPath(), denial
	return p
}

// within returns a copy whose message begins with some context.
func (p *problem) within(format string, args ...any) *problem {
	longer := *p
	longer.Message = fmt.Sprintf(format, args...) + p.Message
	return &longer
}

// failure returns the error of a request that has problems. The first one decides its kind.
func failure(all ...*problem) error {
	const most = 10
	var lines []string
	for _, p := range sliceops.First(all, most) {
		lines = append(lines, p.Message)
	}
	if len(all) > most {
		lines = append(lines, fmt.Sprintf("and %d more", len(all)-most))
	}
	e := fault.Refuse(conclavev1.Reason_REASON_INVALID, strings.Join(lines, "; "), "")
	e.Cause = &engine.NotFoundError{What: "secret"} // so a watch reports that there is nothing to read, and continues
	switch first := all[0]; first.Kind {
	case environments.Denied:
		e.Cause = nil
		e.Reason, e.Message = conclavev1.Reason_REASON_DENIED, "permission denied: "+e.Message
		if first.denial != nil {
			e.NeedsReason, e.NeedsFactor = first.denial.NeedsReason, first.denial.NeedsFactor
		}
	case environments.Dangling:
		e.Reason = conclavev1.Reason_REASON_NOT_FOUND
	}
	return e
}
