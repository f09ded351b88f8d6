package events

import (
	"cmp"
	"encoding/json"
	"iter"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/internal/undo"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/review"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// systemActions are the routes of sys/ whose class does not say what they do.
var systemActions = map[string]auditevent.Action{
	"control-group/access": auditevent.ApprovalRequest, "control-group/authorize": auditevent.ApprovalApprove,
	"control-group/refuse": auditevent.ApprovalReject, "control-group/withdraw": auditevent.ApprovalWithdraw,
	"incidents": auditevent.IncidentUpdate, "device-login/approve": auditevent.CredentialIssue,
}

// ActionOf returns the action of a route that has succeeded, or "" if it changes no access and no configuration. The login routes
// return CredentialIssue.
func ActionOf(mount string, class manifest.RouteClass, r *engine.Route) auditevent.Action {
	if !r.Writes && (r.Verb == engine.VerbRead || r.Verb.Lists()) {
		return ""
	}
	if mount == mounts.SystemPath {
		first, _, _ := strings.Cut(r.Path, "/")
		if action := cmp.Or(systemActions[r.Path], systemActions[first]); action != "" {
			return action
		}
	}
	switch configures := class&manifest.Configures != 0; {
	case strings.HasPrefix(r.Path, "revoke"), strings.Contains(r.Path, "/revoke"), configures && strings.HasSuffix(r.Path, "destroy"):
		return auditevent.CredentialRevoke
	case configures && r.Verb == engine.VerbDelete:
		return auditevent.ConfigDelete
	case configures:
		return auditevent.ConfigWrite
	case class&manifest.Issues != 0 && r.Verb != engine.VerbRead:
		return auditevent.CredentialIssue
	}
	return ""
}

// described are the paths at which the events of the batch say all that the route's own would.
var described = []string{"sys/policies/acl/", "sys/policy/", "identity/role/", "sys/identity/off/", "sys/control-group/access",
	"sys/control-group/authorize", "sys/control-group/refuse", "sys/" + review.Base}

// A Request is what OfRoute needs to know about a request that has succeeded.
type Request struct {
	Mount  *mounts.Mount
	Route  *engine.Route
	Path   string
	Fields iter.Seq2[string, any]
	// Clear are the fields that the audit log does not hash. With HashAll it hashes all of them.
	Clear   []string
	HashAll bool
	// Token is the token that it has created, if the response has one.
	Token *tokens.Token
	// Described means that its batches have events.
	Described bool
	// Reported are the events of the handler.
	Reported []auditevent.Event
	// Prior is the result of PriorOf before the request's first commit.
	Prior *undo.Prior
}

// OfRoute returns the events that follow from a request's route, without their actor.
func OfRoute(t *tokens.Tx, table *mounts.Table, r Request) ([]auditevent.Event, error) {
	action := ActionOf(r.Mount.Path, r.Mount.Manifest.ClassOf(r.Route), r.Route)
	if action == "" || slices.Contains(r.Mount.Manifest.Audit.ByHandler, r.Route.Path) ||
		r.Described && sliceops.HasAnyPrefix(r.Path, described) {
		return r.Reported, nil
	}
	e, others := event{Action: action, Kind: auditevent.Path, Target: r.Path}, r.Reported
	if last := len(others) - 1; last >= 0 && others[last].Action == action {
		e, others = others[last], others[:last]
	}
	own, err := describe(t, table, r, e)
	return append(own, others...), err
}

// describe adds the request's fields to an event, or what they name.
func describe(t *tokens.Tx, table *mounts.Table, r Request, e event) ([]event, error) {
	var accessor string
	reported := slices.Clone(e.Changes)
	for name, value := range r.Fields {
		if name == "accessor" {
			accessor, _ = value.(string)
		}
		if !slices.ContainsFunc(reported, func(c auditevent.Change) bool { return c.Field == name }) {
			e.Changes = append(e.Changes, r.change(name, value))
		}
	}
	e.SortChanges()
	switch e.Action {
	case auditevent.ApprovalWithdraw:
		if request, err := approvals.Find(t.Tx, accessor); err != nil {
			return nil, err
		} else if request != nil {
			e = OfApproval(e.Action, request)
		}
	case auditevent.IncidentUpdate:
		return aboutIncident(t.Tx, r, e)
	case auditevent.CredentialIssue:
		return issued(t, table, e, r.Token)
	case auditevent.CredentialRevoke:
		return revoked(t, table, e)
	}
	return []event{e}, nil
}

// Text can be a secret even in a field that is not declared as one, such as a URL or an SQL statement. So an event has the text only
// of fields whose names begin or end like these, and of those that the manifest declares as public.
var (
	plainPrefixes = []string{"allowed_", "disallowed_", "bound_", "member_"}
	plainSuffixes = []string{"policies", "type", "ttl", "period", "cidrs", "groups", "users", "path", "paths", "from", "to", "common_name", "names",
		"environments", "lease_id", "serial_number"}
)

// scalarTypes accept text only if it is a boolean, a number or a duration.
var scalarTypes = []reflect.Type{reflect.TypeFor[engine.Bool](), reflect.TypeFor[*engine.Bool](), reflect.TypeFor[engine.Int](),
	reflect.TypeFor[*engine.Int](), reflect.TypeFor[engine.Duration](), reflect.TypeFor[*engine.Duration]()}

// declaredPlain reports whether the manifest or the type of a field says that its text is no secret.
func (r Request) declaredPlain(name string) bool {
	return slices.Contains(r.Mount.Manifest.Audit.Public, name) || slices.ContainsFunc(r.Route.Parameters(), func(p engine.Parameter) bool {
		return p.Name == name && !p.InPath && slices.Contains(scalarTypes, p.Type)
	})
}

// show returns a field's value, unless it may be a secret.
func (r Request) show(name string, value any) string {
	_, flag := value.(bool)
	_, number := value.(float64)
	plain := flag || number || sliceops.HasAnyPrefix(name, plainPrefixes) ||
		slices.ContainsFunc(plainSuffixes, func(s string) bool { return name == s || strings.HasSuffix(name, "_"+s) }) || r.declaredPlain(name)
	if text, is := value.(string); is && name == "url" && !r.HashAll &&
		engine.CompileRoutes([]engine.Route{*r.Route}).MayShow(name) { // other routes of the mount may have a secret of this name
		if u, err := url.Parse(text); err == nil && (u.Scheme == "https" || u.Scheme == "http") && !strings.Contains(u.Path, "@") {
			return u.Scheme + "://" + u.Host // the rest may be a credential
		}
	}
	if r.HashAll || !slices.Contains(r.Clear, name) && !(plain && r.Mount.Routes.MayShow(name)) {
		return auditevent.Hidden
	}
	if text, is := value.(string); is {
		return text
	}
	text, err := json.Marshal(value)
	if err != nil {
		return auditevent.Hidden
	}
	return string(text)
}

// issued describes a new credential. A token with a policy that its creator lacks is a grant, too.
func issued(t *tokens.Tx, table *mounts.Table, e event, token *tokens.Token) ([]event, error) {
	if token == nil { // a root token from a ceremony, which the response has only in encoded form
		i := slices.IndexFunc(t.Batch.Operations, func(op fsm.Operation) bool {
			return op.Kind == fsm.OpPutRecord && op.Key[0] == byte(txn.SpaceToken) && (t.Who == nil || !slices.Equal(op.Key, t.Who.Key))
		})
		if i < 0 {
			return []event{e}, nil
		}
		op := t.Batch.Operations[i]
		value, err := t.OpenSealed(seal.TableRecord, op.Key, 0, op.Value)
		if err != nil {
			return nil, err
		}
		token = &tokens.Token{Token: &storev1.Token{}}
		if err := proto.Unmarshal(value, token.Token); err != nil {
			return nil, err
		}
	}
	e.Kind, e.Target, e.Policies = auditevent.Token, token.Bearer(table), token.Policies
	e.Changes = slices.DeleteFunc(e.Changes, func(c auditevent.Change) bool { return c.Field == "policies" })
	known := []string{"default"}
	if t.Who != nil {
		known = append(known, t.Who.Token.AllPolicies()...)
	}
	if gained := without(token.Policies, known); len(gained) > 0 {
		return []event{e, {Action: auditevent.AccessGrant, Kind: e.Kind, Target: e.Target, Policies: gained}}, nil
	}
	return []event{e}, nil
}

// revoked names the holder of a token that is revoked.
func revoked(t *tokens.Tx, table *mounts.Table, e event) (all []event, _ error) {
	for _, op := range t.Batch.Operations {
		if op.Kind != fsm.OpRevokeLease && op.Kind != fsm.OpReleaseLease || op.Key[0] != byte(txn.SpaceToken) {
			continue
		}
		token := &tokens.Token{Token: &storev1.Token{}}
		if found, err := t.Peek(op.Key, token.Token); err != nil {
			return nil, err
		} else if found {
			all = append(all, event{Action: e.Action, Kind: auditevent.Token, Target: token.Bearer(table), Policies: token.Policies})
		}
	}
	if all == nil {
		return []event{e}, nil
	}
	return all, nil
}
