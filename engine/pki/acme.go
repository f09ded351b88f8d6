package pki

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-secrets/conclave/engine"
)

// The ACME server (RFC 8555). This file has its directories, routing and responses.

// directoryPrefixes are the paths below which Vault has an ACME directory.
var directoryPrefixes = []string{"", "roles/{role}/", "issuer/{issuer_ref}/", "issuer/{issuer_ref}/roles/{role}/"}

type directoryRef struct {
	issuerRef
	Role string `path:"role" optional:"true" doc:"name of the role"`
}

// path returns the directory's path in the mount, with a final slash.
func (q directoryRef) path() string {
	path := "acme/"
	if q.Role != "" {
		path = "roles/" + q.Role + "/" + path
	}
	if q.IssuerRef != "" {
		path = "issuer/" + q.IssuerRef + "/" + path
	}
	return path
}

// A directory is one ACME endpoint during one request. Accounts and their orders belong to the directory at which they were created.
type directory struct {
	c        *engine.Call
	config   *acmeConfig
	path     string
	url      string // ends in a slash
	roleName string // "": any validated name is allowed
	role     *role
	issuer   string // a reference
}

var errNoDirectory = &problem{Status: http.StatusNotFound, Type: "malformed",
	Detail: "there is no such ACME directory: see enabled, default_directory_policy and allowed_roles in the mount's config/acme"}

func (q directoryRef) open(c *engine.Call) (*directory, error) {
	config, err := acmeSetting.load(c)
	if err != nil {
		return nil, err
	}
	cluster, err := clusterSetting.load(c)
	if err != nil {
		return nil, err
	}
	base := string(cluster.Path)
	if i := strings.LastIndex(c.Path, "/"+q.path()); i > 0 { // a client at a former path of the mount has its account's URL there
		base = relocated(base, c.Mount.Path, c.Path[:i+1])
	}
	d := &directory{c: c, config: config, path: q.path(), url: base + "/" + q.path(), roleName: q.Role}
	switch name, byRole := strings.CutPrefix(string(config.DefaultPolicy), "role:"); {
	case !bool(config.Enabled) || cluster.Path == "" || q.IssuerRef != "" && engine.CheckName("issuer", q.IssuerRef) != nil:
		return nil, errNoDirectory
	case q.Role != "":
		if !matchesAny(config.AllowedRoles, q.Role) || engine.CheckName("role", q.Role) != nil {
			return nil, errNoDirectory
		}
	case byRole:
		d.roleName = name
	case name == "forbid":
		return nil, errNoDirectory
	}
	d.role = unrestrictedRole()
	if d.roleName != "" {
		if d.role, err = roles.Get(c, d.roleName); err != nil || d.role == nil {
			return nil, cmp.Or[error](err, errNoDirectory)
		}
	}
	d.issuer = cmp.Or(q.IssuerRef, string(d.role.IssuerRef))
	return d, nil
}

// signingIssuer returns the directory's issuer, if the configuration allows it. That it cannot issue is the server's fault.
func (d *directory) signingIssuer() (*issuer, error) {
	i, err := needIssuer(d.c, d.issuer)
	if err != nil && d.issuer == string(d.role.IssuerRef) { // the client has not chosen it
		return nil, serverFault(err)
	} else if err != nil {
		return nil, err
	}
	allowed := slices.Contains(d.config.AllowedIssuers, "*")
	for n := 0; !allowed && n < len(d.config.AllowedIssuers); n++ {
		other, err := findIssuer(d.c, d.config.AllowedIssuers[n])
		if err != nil {
			return nil, err
		}
		allowed = other != nil && other.ID == i.ID
	}
	if !allowed {
		return nil, engine.Invalid("the directory's issuer is not in allowed_issuers of the mount's config/acme")
	}
	return i, serverFault(i.checkCanIssue(d.c))
}

