package kubernetes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/provision"
	"github.com/conclave-secrets/conclave/internal/connection"
)

type credsRequest struct {
	Name        string          `path:"name" doc:"name of the role"`
	Namespace   engine.Text     `json:"kubernetes_namespace" doc:"namespace of the service account; optional if the role allows only one"`
	ClusterWide engine.Bool     `json:"cluster_role_binding" doc:"bind the ClusterRole in all namespaces; the role must allow all"`
	TTL         engine.Duration `json:"ttl" doc:"lifetime of the token; by default the role's"`
	Audiences   engine.Strings  `json:"audiences" doc:"audiences of the token; by default the role's"`
}

type credentials struct {
	Account   string        `json:"service_account_name"`
	Namespace string        `json:"service_account_namespace"`
	Token     engine.Secret `json:"service_account_token" secret:"true"`
	Host      string        `json:"kubernetes_host"`
	CA        string        `json:"kubernetes_ca_cert"`
	Revocable bool          `json:"revocable" doc:"whether revoking the lease invalidates the token"`
}

// created is stored with a lease.
type created struct {
	Host    string    `json:"host"`
	Objects []object  `json:"objects"` // the first is the one whose deletion invalidates the token
	Expires time.Time `json:"expires"` // of the token, by the wall clock
}

// minTokenTTL is the API server's minimum. A lease may be shorter.
const minTokenTTL = 10 * time.Minute

// An order is a checked request for a token.
type order struct {
	role        *role
	namespace   string
	name        string // of the new objects
	clusterWide bool
	ttl         time.Duration
	audiences   []string
}

func issue(c *engine.Call, q *credsRequest) (*credentials, error) {
	return provision.Run(c, func() (*provision.Plan[credentials], *credentials, error) {
		o, err := newOrder(c, q)
		if err != nil {
			return nil, nil, err
		}
		client, err := openCluster(c)
		if err == nil {
			err = o.checkNamespace(c, client)
		}
		if err != nil {
			return nil, nil, err
		}
		undo, err := json.Marshal(created{client.URL, o.objects(), c.Wall(c.Now).Add(max(o.ttl, minTokenTTL) + provision.Timeout)})
		if err != nil {
			return nil, nil, fmt.Errorf("encoding a token's revocation data: %w", err)
		}
		return &provision.Plan[credentials]{System: system, Undo: undo, Create: func(ctx context.Context) (provision.Issued[credentials], error) {
			return o.create(ctx, client)
		}}, nil, nil
	})
}

func newOrder(c *engine.Call, q *credsRequest) (*order, error) {
	_, r, err := roles.Need(c, q.Name, "there is no role of that name")
	if err != nil {
		return nil, err
	}
	o := &order{role: r, namespace: string(q.Namespace), clusterWide: bool(q.ClusterWide), audiences: q.Audiences,
		ttl: cmp.Or(time.Duration(q.TTL), time.Duration(r.DefaultTTL), c.Mount.DefaultTTL, time.Hour)}
	for _, limit := range []time.Duration{time.Duration(r.MaxTTL), c.Mount.MaxTTL} {
		o.ttl = min(o.ttl, cmp.Or(limit, o.ttl))
	}
	if len(o.audiences) == 0 {
		o.audiences = r.Audiences
	}
	if o.namespace == "" && len(r.Namespaces) == 1 && r.Selector == "" {
		o.namespace = r.Namespaces[0]
	}
	switch {
	case !isNamespace(o.namespace):
		return nil, engine.Invalid("kubernetes_namespace must name a namespace")
	case o.clusterWide && (r.RoleType != kindClusterRole || r.Account != ""):
		return nil, engine.Invalid("cluster_role_binding requires a role with kubernetes_role_type=ClusterRole, and without service_account_name")
	case o.clusterWide && !slices.Contains(r.Namespaces, "*"):
		return nil, engine.Invalid("cluster_role_binding grants access to all namespaces, so it requires a role with allowed_kubernetes_namespaces=*")
	case r.Unbound && o.ttl < minTokenTTL:
		return nil, engine.Invalid("an unbound token is valid for at least 10 minutes: raise ttl")
	}
	o.name, err = r.objectName(c, q.Name)
	return o, err
}

type labelsQuestion struct{ host, namespace string }

func (o *order) checkNamespace(c *engine.Call, client *connection.Client) error {
	if slices.Contains(o.role.Namespaces, "*") || slices.Contains(o.role.Namespaces, o.namespace) {
		return nil
	}
	denied := engine.Invalid("the role does not allow the namespace in kubernetes_namespace")
	if o.role.Selector == "" {
		return denied
	}
	selector, err := o.role.selector()
	if err != nil {
		return err
	}
	found, err := engine.Ask(c, labelsQuestion{client.URL, o.namespace}, func(ctx context.Context, q labelsQuestion) (labels.Set, error) {
		a, err := connect(client)
		if err != nil {
			return nil, err
		}
		var namespace corev1.Namespace
		err = a.send(ctx, "get namespaces", a.request(http.MethodGet, object{Resource: namespaces}).Name(q.namespace), &namespace)
		return namespace.Labels, err
	})
	if hasStatus(err, http.StatusNotFound) || err == nil && !selector.Matches(found) {
		return denied
	}
	return err
}

// objects returns what the order creates, in that order.
func (o *order) objects() []object {
	switch r := o.role; {
	case r.Unbound:
		return nil
	case r.Account != "":
		return []object{{secrets, o.namespace, o.name}}
	}
	all := []object{{serviceAccounts, o.namespace, o.name}}
	if o.role.Rules != "" && o.role.RoleType == kindRole {
		all = append(all, object{rbacRoles, o.namespace, o.name})
	} else if o.role.Rules != "" {
		all = append(all, object{clusterRoles, "", o.name})
	}
	if o.clusterWide {
		return append(all, object{clusterRoleBindings, "", o.name})
	}
	return append(all, object{roleBindings, o.namespace, o.name})
}

