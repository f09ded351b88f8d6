package approle

import (
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

func secretRoutes() []engine.Route {
	const one = "role/{role_name}"
	routes := []engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbList, Path: one + "/secret-id", Summary: "List the accessors of a role's secret ids"}, listAccessors),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one + "/secret-id", Writes: true, Parallel: true,
			Summary: "Generate a secret ID for a role; it is shown only once"}, generate),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one + "/custom-secret-id", Writes: true,
			Summary: "Give a role a secret id of your choice"}, custom),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one + "/secret-id/lookup", Summary: "Describe a secret id"}, lookup),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one + "/secret-id-accessor/lookup",
			Summary: "Describe a secret id by its accessor"}, lookupAccessor),
	}
	for _, verb := range []engine.Verb{engine.VerbWrite, engine.VerbDelete} {
		routes = append(routes,
			engine.NewRoute(engine.Route{Verb: verb, Path: one + "/secret-id/destroy", Writes: true, Summary: "Destroy a secret ID"}, destroy),
			engine.NewRoute(engine.Route{Verb: verb, Path: one + "/secret-id-accessor/destroy", Writes: true,
				Summary: "Destroy a secret ID by its accessor"}, destroyAccessor))
	}
	return routes
}

type listAccessorsRequest struct {
	roleName
	engine.PageRequest
}

// listAccessors includes the secret IDs that have not moved yet, because they can log in too.
func listAccessors(c *engine.Call, q *listAccessorsRequest) (*engine.ListAnswer, error) {
	name, r, err := roles.Need(c, q.Name, "")
	if err != nil {
		return nil, err
	}
	waiting, err := r.waitingAccessors(c, name, string(q.After))
	if err != nil {
		return nil, err
	}
	list, err := q.List(c, accessorsOf(r.UID), "secret id")
	if len(waiting) == 0 || err != nil && !errors.As(err, new(*engine.NotFoundError)) {
		return list, err
	}
	all := sliceops.SortedSet(append(waiting, list.Keys...))
	if q.Limit > 0 && int(q.Limit) < len(all) {
		all = all[:q.Limit]
	}
	return &engine.ListAnswer{Keys: all}, nil
}

type generateRequest struct {
	roleName
	secretFields
}

// generateResponse is the only response that contains a secret ID.
type generateResponse struct {
	SecretID string          `json:"secret_id" secret:"true"`
	Accessor string          `json:"secret_id_accessor"`
	Uses     int64           `json:"secret_id_num_uses"`
	TTL      engine.Duration `json:"secret_id_ttl"`
}

// CredentialAccessor implements engine.Accessible.
func (r *generateResponse) CredentialAccessor() string { return r.Accessor }

func generate(c *engine.Call, q *generateRequest) (*generateResponse, error) {
	id, err := auth.NewUUID(c.Rand)
	if err != nil {
		return nil, err
	}
	_, r, err := roles.Need(c, q.Name, noRole)
	if err != nil {
		return nil, err
	}
	out, s, err := issue(c, r, &q.secretFields, id)
	if err != nil {
		return nil, err
	}
	c.Gives(under(secretsOf(s.uid), s.hash))
	return out, nil
}

// minSecretID is the minimum length in bytes of a custom secret ID. It must be hard to guess, because AppRole has no lockout.
const minSecretID = 12

type customRequest struct {
	roleName
	secretFields
	SecretID engine.Text `json:"secret_id" secret:"true" doc:"the secret id"`
}

func custom(c *engine.Call, q *customRequest) (*generateResponse, error) {
	if q.SecretID == "" {
		return nil, engine.Invalid("missing secret_id")
	}
	if len(q.SecretID) < minSecretID || len(q.SecretID) > maxIDBytes {
		return nil, &engine.InvalidError{Why: `the field "secret_id" must have 12 to 4096 bytes; use a random value`}
	}
	name, r, err := roles.Need(c, q.Name, noRole)
	if err != nil {
		return nil, err
	}
	out, _, err := issue(c, r, &q.secretFields, string(q.SecretID))
	if err != nil {
		return nil, err
	}
	return out, r.retireSecretID(c, name, string(q.SecretID))
}

// issue stages a secret id, and returns what the caller sees of it.
func issue(c *engine.Call, r *role, f *secretFields, id string) (*generateResponse, *secret, error) {
	if !r.BindSecretID {
		return nil, nil, engine.Invalid("the role does not use secret IDs: bind_secret_id is not set")
	}
	s, err := f.newSecret(c, r)
	if err != nil {
		return nil, nil, err
	}
	if err := s.stage(c, id); err != nil {
		return nil, nil, err
	}
	return &generateResponse{id, s.Accessor, s.Uses, s.TTL}, s, nil
}

