package views

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/ui"
)

// A ceremony is an operation that a threshold of key holders authorize by submitting their key shares. Its state is replicated,
// so it can continue on any unsealed node or in the CLI.
//
// Invariant: a share counts only for the parameters that its holder has seen. The form carries the nonce of the parameters shown
// above it, and neither is refreshed. Only the progress is.
type ceremony struct {
	kind  conclavev1.CeremonyKind
	route string // status endpoint

	Home, Title, UnderWay, Command string
}

var (
	rekeyCeremony = &ceremony{conclavev1.CeremonyKind_CEREMONY_KIND_REKEY, "sys/rekey/init",
		clusterHome + "/rekey", "Replace the key shares", "A rekey is in progress.", "conclave operator rekey"}
	rootCeremony = &ceremony{conclavev1.CeremonyKind_CEREMONY_KIND_ROOT_TOKEN, "sys/generate-root/attempt",
		clusterHome + "/root-token", "Generate a root token", "A root token is being generated.", "conclave operator generate-root"}
	peerCeremony = &ceremony{conclavev1.CeremonyKind_CEREMONY_KIND_PEER_UNSEAL, "sys/peer-unseal/attempt",
		clusterHome + "/peer-unseal", "Enable auto-unseal", "Key holders are enabling peer unseal.", "conclave operator peer-unseal enable"}
)

// Root reports whether this generates a root token.
func (c *ceremony) Root() bool { return c.kind == conclavev1.CeremonyKind_CEREMONY_KIND_ROOT_TOKEN }

// Peers reports whether this enables peer unseal.
func (c *ceremony) Peers() bool { return c.kind == conclavev1.CeremonyKind_CEREMONY_KIND_PEER_UNSEAL }

// Rekey reports whether this replaces the key shares.
func (c *ceremony) Rekey() bool { return c.kind == conclavev1.CeremonyKind_CEREMONY_KIND_REKEY }

type ceremonyPage struct {
	*ceremony
	Now  *conclavev1.CeremonyStatus
	Node answeringNode
	// Attempt is the nonce, set once a key holder has taken part. Until then anyone may have started the ceremony and chosen who
	// receives the result.
	Attempt string
	Follow  string // URL for polling the progress

	Moved, Rekeyed bool // since the page was opened
	Counted        bool
	Terms          map[string]string // as submitted
}

type issuedShare struct {
	Number          int
	Text, Recipient string
}

// Handed returns the new key shares of a rekey.
func (p *ceremonyPage) Handed() (all []issuedShare) {
	for i, text := range p.Now.Shares {
		all = append(all, issuedShare{Number: i + 1, Text: text})
		if len(p.Now.Recipients) > 0 {
			all[i].Recipient = p.Now.Recipients[i]
		}
	}
	return all
}

func (c *ceremony) page(v *ui.Visit, now *conclavev1.CeremonyStatus) (*ceremonyPage, error) {
	node, err := answeringNodeOf(v)
	p := &ceremonyPage{ceremony: c, Now: now, Node: node}
	if len(now.Shown) > 0 || now.Verifying {
		p.Attempt = now.Nonce
	}
	seen, generation := p.Attempt, fmt.Sprint(node.ShareGeneration)
	if v.Scripted("refresh") { // a crafted link must not be able to claim that the old shares are invalid
		p.Moved, p.Rekeyed = v.Query("seen") != seen, v.Query("generation") != generation
		seen, generation = v.Query("seen"), v.Query("generation")
	}
	p.Follow = c.Home + "?" + url.Values{"seen": {seen}, "generation": {generation}}.Encode()
	return p, err
}

func (c *ceremony) show(v *ui.Visit) error {
	now, err := ui.Ask[*conclavev1.CeremonyStatus](v, &conclavev1.GetCeremonyRequest{Kind: c.kind})
	if err != nil {
		return err
	}
	p, err := c.page(v, now)
	if err != nil {
		return err
	}
	p.Counted = p.Attempt != "" && v.Query("counted") == p.Attempt
	p.Terms = map[string]string{"shares": v.Form.Get("shares"), "threshold": v.Form.Get("threshold"), "recipients": v.Form.Get("recipients"),
		"from": v.Form.Get("from")}
	return v.Show("ceremony", c.Title, p)
}

