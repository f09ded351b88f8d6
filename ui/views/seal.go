package views

import (
	"net/http"
	"net/url"
	"strings"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/ui"
)

// Nodes are sealed and unsealed individually, but a load balancer may send a request to any of them. These forms therefore name
// their node, and other nodes reject them.

const unsealHome = clusterHome + "/unseal"

// intendedNode returns this node if the form is meant for it. The link in the form can be trusted, because cross-site forms are
// rejected.
func intendedNode(v *ui.Visit, page string) (answeringNode, error) {
	node, err := answeringNodeOf(v)
	if err != nil || node.NodeID == v.Form.Get("node") {
		return node, err
	}
	return node, &ui.Problem{Status: http.StatusConflict, Title: "The form reached another node", Again: true,
		Text: "Nothing was done. A load balancer sent the form to " + node.Name + ", but it is meant for another node.",
		Link: v.Form.Get("own") + page, Label: "Continue at the node's own address"}
}

// typedShare returns the key share in a form.
func typedShare(v *ui.Visit) string { return strings.TrimSpace(v.Form.Get("share")) }

var errNoShare = ui.Invalid("Enter your key share.")

func showSeal(v *ui.Visit) error {
	node, err := answeringNodeOf(v)
	if err != nil {
		return err
	}
	return v.Show("seal", "Seal "+node.Name, node)
}

func postSeal(v *ui.Visit) error {
	node, err := intendedNode(v, clusterHome+"/seal")
	if err != nil {
		return err
	}
	if err := v.Node().Seal(v.Context(), v.Caller()); err != nil {
		return err
	}
	return v.Redirect(clusterHome, node.Name+" is sealed.")
}

func showUnseal(v *ui.Visit) error {
	node, err := answeringNodeOf(v)
	elsewhere := v.Query("node") != "" && v.Query("node") != node.NodeID
	switch {
	case err != nil:
		return err
	case !node.Initialized:
		return v.Redirect(clusterHome, "")
	case elsewhere && v.Scripted("refresh"):
		return v.Send(nil, "")
	}
	return v.Show("unseal", "Unseal "+node.Name, map[string]any{"Node": node, "Elsewhere": elsewhere, "Follow": unsealAt(node)})
}

func unsealAt(node answeringNode) string { return unsealHome + "?node=" + url.QueryEscape(node.NodeID) }

func postUnseal(v *ui.Visit) error {
	node, err := intendedNode(v, unsealHome)
	if err != nil {
		return err
	}
	share := typedShare(v)
	if share == "" {
		return errNoShare
	}
	result, err := v.Node().Unseal(v.Context(), v.Caller(), &conclavev1.UnsealRequest{Share: share})
	switch {
	case err != nil:
		return err
	case result.ShareProblem != "":
		return ui.Invalid("The share was not needed, but it is not valid: %s.", result.ShareProblem)
	case result.ShareNotNeeded:
		return v.Show("unseal", "Unseal "+node.Name, map[string]any{"Node": node, "Follow": unsealAt(node), "Valid": result.ShareIndex})
	}
	return v.Redirect(unsealAt(node), "")
}

const sealTemplates = `
{{define "meant-node"}}<input type="hidden" name="node" value="{{.NodeID}}"><input type="hidden" name="own" value="{{.HTTPURL}}">{{end}}

{{define "share-field"}}<label>{{.}} <input name="share" type="password" autocomplete="off" maxlength="2048" required></label>{{end}}

{{define "seal"}}
<div class="narrow">
{{template "cluster-crumb"}}
<h1>Seal {{text .Data.Name}}?</h1>
<form method="post" class="card">{{.Hidden}}{{template "meant-node" .Data}}
  <p>The node discards its keys immediately, and stops serving requests. It still votes, and the other nodes keep serving.</p>
  <p><strong>It takes {{count .Data.Threshold "share"}} to unseal it.</strong> Make sure that you can reach the key holders.</p>
  <div class="row"><button class="danger">Seal {{text .Data.Name}}</button> <a class="button" href="/ui/cluster">Cancel</a></div>
</form>
{{if .Data.Indirect}}<p class="quiet">If a load balancer is in front of the nodes, use <a href="{{.Data.HTTPURL}}/ui/cluster/seal">this node's own
  address</a>.</p>{{end}}
</div>
{{end}}

{{define "unseal"}}{{$node := .Data.Node}}
<div class="narrow">
{{template "cluster-crumb"}}
<h1>Unseal {{text $node.Name}}</h1>
{{with .Data.Valid}}<p class="note">Share {{.}} is valid, but was not needed.</p>{{end}}
{{if .Data.Elsewhere}}<p class="note warn">This is not the node that you came from. A share that you submitted there applies only there.</p>{{end}}
<div role="status"><div id="unseal-progress" class="card" data-refresh="{{.Data.Follow}}">
{{if $node.Sealed}}
  <p><strong>{{len $node.ShareIndexes}} of {{count $node.Threshold "share"}} submitted</strong>{{range $i, $n := $node.ShareIndexes}}{{if $i}},
    {{- else}}:{{end}} share {{$n}}{{end}}</p>
  <progress aria-label="Shares submitted" value="{{len $node.ShareIndexes}}" max="{{$node.Threshold}}"></progress>
{{else}}
  <p><strong>{{text $node.Name}} is unsealed.</strong> It needs no further share.</p>
  <p><a href="/ui/cluster">See the cluster</a></p>
{{end}}
</div></div>
{{if $node.Sealed}}
<form method="post" action="/ui/cluster/unseal" class="card">{{.Hidden}}{{template "meant-node" $node}}
  {{template "share-field" "Your share"}}
  <button class="primary">Submit the share</button>
</form>
<p class="quiet">Each key holder submits a share on this page, or with <code>conclave operator unseal</code>. Each node collects shares for itself.
{{if $node.Indirect}}If a load balancer is in front of the nodes, all key holders must use <a href="{{$node.HTTPURL}}/ui/cluster/unseal">this node's own
  address</a>.{{end}}</p>
{{end}}
</div>
{{end}}
`
