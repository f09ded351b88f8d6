package views

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/ui"
)

const (
	tokensPage      = accessPage + "tokens"
	accessorsPath   = "auth/token/accessors/"
	createTokenPath = "auth/token/create"
)

// tokenPages list, revoke and create tokens. An accessor is enough to revoke its token, so it is sent in forms and never in URLs.
var tokenPages = []ui.Page{
	{Path: tokensPage, Get: listTokens, Post: revokeListedToken},
	{Path: accessPage + "new-token", Get: func(v *ui.Visit) error { return v.Show("new-token", "New token", nil) }, Post: createTypedToken},
}

// tokenAbout is a token's metadata.
type tokenAbout struct {
	Accessor string
	Bearer   string `json:"identity"`
	Policies []string
	More     []string  `json:"identity_policies"`
	End      time.Time `json:"expire_time"` // zero if it never expires
}

// All returns the policies of the token and of its identity.
func (t tokenAbout) All() []string {
	return sliceops.SortedSet(slices.Concat(t.Policies, t.More))
}

func lookUpAccessor(v *ui.Visit, accessor string) (about tokenAbout, err error) {
	_, err = v.Do(ui.Request{Verb: engine.VerbWrite, Path: "auth/token/lookup-accessor",
		Body: map[string]any{"accessor": accessor, "with_identity": true}}, &about)
	return about, err
}

// tokensPerPage is the page size. Each token costs one request.
const tokensPerPage = 50

func listTokens(v *ui.Visit) error {
	accessors, err := v.List(accessorsPath)
	closed := ui.Denied(err)
	if err != nil && !closed {
		return err
	}
	slices.Sort(accessors)
	from, _ := strconv.Atoi(v.Query("from")) // an invalid number means the first page
	from = min(max(from, 0), len(accessors))
	to := min(from+tokensPerPage, len(accessors))
	var tokens []tokenAbout
	for _, accessor := range accessors[from:to] {
		switch about, err := lookUpAccessor(v, accessor); {
		case err == nil:
			tokens = append(tokens, about)
		case ui.Denied(err):
			tokens = append(tokens, tokenAbout{Accessor: accessor})
		case !ui.Is(err, conclavev1.Reason_REASON_INVALID): // otherwise it has expired or been revoked since the listing
			return err
		}
	}
	slices.SortStableFunc(tokens, func(a, b tokenAbout) int { return strings.Compare(a.Bearer, b.Bearer) })
	var own tokenAbout
	if err := v.Read("auth/token/lookup-self", &own); err != nil {
		return err
	}
	return showAccessTab(v, "tokens", "Tokens",
		map[string]any{"Tokens": tokens, "Closed": closed, "Own": own.Accessor, "First": from + 1, "Last": to, "All": len(accessors)})
}

func revokeListedToken(v *ui.Visit) error {
	accessor := strings.TrimSpace(v.Form.Get("accessor"))
	if v.Form.Has("sure") {
		if err := v.Write("auth/token/revoke-accessor", map[string]string{"accessor": accessor}, nil); err != nil {
			return err
		}
		return v.Redirect(tokensPage, "The token is revoked.")
	}
	text := "It is revoked immediately, with its child tokens and their leases, such as database users. This cannot be undone."
	switch about, err := lookUpAccessor(v, accessor); {
	case err == nil:
		text = fmt.Sprintf("This is a token of %q, with the policies %s. %s", about.Bearer, strings.Join(about.All(), ", "), text)
	case ui.Is(err, conclavev1.Reason_REASON_INVALID):
		return ui.Invalid("No token has this accessor. It may have expired or been revoked.")
	case !ui.Denied(err):
		return err
	}
	return confirmation{Text: text, Button: "Revoke the token", Back: tokensPage, Fields: map[string][]string{"accessor": {accessor}}}.ask(v,
		"Revoke this token?")
}