// A problem is an ACME error (RFC 8555, 6.7).
type problem struct {
	Type   string `json:"type"` // stored and constructed without the URN's prefix
	Detail string `json:"detail"`
	Status int    `json:"status"`

	header     http.Header
	algorithms []jose.SignatureAlgorithm // the ones to use instead (RFC 8555, 6.2)
}

func (p *problem) Error() string { return p.Detail }

// document returns the problem as clients get it.
func (p *problem) document() *problem {
	if p == nil {
		return nil
	}
	return &problem{Type: "urn:ietf:params:acme:error:" + p.Type, Detail: p.Detail, Status: p.Status}
}

// problemStatuses has the status of each type of problem, unless that is 400.
var problemStatuses = map[string]int{"unauthorized": http.StatusForbidden, "orderNotReady": http.StatusForbidden, "rateLimited": http.StatusTooManyRequests,
	"alreadyReplaced": http.StatusConflict, "externalAccountRequired": http.StatusUnauthorized, "serverInternal": http.StatusInternalServerError}

func newProblem(kind, format string, args ...any) *problem {
	return &problem{Type: kind, Detail: fmt.Sprintf(format, args...), Status: cmp.Or(problemStatuses[kind], http.StatusBadRequest)}
}

func malformed(format string, args ...any) *problem { return newProblem("malformed", format, args...) }

var errNoResource = &problem{Status: http.StatusNotFound, Type: "malformed", Detail: "there is no such resource, or it has expired"}

// asProblem gives a rejection by the engine's other code an ACME type. Other errors stay as they are.
func asProblem(kind string, err error) error {
	if rejected, ok := errors.AsType[*engine.InvalidError](err); ok {
		return newProblem(kind, "%s", rejected.Why)
	}
	return err
}

// serverFault is asProblem for a rejection that only the mount's operator can correct.
func serverFault(err error) error { return asProblem("serverInternal", err) }

const jsonType, problemType = "application/json", "application/problem+json"

func jsonResponse(status int, location string, body any) (*engine.Raw, error) {
	raw := &engine.Raw{Status: status, Header: http.Header{}}
	if location != "" {
		raw.Header["Location"] = []string{location}
	}
	var err error
	raw.Body, err = json.Marshal(body)
	return raw, err
}

// serve runs an ACME handler. It adds the headers that every response has, and converts a problem to its document.
func (q directoryRef) serve(c *engine.Call, handle func(*directory) (*engine.Raw, error)) (*engine.Raw, error) {
	var raw *engine.Raw
	d, err := q.open(c)
	if err == nil {
		raw, err = handle(d)
	}
	p, rejected := asProblem("malformed", err).(*problem)
	if rejected {
		raw, err = jsonResponse(p.Status, "", struct {
			*problem
			Algorithms []jose.SignatureAlgorithm `json:"algorithms,omitempty"`
		}{p.document(), p.algorithms})
		maps.Copy(raw.Header, p.header)
	}
	if err != nil {
		return nil, err
	}
	nonce, err := newNonce(c)
	if err != nil {
		return nil, err
	}
	raw.Header["Replay-Nonce"] = []string{nonce}
	if d != nil {
		raw.Header["Link"] = append(raw.Header["Link"], "<"+d.url+`directory>;rel="index"`)
	}
	if rejected {
		raw.ContentType = problemType
		return nil, &engine.ProtocolError{Why: p.Type + ": " + p.Detail, Response: *raw}
	}
	return raw, nil
}

type renewalInfoRequest struct {
	directoryRef
	ID string `path:"id" doc:"the certificate's authority key identifier and serial number, as in RFC 9773"`
}

type resourceRef struct {
	directoryRef
	Resource string `path:"resource" doc:"a resource that the directory or a response has named"`
}

// errNotPOST is the response to a GET of a resource that needs a signed request (RFC 8555, 6.3).
var errNotPOST = &problem{Status: http.StatusMethodNotAllowed, Type: "malformed", header: http.Header{"Allow": {http.MethodPost}},
	Detail: "this resource takes only signed POST requests; read it with an empty payload"}

