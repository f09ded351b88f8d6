package approle

import (
	"encoding/hex"
	"fmt"
	"io"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/cutover"
)

// role is the record of a role.
type role struct {
	engine.TokenSettings
	auth.Made
	UID            string          `json:"uid"` // never shown, never given to another role
	RoleID         string          `json:"role_id"`
	BindSecretID   bool            `json:"bind_secret_id"`
	SecretRanges   engine.Strings  `json:"secret_id_bound_cidrs"`
	SecretUses     int64           `json:"secret_id_num_uses"`
	SecretTTL      engine.Duration `json:"secret_id_ttl"`
	LocalSecretIDs bool            `json:"local_secret_ids"`
	Cutover        bool            `json:"cutover,omitempty"` // its secret IDs may still be at the source of a migration
}

// maxIDBytes limits role ids and secret ids that a request chooses.
const maxIDBytes = 4096

var roles = engine.Records[role]{What: "role", Path: "role", Dir: "role", Variable: "{role_name}", Fold: auth.FoldName}

const noRole = "the role does not exist"

func roleIDPath(hash string) engine.Path        { return engine.Path{"role-id", hash} }
func livePath(uid string) engine.Path           { return engine.Path{"live", uid} }
func secretsOf(uid string) engine.Path          { return engine.Path{"secret", uid} }
func accessorsOf(uid string) engine.Path        { return engine.Path{"accessor", uid} }
func under(p engine.Path, n string) engine.Path { return append(p[:len(p):len(p)], n) }

// roleName is in the path of nearly every request.
type roleName struct {
	Name string `path:"role_name" doc:"name of the role"`
}

// roleFields are the fields of a request that change a role; nil: not sent.
type roleFields struct {
	auth.TokenFields
	BindSecretID   *engine.Bool     `json:"bind_secret_id" doc:"whether a login needs a secret id; the default is true"`
	SecretRanges   *engine.Strings  `json:"secret_id_bound_cidrs" doc:"addresses that may log in"`
	OldRanges      *engine.Strings  `json:"bound_cidr_list" doc:"older name of secret_id_bound_cidrs"`
	SecretUses     *engine.Int      `json:"secret_id_num_uses" doc:"how often a secret id may be used; 0: without limit"`
	SecretTTL      *engine.Duration `json:"secret_id_ttl" doc:"TTL of secret IDs; 0: they never expire"`
	RoleID         *engine.Text     `json:"role_id" doc:"an id of your choice; the default is a random one"`
	LocalSecretIDs *engine.Bool     `json:"local_secret_ids" doc:"accepted when a role is created, and ignored"`
}

// apply copies the sent fields, except the role ID, into r, and validates the result.
func (f *roleFields) apply(r *role) (err error) {
	if err := f.TokenFields.Apply(&r.TokenSettings); err != nil {
		return err
	}
	engine.Set((*engine.Bool)(&r.BindSecretID), f.BindSecretID)
	for _, ranges := range []*engine.Strings{f.OldRanges, f.SecretRanges} {
		if ranges == nil {
			continue
		}
		if r.SecretRanges, err = auth.ParseRanges("secret_id_bound_cidrs", *ranges); err != nil {
			return err
		}
	}
	engine.Set((*engine.Int)(&r.SecretUses), f.SecretUses)
	if f.SecretTTL != nil {
		r.SecretTTL = engine.Duration(time.Duration(*f.SecretTTL).Truncate(time.Second))
	}
	return r.check()
}

func (r *role) check() error {
	switch {
	case r.SecretUses < 0:
		return engine.Invalid("the field \"secret_id_num_uses\" is negative")
	case !r.BindSecretID && len(r.SecretRanges) == 0 && len(r.BoundCIDRs) == 0:
		// A role ID is not a secret, so without another constraint anyone could log in.
		return engine.Invalid("a role without bind_secret_id needs secret_id_bound_cidrs or token_bound_cidrs")
	}
	return nil
}

type writeRoleRequest struct {
	roleName
	roleFields
}

type updateRoleRequest struct {
	writeRoleRequest
	Cutover *engine.Bool `json:"cutover" doc:"true, for a new role: accept its secret ids from the source of a cut-over; false: stop that permanently"`
}

func roleRoutes() []engine.Route {
	const one = "role/{role_name}"
	return append(roles.Routes(
		engine.OnRead(roles, "Read a role", showRole),
		engine.OnWrite(roles, "Create a role, or update the given fields", updateRole),
		engine.OnDelete(roles, "Remove a role with its secret ids", deleteRole)),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one + "/role-id", Summary: "Read the id of a role"}, readRoleID),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one + "/role-id", Writes: true,
			Summary: "Give a role an id of your choice"}, writeRoleID),
	)
}

// roleResponse is what a reader sees of a role.
type roleResponse struct {
	engine.TokenSettings
	BindSecretID   bool            `json:"bind_secret_id"`
	SecretRanges   engine.Strings  `json:"secret_id_bound_cidrs"`
	SecretUses     int64           `json:"secret_id_num_uses"`
	SecretTTL      engine.Duration `json:"secret_id_ttl"`
	LocalSecretIDs bool            `json:"local_secret_ids"`
	Cutover        bool            `json:"cutover,omitempty" doc:"a cut-over accepts the role's secret ids from its source"`
}