func createTypedToken(v *ui.Visit) error {
	policies, err := policiesTyped(v, nil)
	if err != nil {
		return err
	}
	if len(policies) == 0 { // the token would inherit all of the user's policies
		return ui.Invalid("Enter at least one policy.")
	}
	path := createTokenPath
	if v.Form.Has("orphan") {
		path += "-orphan"
	}
	body := map[string]any{"display_name": v.Form.Get("name"), "policies": policies, "ttl": v.Form.Get("ttl"), "no_identity_policies": true}
	reply, err := v.Do(ui.Request{Verb: engine.VerbWrite, Path: path, Body: body, Once: true}, nil)
	if err != nil {
		return err
	}
	token := newCredential{Value: string(reply.Auth.Text), TTL: reply.Auth.TTL, Policies: reply.Auth.Token.AllPolicies(), Back: tokensPage}
	return token.show(v, "The token is ready")
}

// A newCredential is shown once, because it cannot be retrieved again.
type newCredential struct {
	Value    string
	TTL      time.Duration // 0: it does not expire
	Policies []string      // of a token
	Back     string        // the page that follows
}

// End returns when the credential expires, or the zero time.
func (c newCredential) End() time.Time {
	if c.TTL <= 0 {
		return time.Time{}
	}
	return time.Now().Add(c.TTL)
}

func (c newCredential) show(v *ui.Visit, title string) error {
	return v.Show("credential-once", title, c)
}

const tokenTemplates = `
{{define "tokens"}}{{$d := .Data}}
{{template "access-top" $d}}
<div class="top">
  <span class="quiet">{{if $d.Closed}}You lack permission to list the tokens.
    {{- else}}Each login issues a token. The code below its name is its accessor, which only identifies it. {{if $d.Tokens}}These are {{$d.First}} to
    {{$d.Last}} of {{$d.All}}.{{end}}{{end}}</span>
  <a class="button primary" href="/ui/access/new-token">New token</a>
</div>
<form method="post">{{.Hidden}}
<ul class="list">{{range $d.Tokens}}<li>
  <span>{{text .Bearer}} {{if eq .Accessor $d.Own}}<span class="tag good">yours</span>{{end}}<br><span class="quiet mono">{{.Accessor}}</span></span>
  {{if .Bearer}}<span>{{template "policy-links" .All}}</span>
  <span class="quiet">{{if .End.IsZero}}never expires{{else}}expires {{time .End}}{{end}}</span>{{end}}
  {{if ne .Accessor $d.Own}}<button class="small danger" name="accessor" value="{{.Accessor}}">Revoke<span class="unseen"> {{text .Bearer}} {{.Accessor -}}
    </span></button>{{end}}
</li>{{end}}</ul>
</form>
{{if lt $d.Last $d.All}}<p><a class="button" href="?from={{$d.Last}}">Next tokens</a></p>{{end}}
<details><summary>Find a token by its accessor</summary>
<form method="post" class="card">{{.Hidden}}
  <label>Accessor <small>It identifies a token, but cannot be used to sign in.</small>
    <input name="accessor" value="{{.Typed "accessor" ""}}" maxlength="128" required autocomplete="off" autocapitalize="none"></label>
  <button>Look it up</button>
</form></details>
{{end}}

{{define "new-token"}}
<div class="narrow">
<h1>New token</h1>
<form method="post" class="card">{{.Hidden}}
  <label>Name <small>The audit log shows it.</small><input name="name" value="{{.Typed "name" ""}}" maxlength="128" required autofocus autocomplete="off"
    autocapitalize="none"></label>
  <label>Policies <small>Comma-separated. The token gets these and <code>default</code>, but none of your roles.</small>
    <input name="policies" value="{{.Typed "policies" ""}}" required autocapitalize="none"></label>
  <label>Lifetime <select name="ttl">
    <option value="1h">1 hour</option>
    <option value="24h"{{if .Ticked "ttl" "24h"}} selected{{end}}>1 day</option>
    <option value="168h"{{if .Ticked "ttl" "168h"}} selected{{end}}>7 days</option>
    <option value="720h"{{if .Ticked "ttl" "720h"}} selected{{end}}>30 days</option>
  </select></label>
  <p class="quiet">It expires or is revoked with your own token, even if you choose a longer lifetime. If you signed in with a password,
    it is revoked when you sign out.</p>
  <label><input type="checkbox" name="orphan" value="1"{{if .Ticked "orphan" "1"}} checked{{end}}>Let it outlive my token</label>
  <div class="row"><button class="primary">Create the token</button><a class="button" href="/ui/access/tokens">Cancel</a></div>
</form>
</div>
{{end}}
`