func (o *order) create(ctx context.Context, client *connection.Client) (out provision.Issued[credentials], _ error) {
	a, err := connect(client)
	if err != nil {
		return out, err
	}
	lifetime := max(o.ttl, minTokenTTL)
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{Audiences: o.audiences,
		ExpirationSeconds: new(int64(lifetime / time.Second))}}
	for _, at := range o.objects() {
		if err := o.createObject(ctx, a, at, &request.Spec); err != nil {
			return out, err
		}
	}
	account := cmp.Or(o.role.Account, o.name)
	post := a.request(http.MethodPost, object{Resource: serviceAccounts, Namespace: o.namespace}).Name(account).SubResource("token")
	request.APIVersion, request.Kind = authenticationv1.SchemeGroupVersion.String(), "TokenRequest"
	body, err := json.Marshal(request) // the client would encode it as a type of core/v1
	if err != nil {
		return out, fmt.Errorf("encoding a token request: %w", err)
	}
	if err := a.send(ctx, "create serviceaccounts/token", post.SetHeader("Content-Type", "application/json").Body(body), request); err != nil {
		return out, err
	}
	if request.Status.Token == "" {
		return out, &engine.OutsideError{System: system, Why: "it returned no token: check kubernetes_host"}
	}
	out.TTL = o.ttl
	if granted := request.Spec.ExpirationSeconds; granted != nil && *granted > 0 { // the API server may have a lower maximum
		out.TTL = min(o.ttl, time.Duration(*granted)*time.Second)
	}
	out.MaxTTL = out.TTL
	out.Response = &credentials{account, o.namespace, engine.Secret(request.Status.Token), client.URL, client.Authority, !o.role.Unbound}
	if o.role.Unbound {
		out.Irrevocable = kindUnbound
		out.Warnings = []string{"This token is unbound: it stays valid until it expires, even if the lease is revoked."}
	}
	return out, nil
}

// createObject creates one object. If that is a Secret, it binds the token to it.
func (o *order) createObject(ctx context.Context, a *api, at object, token *authenticationv1.TokenRequestSpec) error {
	meta := metav1.ObjectMeta{Name: at.Name, Namespace: at.Namespace, Annotations: maps.Clone(o.role.Annotations),
		Labels: labels.Merge(labels.Set(o.role.Labels), labels.Set{"app.kubernetes.io/managed-by": "conclave"})}
	subjects := []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Name: o.name, Namespace: o.namespace}}
	bound := rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: o.role.RoleType, Name: cmp.Or(o.role.RoleName, o.name)}
	rules, err := o.role.rules()
	if err != nil {
		return err
	}
	switch at.Resource {
	case serviceAccounts:
		return a.create(ctx, at, &corev1.ServiceAccount{ObjectMeta: meta})
	case rbacRoles:
		return a.create(ctx, at, &rbacv1.Role{ObjectMeta: meta, Rules: rules})
	case clusterRoles:
		return a.create(ctx, at, &rbacv1.ClusterRole{ObjectMeta: meta, Rules: rules})
	case roleBindings:
		return a.create(ctx, at, &rbacv1.RoleBinding{ObjectMeta: meta, Subjects: subjects, RoleRef: bound})
	case clusterRoleBindings:
		return a.create(ctx, at, &rbacv1.ClusterRoleBinding{ObjectMeta: meta, Subjects: subjects, RoleRef: bound})
	}
	secret := &corev1.Secret{ObjectMeta: meta}
	if err = a.create(ctx, at, secret); hasStatus(err, http.StatusForbidden) {
		return &engine.OutsideError{System: system, Refused: true, Cause: err, Why: "create secrets was denied, and a token can be revoked only if it " +
			"is bound to a Secret: allow the engine to create and delete secrets, or write the role with unbound_tokens=true"}
	}
	token.BoundObjectRef = &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Secret", Name: at.Name, UID: secret.UID}
	return err
}

// Undo implements engine.Effects. It tries every object, even if one cannot be deleted.
func (backend) Undo(c *engine.Call, undo []byte) (func(context.Context) error, error) {
	var made created
	if json.Unmarshal(undo, &made) != nil {
		return nil, errors.New("reading a token's revocation data: it is damaged")
	}
	if len(made.Objects) == 0 {
		return func(context.Context) error { return nil }, nil
	}
	client, err := openCluster(c)
	if err != nil {
		return nil, err
	}
	elsewhere := client.URL != made.Host && c.Wall(c.Now).Before(made.Expires)
	return func(ctx context.Context) (first error) {
		ctx, cancel := context.WithTimeout(ctx, provision.Timeout)
		defer cancel()
		a, err := connect(client)
		if err != nil {
			return err
		}
		for i, at := range made.Objects {
			switch err := a.send(ctx, "delete "+at.Resource, a.request(http.MethodDelete, at).Name(at.Name), nil); {
			case !hasStatus(err, http.StatusNotFound):
				first = cmp.Or(first, err)
			case i == 0 && elsewhere:
				return &engine.OutsideError{System: system, Refused: true,
					Why: "the token is from " + made.Host + ", but the mount now uses another API server: it stays valid until it expires"}
			}
		}
		return first
	}, nil
}

// Renew implements engine.Effects.
func (backend) Renew(*engine.Call, []byte, time.Time) (func(context.Context) error, error) {
	return nil, engine.Invalid("a service account token cannot be renewed: request a new one")
}