func showRole(c *engine.Call, name string, r *role) (*roleResponse, error) {
	waiting, err := r.waiting(c, name)
	if err != nil {
		return nil, err
	}
	return &roleResponse{auth.Shown(r.TokenSettings), r.BindSecretID, r.SecretRanges, r.SecretUses, r.SecretTTL, r.LocalSecretIDs, waiting}, nil
}

func updateRole(c *engine.Call, q *updateRoleRequest, name string, r *role) (_ *role, err error) {
	fresh := r == nil
	if fresh {
		if err := q.MayCreate(); err != nil {
			return nil, err
		}
		if r, err = newRole(c); err != nil {
			return nil, err
		}
	}
	if fresh {
		r.Cutover, err = cutover.Admit(c, name, q.Cutover)
	} else if q.Cutover != nil && !*q.Cutover {
		err = r.retire(c, name)
	}
	if err != nil {
		return nil, err
	}
	if q.LocalSecretIDs != nil {
		if !fresh && bool(*q.LocalSecretIDs) != r.LocalSecretIDs {
			return nil, engine.Invalid("local_secret_ids can only be set when a role is created")
		}
		r.LocalSecretIDs = bool(*q.LocalSecretIDs)
	}
	if err := q.apply(r); err != nil {
		return nil, err
	}
	var id string
	engine.Set((*engine.Text)(&id), q.RoleID)
	if fresh {
		if id, err = stageNew(c, r, id); err != nil {
			return nil, err
		}
	}
	if id != "" {
		err = stageRoleID(c, name, r, id)
	}
	return r, err
}

// stageNew stages a new role, and returns its role ID: the given one, or a random one.
func stageNew(c *engine.Call, r *role, id string) (string, error) {
	if err := engine.PutJSON(c, livePath(r.UID), true); err != nil || id != "" {
		return id, err
	}
	return auth.NewUUID(c.Rand)
}

func newRole(c *engine.Call) (*role, error) {
	var uid [12]byte
	if _, err := io.ReadFull(c.Rand, uid[:]); err != nil {
		return nil, fmt.Errorf("generating a role ID: %w", err)
	}
	return &role{Created: c.Now(), UID: hex.EncodeToString(uid[:]), BindSecretID: true}, nil
}

// stageRoleID assigns a new role ID to r. The caller stages r.
func stageRoleID(tx engine.Tx, name string, r *role, id string) error {
	if len(id) > maxIDBytes {
		return engine.Invalid("the field \"role_id\" has more than 4096 bytes")
	}
	if id == r.RoleID {
		return nil
	}
	hash, err := tx.Hash(id)
	if err != nil {
		return err
	}
	holder, err := tx.Record(roleIDPath(hash))
	if err != nil {
		return err
	}
	if holder != nil {
		return engine.Invalid("the role id belongs to another role")
	}
	if err := deleteRoleID(tx, r); err != nil {
		return err
	}
	r.RoleID = id
	return engine.PutJSON(tx, roleIDPath(hash), name)
}

func deleteRoleID(tx engine.Tx, r *role) error {
	if r.RoleID == "" {
		return nil
	}
	hash, err := tx.Hash(r.RoleID)
	if err != nil {
		return err
	}
	return tx.DeleteRecord(roleIDPath(hash))
}

type deleteRoleRequest struct {
	roleName
	auth.RemoveRequest
}

func deleteRole(c *engine.Call, q *deleteRoleRequest, name string, r *role) error {
	q.EndTokens(c, name)
	if r == nil {
		return nil
	}
	if err := deleteRoleID(c, r); err != nil {
		return err
	}
	if err := r.retire(c, name); err != nil {
		return err
	}
	if err := c.DeleteRecord(livePath(r.UID)); err != nil {
		return err
	}
	// Its secret IDs are invalid without the role. Delete as many as fit in one batch; tidy deletes the rest.
	s := sweep{tx: c, left: maxSwept}
	if err := s.remove(r.UID); err != nil {
		return err
	}
	if s.left == 0 {
		c.Warn("The role had many secret IDs. All of them are invalid now; write to tidy/secret-id to delete the rest.")
	}
	return nil
}

type roleIDResponse struct {
	RoleID string `json:"role_id"`
}

func readRoleID(c *engine.Call, q *roleName) (*roleIDResponse, error) {
	_, r, err := roles.Need(c, q.Name, "")
	if err != nil {
		return nil, err
	}
	return &roleIDResponse{r.RoleID}, nil
}

type writeRoleIDRequest struct {
	roleName
	RoleID engine.Text `json:"role_id" doc:"the new role ID"`
}

func writeRoleID(c *engine.Call, q *writeRoleIDRequest) (*struct{}, error) {
	name, r, err := roles.Need(c, q.Name, noRole)
	if err != nil {
		return nil, err
	}
	if q.RoleID == "" {
		return nil, engine.Invalid("missing role_id")
	}
	if err := stageRoleID(c, name, r, string(q.RoleID)); err != nil {
		return nil, err
	}
	return nil, roles.Put(c, name, r)
}