func (c *ceremony) post(v *ui.Visit) error {
	now, err := c.step(v)
	switch {
	case err != nil:
		return c.explain(err)
	case !now.Started:
		return v.Redirect(c.Home, "The operation is cancelled.")
	case !now.Complete && now.Otp == "" && len(now.Shares) == 0:
		return v.Redirect(c.Home+"?counted="+url.QueryEscape(now.Nonce), "")
	case c.Peers():
		return v.Show("peer-unseal-result", c.Title, now.PeerUnseal)
	case now.Complete && now.Otp != "": // the threshold is one, so the first key holder is also the last
		return showRootToken(v, now.EncodedToken, now.Otp)
	}
	p, err := c.page(v, now)
	if err != nil { // this response is returned only once, so always show it
		v.Warn("The status of this node is unknown: " + err.Error() + ".")
	}
	if c.Rekey() {
		return v.Show("rekey-result", c.Title, p)
	}
	return v.Show("root-result", c.Title, p)
}

// recipientKey matches one public key in a list: either an armored block or a single word.
var recipientKey = regexp.MustCompile(`(?s)-----BEGIN.*?-----END[^\n]*|\S+`)

func (c *ceremony) step(v *ui.Visit) (*conclavev1.CeremonyStatus, error) {
	share := typedShare(v)
	switch do := v.Form.Get("do"); {
	case do == "cancel":
		return ui.Ask[*conclavev1.CeremonyStatus](v, &conclavev1.CancelCeremonyRequest{Kind: c.kind, Share: share})
	case share == "":
		return nil, errNoShare
	case do == "agree":
		return ui.Ask[*conclavev1.CeremonyStatus](v, &conclavev1.GiveCeremonyShareRequest{Kind: c.kind, Nonce: v.Form.Get("nonce"), Share: share})
	}
	begin := &conclavev1.BeginCeremonyRequest{Kind: c.kind, Share: share, Recipients: recipientKey.FindAllString(v.Form.Get("recipients"), -1)}
	if c.Peers() {
		begin.PeerUnseal = &conclavev1.PeerUnsealTerms{Addresses: namesTyped(v.Form.Get("from"))}
	}
	if c.Rekey() {
		shares, err := strconv.ParseUint(v.Form.Get("shares"), 10, 8)
		threshold, terr := strconv.ParseUint(v.Form.Get("threshold"), 10, 8)
		if err != nil || terr != nil || shares == 0 || threshold == 0 {
			return nil, ui.Invalid("Both numbers must be from 1 to 255.")
		}
		begin.NewShares, begin.NewThreshold = uint32(shares), uint32(threshold)
	}
	return ui.Ask[*conclavev1.CeremonyStatus](v, begin)
}

// explain replaces the default advice where it is wrong for a ceremony step, which cannot simply be retried and which an
// administrator cannot help with.
func (c *ceremony) explain(err error) error {
	var e *core.Error
	switch {
	case !errors.As(err, &e):
	case e.Outcome == conclavev1.Outcome_OUTCOME_UNKNOWN:
		return &ui.Problem{Status: http.StatusConflict, Title: "It is unknown whether your share was accepted", Again: true,
			Text: "The node lost contact with the cluster. If this step should have shown you a password, a token or new shares, " +
				"they are lost: cancel the operation, and start over.",
			Link: c.Home, Label: "See the progress"}
	case ui.Is(err, conclavev1.Reason_REASON_CONFLICT), ui.Denied(err):
		return ui.Invalid("The node says: “%s”. Next step: %s.", e.Message, e.Hint)
	}
	return err
}

const peerUnsealTemplates = `
{{define "peer-unseal-about"}}With peer unseal, a restarted node gets the keys from an unsealed one. So does someone who has stolen its disk and can reach
the cluster, until you remove that node. To also survive a power cut of all nodes, add a KMS, HSM or TPM to the <code>unseal</code> block of their
configuration.{{end}}

{{define "peer-unseal-terms"}}Peers unseal members that were down for less than {{.GetWithin.AsDuration.Hours}} hours{{if .GetNewNodes}}, and new nodes{{end -}}
  , at {{range $i, $a := .GetAddresses}}{{if $i}} or {{end}}{{text $a}}{{else}}any address{{end}}.{{end}}

{{define "peer-unseal-result"}}<div class="narrow">
<h1>Peer unseal is enabled</h1>
<p>{{template "peer-unseal-terms" .Data}} A node that is sealed now needs the key shares once more.</p>
<p><a class="button" href="/ui/cluster">See the cluster</a></p>
</div>{{end}}
`