type secretIDRequest struct {
	roleName
	SecretID engine.Text `json:"secret_id" secret:"true" doc:"the secret id"`
}

type accessorRequest struct {
	roleName
	Accessor engine.Text `json:"secret_id_accessor" doc:"accessor of the secret id"`
}

// secretResponse is what a reader sees of a secret id.
type secretResponse struct {
	Accessor    string            `json:"secret_id_accessor"`
	Uses        int64             `json:"secret_id_num_uses"`
	TTL         engine.Duration   `json:"secret_id_ttl"`
	Created     time.Time         `json:"creation_time"`
	Expires     time.Time         `json:"expiration_time"`
	Updated     time.Time         `json:"last_updated_time"`
	Metadata    map[string]string `json:"metadata"`
	Ranges      engine.Strings    `json:"cidr_list"`
	TokenRanges engine.Strings    `json:"token_bound_cidrs"`
}

func (s *secret) response() *secretResponse {
	if s == nil {
		return nil
	}
	metadata := s.Metadata
	if metadata == nil {
		metadata = map[string]string{} // clients expect an object, not null
	}
	return &secretResponse{s.Accessor, s.Uses, s.TTL, s.Created.UTC(), s.Expires.UTC(), s.Updated.UTC(), metadata, s.Ranges, s.TokenRanges}
}

// bySecretID finds the role of a request, and its secret id; nil: there is none.
func bySecretID(c *engine.Call, q *secretIDRequest) (name string, r *role, s *secret, err error) {
	if name, r, err = roles.Need(c, q.Name, noRole); err != nil {
		return "", nil, nil, err
	}
	if q.SecretID == "" {
		return "", nil, nil, engine.Invalid("missing secret_id")
	}
	if len(q.SecretID) <= maxIDBytes {
		s, err = findSecret(c, r.UID, string(q.SecretID))
	}
	return name, r, s, err
}

func lookup(c *engine.Call, q *secretIDRequest) (*secretResponse, error) {
	name, r, s, err := bySecretID(c, q)
	if err == nil && s == nil && len(q.SecretID) <= maxIDBytes {
		s, err = r.findAtSource(c, name, string(q.SecretID))
	}
	if err != nil {
		return nil, err
	}
	return s.response(), nil // nil if there is none; clients then expect an empty response
}

func destroy(c *engine.Call, q *secretIDRequest) (*struct{}, error) {
	name, r, s, err := bySecretID(c, q)
	switch {
	case err != nil:
		return nil, err
	case s == nil:
		return nil, r.destroyWaiting(c, name, string(q.SecretID))
	}
	return nil, s.remove(c)
}

// findByAccessor finds the role of a request, and the secret id that has its accessor; nil: there is none.
func findByAccessor(c *engine.Call, q *accessorRequest) (name string, r *role, s *secret, err error) {
	if name, r, err = roles.Need(c, q.Name, noRole); err != nil {
		return "", nil, nil, err
	}
	if q.Accessor == "" {
		return "", nil, nil, engine.Invalid("missing secret_id_accessor")
	}
	s, err = byAccessor(c, r.UID, string(q.Accessor))
	return name, r, s, err
}

func errNoAccessor() error {
	return &engine.NotFoundError{What: "secret id: failed to find accessor entry"}
}

// lookupAccessor also describes a secret ID that has not moved yet, because Terraform replaces one that it cannot find.
func lookupAccessor(c *engine.Call, q *accessorRequest) (*secretResponse, error) {
	name, r, s, err := findByAccessor(c, q)
	if err == nil && s == nil {
		s, err = r.accessorAtSource(c, name, string(q.Accessor))
	}
	if err != nil {
		return nil, err
	}
	if s == nil {
		return nil, errNoAccessor()
	}
	return s.response(), nil
}

func destroyAccessor(c *engine.Call, q *accessorRequest) (*struct{}, error) {
	name, r, s, err := findByAccessor(c, q)
	switch {
	case err != nil:
		return nil, err
	case s != nil:
		return nil, s.remove(c)
	}
	if retired, err := r.retireAccessor(c, name, string(q.Accessor)); err != nil || retired {
		return nil, err
	}
	return nil, errNoAccessor()
}
