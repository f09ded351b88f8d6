package ui

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"path"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/transport/door"
)

// A Problem is a user-facing error. It never contains a secret.
type Problem struct {
	Status      int
	Title       string
	Text, Hint  string
	Link, Label string // optional link to help

	Again       bool // retryable
	NeedsReason bool
	NeedsFactor bool
}

func (p *Problem) Error() string { return p.Title + ": " + p.Text }

// unchanged is the title of a rejected form.
const unchanged = "Nothing was changed"

// Invalid rejects user input. The form is shown again with this message.
func Invalid(format string, args ...any) error {
	return &Problem{Status: http.StatusBadRequest, Title: unchanged, Text: fmt.Sprintf(format, args...)}
}

// Gone is the error for a stale link. It offers a search for the last segment of the path.
func Gone(text, at string) error {
	name := path.Base(at)
	return &Problem{Status: http.StatusNotFound, Title: "Not found", Text: text,
		Link: "/ui/search?q=" + url.QueryEscape(name), Label: "Search for “" + show.Printable(name) + "”"}
}

// ErrNeedsReason makes the UI ask for a reason and then repeat the request with it.
var ErrNeedsReason = &Problem{Status: http.StatusForbidden, Title: "A reason is required", Again: true, NeedsReason: true,
	Text: "A policy requires a reason here, possibly in a specific format, such as a ticket number. It is recorded in the audit log."}

var (
	errSignedOut = &Problem{Status: http.StatusUnauthorized, Title: "You are not signed in"}
	errStaleForm = &Problem{Status: http.StatusForbidden, Title: "This form is from an earlier session", Again: true,
		Text: "Nothing was changed. If you filled it in yourself, submit it again."}
)

// correctable reports whether the user can fix the problem in the same form.
func (p *Problem) correctable() bool {
	return !p.Again && p != errSignedOut && p.Status < http.StatusInternalServerError
}

// PlainDenial reports whether a request was denied, and not merely for lack of a reason, MFA or an approval.
func PlainDenial(err error) bool {
	var e *core.Error
	return errors.As(err, &e) && e.Reason == conclavev1.Reason_REASON_DENIED && !e.NeedsReason && !e.NeedsFactor && !e.NeedsApproval
}

// explain converts any error to a Problem.
func (v *Visit) explain(err error) *Problem {
	var (
		own     *Problem
		refusal *door.Refusal
		e       *core.Error
		exists  *steps.ExistsError
		undo    *steps.UndoError
	)
	switch {
	case errors.As(err, &undo):
		return &Problem{Status: http.StatusConflict, Title: "The change is incomplete", Text: sentence(undo.Error())}
	case errors.As(err, &exists):
		return &Problem{Status: http.StatusBadRequest, Title: unchanged, Text: exists.Error() + "."}
	case errors.As(err, &own):
		return own
	case errors.As(err, &refusal):
		return &Problem{Status: refusal.Code, Title: "The request was rejected", Text: sentence(refusal.Text)}
	case errors.As(err, &e) && e.Reason != conclavev1.Reason_REASON_INTERNAL:
		return explainRefusal(e)
	case e != nil && e.Cause != nil:
		err = e.Cause
	}
	v.h.Logger.Error("a web UI request failed", "page", v.page.Path, "error", err)
	return &Problem{Status: http.StatusInternalServerError, Title: "Internal error", Hint: "See the node's log for details.", Again: true}
}