const ceremonyTemplates = `
{{define "ceremony-progress"}}
<div role="status"><div id="ceremony-progress" data-refresh="{{.Follow}}">
{{if .Rekeyed}}<p class="note good">The new shares are now active, and the old ones no longer unseal a node. <a href="/ui/cluster">See the cluster</a></p>
{{else if and .Moved (not .Attempt)}}<p class="note">This attempt is over: it was completed or cancelled, or it has expired.
  {{if .Rekey}}The old shares are still valid. <a href="{{.Home}}">Start over</a>
    {{- else if .Root}}<a href="{{.Home}}/decode">Decode the token</a>, if you started the attempt.{{end}}</p>
{{else if .Moved}}<p class="note warn">{{if .Now.Verifying}}The new shares were created, and await verification.
  {{- else}}Another key holder has just started an attempt.{{end}} <a href="{{.Home}}">See the current attempt</a></p>
{{else if .Attempt}}<div class="card">
  <p><strong>{{len .Now.Shown}} of {{.Now.Required}} {{if .Now.Verifying}}new shares verified{{else}}shares submitted{{end}}</strong></p>
  <progress aria-label="Shares submitted" value="{{len .Now.Shown}}" max="{{.Now.Required}}"></progress>
  {{range .Now.Shown}}<div class="quiet">Share {{.Index}}, {{time .At.AsTime}}{{with .Address}}, from {{text .}}{{end}}</div>{{end}}
</div>{{end}}
</div></div>
{{end}}

{{define "ceremony"}}
<div class="narrow">
{{template "cluster-crumb"}}
<h1>{{.Data.Title}}</h1>
{{if .Data.Counted}}<p class="note good">Your share was accepted. This page updates as the other key holders submit theirs.</p>{{end}}
{{template "ceremony-progress" .Data}}
{{if .Data.Attempt}}{{template "ceremony-agree" .}}{{else}}{{template "ceremony-begin" .}}{{end}}
<p class="quiet">Each key holder opens this page on any unsealed node, or runs <code>{{.Data.Command}}</code>.
{{if .Data.Root}}If you started the attempt and have the encoded token: <a href="{{.Data.Home}}/decode">decode the token</a>.{{end}}</p>
</div>
{{end}}

{{define "ceremony-begin"}}
{{if .Data.Now.Started}}<p class="note warn">Someone has started this without a share, which anyone can do. If you start here, you replace that attempt.</p>
  {{- end}}
<p>Nothing {{if .Data.Now.Started}}is approved yet{{else}}is in progress{{end}}. It needs {{count .Data.Node.Threshold "share"}} within an hour.
{{if .Data.Rekey}}The last key holder receives the new shares and distributes them. The old ones stay valid until enough new ones are verified here.
{{else if .Data.Peers}}{{template "peer-unseal-about"}}
{{else}}A root token can do everything. Because you start the attempt, only you get the one-time password that decodes it.{{end}}</p>
<form method="post" action="{{.Data.Home}}" class="card" autocomplete="off" spellcheck="false">{{.Hidden}}
  {{if .Data.Rekey}}
  <label>Number of new shares <input name="shares" type="number" min="1" max="255" value="{{or .Data.Terms.shares .Data.Node.Shares}}" required></label>
  <label>How many of them unseal a node <input name="threshold" type="number" min="1" max="255" value="{{or .Data.Terms.threshold .Data.Node.Threshold}}"
    required></label>
  {{end}}
  {{if .Data.Peers}}<label>Networks of the nodes <small>Optional. Only nodes at these addresses are unsealed. Separate several with commas.</small>
    <input name="from" placeholder="10.0.0.0/24" value="{{.Data.Terms.from}}"></label>{{else}}
  <details{{if .Data.Terms.recipients}} open{{end}}><summary>{{if .Data.Rekey}}Encrypt each share to its key holder
    {{- else}}Encrypt the token to a key instead{{end}}</summary>
    <label>Public key{{if .Data.Rekey}}s{{end}} <small>age or PGP{{if .Data.Rekey}}, one for each new share, one below the other{{end}}.</small>
      <textarea class="tall" name="recipients">{{.Data.Terms.recipients}}</textarea></label>
  </details>{{end}}
  {{template "share-field" "Your share"}}
  <button class="primary" name="do" value="begin">Start</button>
</form>
{{end}}

{{define "ceremony-agree"}}{{$now := .Data.Now}}
<form method="post" action="{{.Data.Home}}" class="card">
  <h2>{{if $now.Verifying}}Verify your new share{{else}}What you agree to{{end}}</h2>
  {{.Hidden}}<input type="hidden" name="nonce" value="{{.Data.Attempt}}">
  {{if $now.Verifying}}<p>The new shares were distributed. Enter yours from where you store it. When enough are verified, the old shares stop working.</p>
    {{- end}}
  <dl>
    {{if .Data.Peers}}<dt>Result</dt><dd>{{template "peer-unseal-terms" $now.PeerUnseal}}</dd>{{else}}
    <dt>Result</dt><dd>{{if .Data.Rekey}}{{$now.NewShares}} new shares, of which {{$now.NewThreshold}} unseal a node
      {{- else}}A token that can do everything{{end}}</dd>
    <dt>Readable by</dt><dd>{{range $now.Recipients}}<div class="mono">{{text .}}</div>{{else}}
      {{- if .Data.Rekey}}The key holder with the last old share, who sees all new ones{{else}}The person who started the attempt{{end}}{{end}}</dd>{{end}}
    <dt>Started</dt><dd>{{time $now.BeganAt.AsTime}}{{with $now.BeganFrom}} from {{text .}}{{end}}</dd>
    <dt>Expires</dt><dd>{{time $now.ExpiresAt.AsTime}}</dd>
  </dl>
  {{if and .Data.Rekey (not $now.Verify)}}<p class="note bad">This was started without verification of the new shares.
    The old ones stop working immediately, and if the new ones are lost, nobody can ever unseal a node again.</p>{{end}}
  {{if $now.Verifying}}{{template "share-field" "Your new share"}}{{else}}<p>Submit your share only if you know who started this.</p>
    {{- template "share-field" "Your share"}}{{end}}
  <button class="primary" name="do" value="agree">{{if $now.Verifying}}Verify the share{{else}}Agree{{end}}</button>
</form>
<details><summary>Cancel it</summary>
<form method="post" action="{{.Data.Home}}" class="card">{{.Hidden}}
  <label>A share, to prove that you are a key holder <small>An administrator who is signed in needs none.</small>
    <input name="share" type="password" autocomplete="off" maxlength="2048"></label>
  <button class="danger" name="do" value="cancel">Cancel for all key holders</button>
</form>
</details>
{{end}}

{{define "rekey-result"}}{{$now := .Data.Now}}
<div class="narrow">
<h1>{{if $now.Shares}}The new shares{{else}}The new shares are active{{end}}</h1>
{{if $now.Shares}}
<p class="note warn">They are shown only now. Give each one to its key holder before you leave this page.</p>
{{range .Data.Handed}}<div class="card">
  <div class="top"><h2>Share {{.Number}}</h2><button class="small" data-copy-of="share-{{.Number}}" aria-label="Copy share {{.Number}}" data-script
    hidden>Copy</button></div>
  {{with .Recipient}}<p>It is encrypted to <span class="mono">{{text .}}</span>.</p>{{end}}
  <pre id="share-{{.Number}}" data-secret>{{.Text}}</pre>
</div>{{end}}
{{end}}
{{if $now.Complete}}
<p>From now on {{$now.NewThreshold}} of the {{$now.NewShares}} new shares unseal a node, and the old ones no longer do.</p>
{{range $now.Warnings}}<p class="note warn">{{text .}}</p>{{end}}
<p>Earlier backups still need the old shares. Before you destroy those, save a new one: <code>conclave backup save FILE</code>.</p>
<p><a class="button" href="/ui/cluster">See the cluster</a></p>
{{else}}
<p>The old shares are still valid. They stop working when {{$now.NewThreshold}} of the new ones are verified, by {{time $now.ExpiresAt.AsTime}}.</p>
<p><a class="button primary" href="{{.Data.Home}}">They are distributed: continue to verification</a></p>
{{end}}
</div>
{{end}}
`
