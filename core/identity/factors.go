package identity

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/engine"
)

// These routes configure MFA methods. Users verify their factors at sys/mfa.

type methodFields struct {
	Name        *engine.Text     `json:"method_name" doc:"the name that policies and clients use"`
	Issuer      *engine.Text     `json:"issuer" doc:"the name of the cluster in authenticator apps"`
	Period      *engine.Duration `json:"period" doc:"how long a code is valid; default 30 seconds"`
	KeySize     *engine.Int      `json:"key_size" doc:"size of a secret in bytes; default 20"`
	QRSize      *engine.Int      `json:"qr_size" doc:"approximate width of the QR code in pixels; default 200, 0: no QR code"`
	Algorithm   *engine.Text     `json:"algorithm" doc:"SHA1 by default, SHA256 or SHA512"`
	Digits      *engine.Int      `json:"digits" doc:"6 by default, or 8"`
	Skew        *engine.Int      `json:"skew" doc:"1 (default): also accept the previous and the next code; 0: only the current one"`
	MaxAttempts *engine.Int      `json:"max_validation_attempts" doc:"failures that lock the factor for a minute; each further one doubles the time; default 5"`
	SelfEnrol   *engine.Bool     `json:"enable_self_enrollment" doc:"let users who have no second factor enrol with their password alone"`
	Origins     *engine.Strings  `json:"passkey_origins" doc:"web UI origins at which passkeys are accepted, such as https://conclave.example.com:8200"`
	Lasts       *engine.Duration `json:"proof_ttl" doc:"how long rules with mfa_methods accept a token after its MFA check; default 5 minutes"`
	importedID
}

type methodRequest struct {
	ID engine.Text `json:"method_id" doc:"the method to update; if omitted, the one with the given name, or a new one"`
	methodFields
}

type methodByID struct {
	byID
	methodFields
}

type createdMethod struct {
	ID string `json:"method_id"`
}

type methodResponse struct {
	*factors.Method
	Type      string `json:"type"`
	Namespace string `json:"namespace_id"`
}

func methodRoutes() []engine.Route {
	const totp = "mfa/method/totp"
	all := []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: totp, Writes: true,
			Summary: "Create or update an MFA method"},
			func(c *core.Call, q *methodRequest) (*createdMethod, error) { return q.write(c, string(q.ID)) }),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: totp + "/{id}", Writes: true, Summary: "Update an MFA method by id"},
			func(c *core.Call, q *methodByID) (*createdMethod, error) { return q.write(c, q.ID) }),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: totp + "/{id}", Writes: true,
			Summary: "Delete an MFA method and all enrolments in it"}, removeMethod),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: totp + "/generate", Writes: true,
			Summary: "Enrol the caller, who must not have a second factor yet"},
			func(c *core.Call, q *ownEnrolment) (*factors.Enrolling, error) {
				return generate(c, &enrolmentRequest{q.Method, engine.Text(c.Call.Caller.EntityID)}, true)
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: totp + "/admin-generate", Writes: true,
			Summary: "Enrol an entity, and return its TOTP secret"},
			func(c *core.Call, q *enrolmentRequest) (*factors.Enrolling, error) { return generate(c, q, false) }),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: totp + "/admin-destroy", Writes: true,
			Summary: "Delete an entity's TOTP secret and passkeys, and clear its lockout"},
			func(c *core.Call, q *enrolmentRequest) (*struct{}, error) {
				e, _, err := q.find(c)
				if err != nil {
					return nil, err
				}
				if !e.Enrolled() { // every login name has an implicit entity, even a mistyped one
					c.Warn("this entity had no second factor in this method: check the name")
				}
				c.Factors.Forget(e)
				return nil, nil
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: totp + "/self-enroll", Writes: true, Open: true,
			Summary: "Generate a TOTP secret for a login that is waiting for its first enrolment"}, selfEnrol),
	}
	for _, path := range []string{"mfa/method", totp} {
		all = append(all,
			core.NewRoute(engine.Route{Verb: engine.VerbList, Path: path, Summary: "List the MFA methods"}, listMethods),
			core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: path + "/{id}", Summary: "Read an MFA method"}, readMethod))
	}
	return all
}