func explainRefusal(e *core.Error) *Problem {
	p := &Problem{Status: http.StatusBadRequest, Title: unchanged, Text: sentence(e.Message), Hint: sentence(e.Hint)}
	if e.Outcome == conclavev1.Outcome_OUTCOME_UNKNOWN {
		return &Problem{Status: http.StatusConflict, Title: "The outcome is unknown", Again: true,
			Text: "The node lost contact with the cluster during the request. Submit it again: it is applied at most once, and you get the result."}
	}
	switch e.Reason {
	case conclavev1.Reason_REASON_UNAUTHENTICATED:
		return errSignedOut
	case conclavev1.Reason_REASON_DENIED:
		if e.NeedsReason {
			return ErrNeedsReason
		} else if e.NeedsFactor {
			return errNeedsFactor
		} else if e.NeedsApproval {
			p.Status, p.Title, p.Again, p.Link, p.Label = http.StatusForbidden, "Approval is required", true, "/ui/approvals", "See your requests"
			return p
		}
		p.Status, p.Title = http.StatusForbidden, "Permission denied"
		why, explained := strings.CutPrefix(e.Message, "permission denied: ")
		p.Text = strings.TrimPrefix(sentence(why), "Permission denied.")
		if !explained || p.Hint == "" {
			p.Hint = "Ask an administrator for access."
		}
	case conclavev1.Reason_REASON_NOT_FOUND, conclavev1.Reason_REASON_VERSION_DELETED, conclavev1.Reason_REASON_VERSION_DESTROYED:
		p.Status, p.Title, p.Hint = http.StatusNotFound, "Not found", "It may have been renamed or removed."
	case conclavev1.Reason_REASON_SEALED, conclavev1.Reason_REASON_NOT_INITIALIZED:
		p.Status, p.Title, p.Again = http.StatusServiceUnavailable, "This node is sealed", true
		p.Text, p.Hint, p.Link, p.Label = "It cannot serve requests until it is unsealed. "+
			"Other nodes may be unsealed.", "", "/ui/cluster", "See the status of this node"
	case conclavev1.Reason_REASON_QUOTA:
		p.Status, p.Title, p.Again = http.StatusTooManyRequests, "Limit reached", true
	case conclavev1.Reason_REASON_NO_LEADER, conclavev1.Reason_REASON_OVERLOADED, conclavev1.Reason_REASON_CONFLICT,
		conclavev1.Reason_REASON_DISK_FULL, conclavev1.Reason_REASON_INDEX_NOT_REACHED, conclavev1.Reason_REASON_OUTSIDE:
		p.Status, p.Title, p.Again = http.StatusServiceUnavailable, "Temporarily unavailable", true
	}
	return p
}

// sentence adds a full stop to an API message, and capitalizes it unless it begins with a name, such as shop/staging or db_password.
func sentence(text string) string {
	text = withFullStop(text)
	if word, _, _ := strings.Cut(text, " "); text == "" || strings.ContainsAny(strings.TrimRight(word, "."), "/_.#@=0123456789") {
		return text
	}
	first, size := utf8.DecodeRuneInString(text)
	return string(unicode.ToUpper(first)) + text[size:]
}

func withFullStop(text string) string {
	if text == "" || strings.ContainsAny(text[len(text)-1:], ".?!") || strings.HasSuffix(text, "…") {
		return text
	}
	return text + "."
}

// again is a form that resubmits a request.
type again struct {
	Action      string
	Fields      url.Values
	Button      string
	NeedsReason bool
	Offers      []factors.Offer // second factors that it asks for
}

// again returns the submitted fields for resubmission, or nil if the request was not a form or the page has Forgets set.
func (v *Visit) again() url.Values {
	if !v.posted() || v.page.Forgets {
		return nil
	}
	fields := maps.Clone(v.Form)
	maps.DeleteFunc(fields, func(name string, _ []string) bool { return strings.HasPrefix(name, factorPrefix) })
	if v.session != nil { // the template adds the session's CSRF token; a sealed node has none and keeps the old one
		delete(fields, fieldToken)
	}
	return fields
}

// fail shows an error page. It keeps the submitted form if a retry could succeed.
func (v *Visit) fail(err error) {
	p := v.explain(err)
	if p == errSignedOut {
		if err = v.askToSignIn(); err == nil {
			return
		}
		p = v.explain(err)
	}
	if p.Title == unchanged && v.r != nil && !v.posted() {
		p = new(*p)
		p.Title = "This page cannot be shown"
	}
	var form *again
	if fields := v.again(); v.r != nil && (p.Again && (fields != nil || !v.posted()) || fields != nil && p.Status != http.StatusNotFound) {
		form = &again{Action: v.r.URL.RequestURI(), Fields: fields, Button: "Try again", NeedsReason: p.NeedsReason}
		if p.NeedsReason || p.NeedsFactor {
			form.Button = "Continue"
			if fields == nil {
				form.Fields = url.Values{fieldView: {"1"}}
			}
		}
		if p.NeedsReason {
			delete(form.Fields, fieldReason)
		} else if p.NeedsFactor {
			p = offerFactors(v, p, form)
			if form.Offers == nil {
				form = nil
			}
		}
	}
	v.problem = nil
	if err := v.render(p.Status, "problem", p.Title, map[string]any{"Problem": p, "Form": form}); err != nil {
		v.h.Logger.Error("a web UI request failed", "page", v.page.Path, "error", err)
		http.Error(v.w, p.Title, p.Status)
	}
}