type acmeRequest struct {
	resourceRef
	flattenedJWS
}

const acmeResourcePath = "acme/{resource...}"

func acmeRoutes() (all []engine.Route) {
	for _, prefix := range directoryPrefixes {
		post := writeRoute(prefix+acmeResourcePath, "Send a signed ACME request")
		post.Open, post.Parallel, post.ContentTypes = true, true, []string{jsonType, pemChainType}
		all = append(all,
			engine.NewRoute(publicRoute(prefix+"acme/directory", "Read the ACME directory", jsonType),
				func(c *engine.Call, q *directoryRef) (*engine.Raw, error) { return q.serve(c, (*directory).describe) }),
			engine.NewRoute(publicRoute(prefix+"acme/new-nonce", "Get an ACME nonce", jsonType), func(c *engine.Call, q *directoryRef) (*engine.Raw, error) {
				return q.serve(c, func(*directory) (*engine.Raw, error) { return &engine.Raw{Header: http.Header{}}, nil })
			}),
			engine.NewRoute(publicRoute(prefix+"acme/renewal-info/{id}", "Read when a certificate should be renewed (ARI)", jsonType),
				func(c *engine.Call, q *renewalInfoRequest) (*engine.Raw, error) {
					return q.serve(c, func(d *directory) (*engine.Raw, error) { return d.renewalInfo(q.ID) })
				}),
			engine.NewRoute(publicRoute(prefix+acmeResourcePath, "Reject an ACME request that is not signed", problemType),
				func(c *engine.Call, q *resourceRef) (*engine.Raw, error) {
					return q.serve(c, func(*directory) (*engine.Raw, error) { return nil, errNotPOST })
				}),
			engine.NewRoute(post, postACME))
	}
	return all
}

func (d *directory) describe() (*engine.Raw, error) {
	type meta struct {
		EAB bool `json:"externalAccountRequired"`
	}
	return jsonResponse(http.StatusOK, "", struct {
		NewNonce    string `json:"newNonce"`
		NewAccount  string `json:"newAccount"`
		NewOrder    string `json:"newOrder"`
		RevokeCert  string `json:"revokeCert"`
		KeyChange   string `json:"keyChange"`
		RenewalInfo string `json:"renewalInfo"`
		Meta        meta   `json:"meta"`
	}{d.url + "new-nonce", d.url + "new-account", d.url + "new-order", d.url + "revoke-cert", d.url + "key-change", d.url + "renewal-info",
		meta{d.config.EABPolicy != eabOptional}})
}

func postACME(c *engine.Call, q *acmeRequest) (*engine.Raw, error) {
	verified := false
	raw, err := q.serve(c, func(d *directory) (*engine.Raw, error) {
		s, err := d.verify(q)
		if err != nil {
			return nil, err
		}
		verified = true
		if s.account != nil {
			s.account.auditAsCaller(c)
		}
		return s.dispatch(q.Resource)
	})
	if _, rejected := err.(*engine.ProtocolError); rejected && verified { // the nonce is used up all the same
		c.Refuse(err)
		return nil, nil
	}
	return raw, err
}

// dispatch runs the handler of a resource. A handler stages nothing before it has decided to succeed, because a rejection is committed
// too.
func (s *signedRequest) dispatch(resource string) (*engine.Raw, error) {
	switch resource {
	case "new-account":
		return s.newAccount()
	case "revoke-cert":
		return s.revokeCertificate()
	}
	if s.account == nil {
		return nil, malformed("this request must have the account's URL as kid, and no jwk")
	}
	switch kind, rest, _ := strings.Cut(resource, "/"); {
	case resource == "key-change":
		return s.changeKey()
	case resource == "new-order":
		return s.newOrder()
	case resource == "orders":
		return s.listOrders()
	case kind == "account":
		return s.updateAccount(rest)
	case kind == "cert":
		return s.downloadCertificate(rest)
	case kind == "order":
		return s.serveOrder(rest)
	}
	return nil, errNoResource
}