func (q methodFields) write(c *core.Call, id string) (*createdMethod, error) {
	rules, err := c.Factors.Rules()
	if err != nil {
		return nil, err
	}
	name := ""
	engine.Set((*engine.Text)(&name), q.Name)
	m := rules.Method(cmp.Or(id, name))
	if m == nil && id != "" {
		return nil, engine.Invalid("there is no method with this id")
	} else if m == nil {
		m = factors.NewMethod()
		if m.ID, err = q.newID(c); err != nil {
			return nil, err
		}
		rules.Methods = append(rules.Methods, m)
	}
	if name != "" {
		if other := rules.Method(name); other != nil && other != m {
			return nil, engine.Invalid("another method has this name already")
		}
		former := m.PolicyName()
		if m.Name, err = auth.FoldName("method", name); err == nil && id != "" && m.Name != former {
			err = controls.Apply(c, controls.DeleteMethod(former))
		}
		if err != nil {
			return nil, err
		}
	}
	engine.Set((*engine.Text)(&m.Issuer), q.Issuer)
	engine.Set((*engine.Text)(&m.Algorithm), q.Algorithm)
	engine.Set(&m.Period, q.Period)
	engine.Set(&m.KeySize, q.KeySize)
	engine.Set(&m.QRSize, q.QRSize)
	engine.Set(&m.Digits, q.Digits)
	engine.Set(&m.Skew, q.Skew)
	engine.Set(&m.MaxAttempts, q.MaxAttempts)
	engine.Set(&m.SelfEnrol, q.SelfEnrol)
	engine.Set(&m.Origins, q.Origins)
	engine.Set(&m.Lasts, q.Lasts)
	m.MaxAttempts = cmp.Or(m.MaxAttempts, 5)
	if why := against(m); why != "" {
		return nil, engine.Invalid("%s", why)
	}
	return &createdMethod{m.ID}, c.Factors.PutRules(rules)
}

func against(m *factors.Method) string {
	period, lasts := time.Duration(m.Period), time.Duration(m.Lasts)
	switch {
	case !fit(m.Issuer) || len(m.Issuer) > 32 || strings.Contains(m.Issuer, ":"):
		return "issuer must be text of 1 to 32 bytes, without a colon"
	case factors.Algorithms[m.Algorithm] == nil:
		return "algorithm must be SHA1, SHA256 or SHA512"
	case period < time.Second || period > 10*time.Minute || period%time.Second != 0:
		return "period must be whole seconds, from 1 to 600"
	case m.KeySize < 16 || m.KeySize > 64, m.Digits != 6 && m.Digits != 8, m.Skew != 0 && m.Skew != 1:
		return "key_size must be from 16 to 64, digits 6 or 8, and skew 0 or 1"
	case m.QRSize < 0 || m.QRSize > 2000, m.MaxAttempts < 1 || m.MaxAttempts > 100:
		return "qr_size must be from 0 to 2000, and max_validation_attempts from 1 to 100"
	case lasts < time.Second || lasts > 24*time.Hour:
		return "proof_ttl must be from a second to a day"
	case len(m.Origins) > 32 || slices.ContainsFunc(m.Origins, func(origin string) bool { return !isOrigin(origin) }):
		return "passkey_origins accepts up to 32 origins as a browser sends them, such as https://conclave.example.com:8200: " +
			"lower-case, with a host name instead of an IP address, without a path and without the port 443"
	}
	return ""
}

func isOrigin(text string) bool {
	u, err := url.Parse(text)
	return err == nil && text == strings.ToLower(u.Scheme+"://"+u.Host) && u.Port() != "443" && !strings.Contains(u.Hostname(), ":") &&
		strings.Trim(u.Hostname(), "0123456789.") != "" && (u.Scheme == "https" || u.Scheme == "http" && u.Hostname() == "localhost")
}

func readMethod(c *core.Call, q *byID) (*methodResponse, error) {
	rules, err := c.Factors.Rules()
	m, err := need(rules.Method(q.ID), err, "method", true)
	return &methodResponse{m, "totp", "root"}, err
}

func listMethods(c *core.Call, _ *struct{}) (*listing, error) {
	rules, err := c.Factors.Rules()
	if err != nil {
		return nil, err
	}
	return list("methods", rules.Methods, func(m *factors.Method) (string, any) { return m.ID, methodResponse{m, "totp", "root"} })
}

func removeMethod(c *core.Call, q *byID) (*struct{}, error) {
	rules, err := c.Factors.Rules()
	m := rules.Method(q.ID)
	if err != nil || m == nil {
		return nil, err
	}
	for _, e := range rules.Enforcements {
		if slices.Contains(e.Methods, m.ID) {
			return nil, engine.Invalid("%s", "the enforcement "+e.Name+" requires this method: delete the enforcement first")
		}
	}
	rules.Methods = slices.DeleteFunc(rules.Methods, func(other *factors.Method) bool { return other == m })
	if err := c.Factors.ForgetAll(m); err != nil {
		return nil, err
	}
	if err := c.Factors.PutRules(rules); err != nil {
		return nil, err
	}
	return nil, controls.Apply(c, controls.DeleteMethod(m.PolicyName()))
}

type ownEnrolment struct {
	Method engine.Text `json:"method_id" doc:"the id of the method, or its name"`
}

type enrolmentRequest struct {
	Method engine.Text `json:"method_id" doc:"the id of the method, or its name"`
	Entity engine.Text `json:"entity_id" doc:"the entity's id or name, or MOUNT/NAME of its login, such as userpass/ann"`
}

// find returns an enrolment, and the account name for the authenticator app.
func (q *enrolmentRequest) find(c *core.Call) (*factors.Enrolment, string, error) {
	rules, err := c.Factors.Rules()
	m, err := need(rules.Method(string(q.Method)), err, "method", false)
	if err != nil {
		return nil, "", err
	}
	who, err := (&finder{c: c}).either(string(q.Entity))
	if err != nil {
		return nil, "", err
	}
	account := who.Name
	if !who.Stored {
		account = who.Aliases[0].Name
	}
	e, err := c.Factors.Enrolment(m, who.ID)
	return e, account, err
}

// generate enrols an entity at once, as in Vault. own means that the entity itself is the caller, and so must have no other
// factor.
func generate(c *core.Call, q *enrolmentRequest, own bool) (*factors.Enrolling, error) {
	e, account, err := q.find(c)
	if err != nil {
		return nil, err
	}
	if len(e.Secret) > 0 {
		c.Warn("Entity already has a secret for MFA method %q", e.Method.Name)
		return nil, nil
	}
	if own {
		if err := c.Factors.MayChange(); err != nil {
			return nil, err
		}
	}
	e.Offered = nil
	if e.Secret, err = c.Factors.DrawSecret(e.Method); err != nil {
		return nil, err
	}
	out, err := e.Method.Enrolling(account, e.Secret)
	if err != nil {
		return out, err
	}
	return out, c.Factors.Save(e)
}

type selfEnrolRequest struct {
	Login  engine.Text `json:"mfa_request_id" secret:"true" doc:"from the login response"`
	Method engine.Text `json:"mfa_method_id" doc:"the id of the method, or its name"`
}

func selfEnrol(c *core.Call, q *selfEnrolRequest) (*factors.Enrolling, error) {
	m, account, secret, err := c.Factors.SelfEnrol(string(q.Login), string(q.Method))
	if err != nil {
		return nil, err
	}
	return m.Enrolling(account, secret)
}
