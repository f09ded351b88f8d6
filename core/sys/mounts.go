package sys

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/format/fieldlimit"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// mountKind is one of the two kinds of mounts, which have the same routes: engines under sys/mounts, and auth
// methods under sys/auth.
type mountKind struct {
	route  string // "mounts" or "auth"
	prefix string // what the paths of its mounts start with
	noun   string // what is mounted, for summaries
}

var mountKinds = []mountKind{
	{route: "mounts", noun: "secret engine"},
	{route: "auth", prefix: "auth/", noun: "auth method"},
}

// fixed has the mounts that every cluster has. They cannot be moved or disabled.
var fixed = map[string]bool{mounts.SystemPath: true, "cubbyhole/": true, "auth/token/": true}

// singletons are the types of fixed mounts. They cannot be mounted anywhere else, because policies protect the
// administration by its path.
var singletons = map[string]bool{"system": true, "cubbyhole": true, "token": true, "identity": true}

// Mountable reports whether clients may mount a type.
func Mountable(kind string) bool { return !singletons[kind] }

// maxMountPath bounds the path of a mount, in bytes.
const maxMountPath = 256

// path validates a mount path from a client, and returns its form in the mount table.
func (h mountKind) path(sent string) (string, error) {
	p, err := engine.ParsePath(strings.Trim(sent, "/"), maxMountPath)
	if err != nil {
		return "", err
	}
	// Rules would read these characters as patterns, so a rule for such a mount would match others, too.
	if slices.Contains(p, "+") || strings.ContainsFunc(sent, func(r rune) bool { return r == '*' || unicode.Is(unicode.Cf, r) }) {
		return "", engine.Invalid("a mount path must not contain *, a + segment or invisible characters")
	}
	path := h.prefix + p.String() + "/"
	if h.prefix == "" && (strings.HasPrefix(path, "auth/") || path == mounts.SystemPath) {
		return "", engine.Invalid("cannot mount in %q", path)
	}
	return path, nil
}

// has reports whether a mount is of this kind.
func (h mountKind) has(row *storev1.Mount) bool {
	return strings.HasPrefix(row.Path, "auth/") == (h.prefix != "")
}

// mountKindOf returns the kind of a mount.
func mountKindOf(row *storev1.Mount) mountKind {
	if mountKinds[1].has(row) {
		return mountKinds[1]
	}
	return mountKinds[0]
}

type mountPath struct {
	Path string `path:"path" doc:"where it is mounted"`
}

type mountConfig struct {
	DefaultLeaseTTL   leaseTTL        `json:"default_lease_ttl" doc:"default TTL; 0, -1 or system: the system default; empty: unchanged"`
	MaxLeaseTTL       leaseTTL        `json:"max_lease_ttl" doc:"maximum TTL; 0, -1 or system: the system maximum; empty: unchanged"`
	Description       *string         `json:"description" limit:"4KiB" doc:"a human-readable description"`
	ListingVisibility *string         `json:"listing_visibility" doc:"unauth: list the mount to unauthenticated clients"`
	TokenType         *string         `json:"token_type" doc:"the type of tokens that an auth method issues"`
	Options           engine.Map      `json:"options" limit:"4KiB" doc:"options specific to the mount's type"`
	AuditRequestKeys  *engine.Strings `json:"audit_non_hmac_request_keys" limit:"4KiB" doc:"request fields that the audit log records unhashed"`
	AuditResponseKeys *engine.Strings `json:"audit_non_hmac_response_keys" limit:"4KiB" doc:"response fields that the audit log records unhashed"`
	Lockout           *lockoutConfig  `json:"user_lockout_config" doc:"lockout settings of a userpass auth method"`
	RequestHeaders    *engine.Strings `json:"passthrough_request_headers" limit:"4KiB" doc:"stored but ignored: no engine reads headers"`
	ResponseHeaders   *engine.Strings `json:"allowed_response_headers" limit:"4KiB" doc:"stored but ignored: no engine sets headers"`
	ForceNoCache      *engine.Bool    `json:"force_no_cache" doc:"stored but ignored: responses are never cached"`
}

// A leaseTTL is a number of seconds or a duration such as 1h. Clients that tune one of the two TTLs send the
// other one empty.
type leaseTTL = engine.Text

// setTTL sets a TTL if one was sent.
func setTTL(ttl **durationpb.Duration, name string, sent leaseTTL) error {
	switch sent {
	case "":
		return nil
	case "system", "-1":
		sent = "0"
	}
	d, err := engine.ParseDuration(string(sent))
	if err != nil {
		return engine.Invalid("the field %q %v", name, err)
	}
	*ttl = durationpb.New(d)
	return nil
}

type enableMount struct {
	mountPath
	Type        string      `json:"type" doc:"the type of engine or auth method"`
	Description string      `json:"description" limit:"4KiB" doc:"a human-readable description"`
	Config      mountConfig `json:"config" limit:"16KiB" doc:"TTLs and visibility, as for tune"`
	Options     engine.Map  `json:"options" limit:"4KiB" doc:"options specific to the mount's type"`
	Local       engine.Bool `json:"local" doc:"stored but ignored: each cluster has its own mounts"`
	SealWrap    engine.Bool `json:"seal_wrap" doc:"stored but ignored: everything is encrypted"`
	Entropy     engine.Bool `json:"external_entropy_access" doc:"accepted for Vault's clients; no effect"`
	Accessor    engine.Text `json:"import_accessor" doc:"for migrations, with a root token: the accessor that the mount had in Vault"`
}

var accessorPattern = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,63}_[0-9a-f]{8}$`)

// checkAccessor allows only root to choose an accessor, because aliases and policies may still refer to that of a disabled mount.
func (r *enableMount) checkAccessor(c *core.Call) error {
	switch _, root := c.CallerPolicies(); {
	case r.Accessor == "":
	case !root:
		return fault.Denied("import_accessor requires a root token")
	case c.Upkeep.View.FeatureLevel() < levels.Revocation: // an earlier release would match the mount's aliases differently
		return engine.Invalid("a node of an earlier release does not support import_accessor: upgrade all nodes first")
	case !accessorPattern.MatchString(string(r.Accessor)):
		return engine.Invalid("import_accessor must have the form auth_userpass_0123abcd")
	}
	return nil
}

func (m *mountConfig) apply(row *storev1.Mount, declared manifest.Traits) error {
	if err := setTTL(&row.DefaultTtl, "default_lease_ttl", m.DefaultLeaseTTL); err != nil {
		return err
	}
	if err := setTTL(&row.MaxTtl, "max_lease_ttl", m.MaxLeaseTTL); err != nil {
		return err
	}
	if row.MaxTtl.AsDuration() > 0 && row.DefaultTtl.AsDuration() > row.MaxTtl.AsDuration() {
		return engine.Invalid("default_lease_ttl is above max_lease_ttl")
	}
	if m.Description != nil {
		row.Description = *m.Description
	}
	if m.ListingVisibility != nil {
		if !slices.Contains([]string{"", "hidden", "unauth"}, *m.ListingVisibility) {
			return engine.Invalid("listing_visibility must be hidden or unauth")
		}
		row.ListingVisibility = *m.ListingVisibility
	}
	if m.TokenType != nil {
		if !slices.Contains([]string{"", "default-service", "default-batch", "service", "batch"}, *m.TokenType) {
			return engine.Invalid("token_type must be default-service, default-batch, service or batch")
		}
		row.TokenType = *m.TokenType
	}
	if err := m.Lockout.apply(row, declared.Login); err != nil {
		return err
	}
	if m.AuditRequestKeys != nil {
		row.AuditClearRequestKeys = *m.AuditRequestKeys
	}
	if m.AuditResponseKeys != nil {
		row.AuditClearResponseKeys = *m.AuditResponseKeys
	}
	if m.RequestHeaders != nil {
		row.PassthroughRequestHeaders = *m.RequestHeaders
	}
	if m.ResponseHeaders != nil {
		row.AllowedResponseHeaders = *m.ResponseHeaders
	}
	if m.ForceNoCache != nil {
		row.ForceNoCache = bool(*m.ForceNoCache)
	}
	return mergeOptions(row, m.Options)
}

// maxOptions limits the options of a mount, which each tune adds to.
const maxOptions fieldlimit.Bytes = 4 << 10

// mergeOptions sets the options that were sent. Options that an earlier release stored above the limit may stay or shrink.
func mergeOptions(row *storev1.Mount, sent map[string]string) error {
	size := func() (n fieldlimit.Bytes) {
		for k, v := range row.Options {
			n += fieldlimit.Bytes(len(k) + len(v))
		}
		return n
	}
	before := size()
	for k, v := range sent {
		if row.Options[k] != v {
			row.Options = with(row.Options, k, v)
		}
	}
	if size() > max(before, maxOptions) {
		return engine.Invalid("the mount's options would be larger than their limit of %v: send fewer or shorter ones", maxOptions)
	}
	return nil
}

// checkOptions validates the options of a request. current is nil for a new mount.
func checkOptions(c *core.Call, declared manifest.Traits, current, sent map[string]string) error {
	if declared.CheckOptions == nil {
		return nil
	}
	return declared.CheckOptions(c.Call, current, sent)
}

// mountData is a mount as responses show it.
type mountData struct {
	Type                  string            `json:"type"`
	Description           string            `json:"description"`
	Accessor              string            `json:"accessor" doc:"identifies the mount, for example in aliases and policy templates"`
	UUID                  string            `json:"uuid"`
	Local                 bool              `json:"local"`
	SealWrap              bool              `json:"seal_wrap"`
	ExternalEntropyAccess bool              `json:"external_entropy_access" doc:"always false; for Vault's clients"`
	Options               map[string]string `json:"options"`
	Config                mountConfigData   `json:"config"`
	PluginVersion         string            `json:"plugin_version" doc:"always empty; for Vault's clients"`
	RunningVersion        string            `json:"running_plugin_version" doc:"always empty; for Vault's clients"`
	RunningSHA256         string            `json:"running_sha256" doc:"always empty; for Vault's clients"`
	DeprecationStatus     string            `json:"deprecation_status"`
}

type mountConfigData struct {
	lockoutData
	DefaultLeaseTTL   int64    `json:"default_lease_ttl" doc:"in seconds"`
	MaxLeaseTTL       int64    `json:"max_lease_ttl" doc:"in seconds"`
	ForceNoCache      bool     `json:"force_no_cache"`
	ListingVisibility string   `json:"listing_visibility,omitempty"`
	TokenType         string   `json:"token_type,omitempty"`
	AuditRequestKeys  []string `json:"audit_non_hmac_request_keys,omitempty" doc:"request fields that the audit log records in clear text"`
	AuditResponseKeys []string `json:"audit_non_hmac_response_keys,omitempty" doc:"response fields that the audit log records in clear text"`
	RequestHeaders    []string `json:"passthrough_request_headers,omitempty"`
	ResponseHeaders   []string `json:"allowed_response_headers,omitempty"`
}

type tuneData struct {
	mountConfigData
	Description string            `json:"description"`
	Options     map[string]string `json:"options"`
}

func (h mountKind) show(row *storev1.Mount) *mountData {
	return &mountData{Type: row.Type, Description: row.Description, Accessor: row.Accessor, UUID: row.Id, Local: row.Local, SealWrap: row.SealWrap,
		Options: options(row), Config: h.config(row), DeprecationStatus: "supported"}
}

// showAsWritten is show with the type that the mount was created with. Terraform replaces a mount whose type reads back differently.
// Clients choose their paths by the type in internal/ui/mounts, so that is always the engine's.
func (h mountKind) showAsWritten(row *storev1.Mount) *mountData {
	shown := h.show(row)
	shown.Type = cmp.Or(row.WrittenType, row.Type)
	return shown
}

func options(row *storev1.Mount) map[string]string {
	if len(row.Options) == 0 {
		return nil
	}
	return maps.Clone(row.Options)
}

func (h mountKind) config(row *storev1.Mount) mountConfigData {
	c := mountConfigData{
		DefaultLeaseTTL: seconds(row.DefaultTtl), MaxLeaseTTL: seconds(row.MaxTtl), ListingVisibility: row.ListingVisibility,
		TokenType: row.TokenType, AuditRequestKeys: row.AuditClearRequestKeys, AuditResponseKeys: row.AuditClearResponseKeys,
		RequestHeaders: row.PassthroughRequestHeaders, ResponseHeaders: row.AllowedResponseHeaders, ForceNoCache: row.ForceNoCache,

		lockoutData: showLockout(row)}
	if h.prefix != "" && c.TokenType == "" {
		c.TokenType = "default-service"
	}
	return c
}

func seconds(d *durationpb.Duration) int64 { return int64(d.AsDuration() / time.Second) }

// mountTableLock is the write lock of all changes to mounts, because they all change the same record.
const mountTableLock = "mounts"

// mountTable has the mounts of one kind, by path.
type mountTable map[string]*mountData

func mountRoutes() []engine.Route {
	var routes []engine.Route
	for _, h := range mountKinds {
		one := h.route + "/{path...}"
		routes = append(routes,
			core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: h.route, Summary: "List what is mounted."}, h.list),
			core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one, Writes: true, Together: mountTableLock,
				Summary: "Mount a " + h.noun + ".", Sudo: h.prefix != ""}, h.enable),
			core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one, Summary: "Describe a mount."}, h.read),
			core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one + "/tune", Writes: true, Together: mountTableLock,
				Summary: "Tune a mount.", Sudo: h.prefix != ""}, h.tune),
			core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one + "/tune", Summary: "Read the tuning of a mount.", Sudo: h.prefix != ""}, h.tuning),
			core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: one, Writes: true, Together: mountTableLock,
				Summary: "Disable a mount: revoke its tokens and leases, and delete its data.", Sudo: h.prefix != ""}, h.disable),
		)
	}
	// Clients also read an auth method under sys/mounts, where that needs no sudo.
	const older, proper = "mounts/auth/{path...}", "auth/{path...}"
	methods := mountKinds[1]
	routes = append(routes,
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: older, Replaced: proper, Summary: "Describe an auth method."}, methods.read),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: older + "/tune", Replaced: proper + "/tune", Writes: true,
			Together: mountTableLock, Summary: "Tune an auth method."}, methods.tune),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: older + "/tune", Replaced: proper + "/tune", Summary: "Read the tuning of an auth method."},
			methods.tuning),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "remount", Writes: true, Together: mountTableLock, Sudo: true, Summary: "Move a mount."},
			remount),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "remount/status/{id}",
			Summary: "Read the status of a move. A move is complete when its request returns."},
			remountStatus),
	)
	return append(engine.Each(routes, atTop),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "internal/ui/mounts", Anonymous: true, ByDefault: true,
			Summary: "List the mounts that the caller may use; without a token, those with listing_visibility unauth."}, visible),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "internal/ui/mounts/{path...}", ByDefault: true, Filtered: true,
			Summary: "Describe the mount that contains a path."}, preflight),
	)
}

func (h mountKind) list(c *core.Call, _ *struct{}) (*mountTable, error) {
	rows, err := c.Mounts.Mounts()
	if err != nil {
		return nil, err
	}
	table := mountTable{}
	for _, row := range rows {
		if h.has(row) {
			table[strings.TrimPrefix(row.Path, h.prefix)] = h.showAsWritten(row)
		}
	}
	return &table, nil
}

// find returns the mount at a path that a client has sent.
func (h mountKind) find(c *core.Call, sent string) (*storev1.Mount, error) {
	path, err := h.path(sent)
	if err != nil {
		return nil, err
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	if m, _ := table.Find(path); m != nil && m.Path == path {
		return m.Row, nil
	}
	if h.prefix != "" {
		return nil, engine.Invalid("No auth engine at %s", strings.TrimPrefix(path, h.prefix))
	}
	return nil, engine.Invalid("No secret engine mount at %s", path)
}

func (h mountKind) read(c *core.Call, r *mountPath) (*mountData, error) {
	row, err := h.find(c, r.Path)
	if err != nil {
		return nil, err
	}
	return mountKindOf(row).showAsWritten(row), nil
}

// tuning returns the effective values, with the system defaults where the mount has none.
func (h mountKind) tuning(c *core.Call, r *mountPath) (*tuneData, error) {
	row, err := h.find(c, r.Path)
	if err != nil {
		return nil, err
	}
	data := &tuneData{mountKindOf(row).config(row), row.Description, options(row)}
	if data.DefaultLeaseTTL == 0 {
		data.DefaultLeaseTTL = int64(mounts.SystemTTL / time.Second)
	}
	if data.MaxLeaseTTL == 0 {
		data.MaxLeaseTTL = int64(mounts.SystemTTL / time.Second)
	}
	return data, nil
}

type tuneMount struct {
	mountPath
	mountConfig
}

func (h mountKind) tune(c *core.Call, r *tuneMount) (*none, error) {
	row, err := h.find(c, r.Path)
	if err != nil {
		return nil, err
	}
	declared, current := c.Mounts.Cache.Catalog.Manifest(row).Traits, map[string]string{}
	maps.Copy(current, row.Options)
	if err := checkOptions(c, declared, current, r.Options); err != nil {
		return nil, err
	}
	converted := false
	err = c.Mounts.Change(row.Path, func(row *storev1.Mount) error {
		err := r.apply(row, declared)
		converted = !declared.Versioned && c.Mounts.Cache.Catalog.Manifest(row).Versioned
		return err
	})
	if err != nil || !converted {
		return nil, err
	}
	return nil, controls.Apply(c, controls.ConvertKV(row))
}

func (h mountKind) enable(c *core.Call, r *enableMount) (*none, error) {
	path, err := h.path(r.Path)
	if err != nil {
		return nil, err
	}
	row := &storev1.Mount{Path: path, Type: r.Type, Description: r.Description, Options: maps.Clone(map[string]string(r.Options)),
		Local: bool(r.Local), SealWrap: bool(r.SealWrap), Accessor: string(r.Accessor)}
	switch row.Type { // older names
	case "kv-v2":
		row.Type, row.Options = "kv", with(row.Options, "version", "2")
	case "kv-v1":
		row.Type, row.Options = "kv", with(row.Options, "version", "1")
	case "generic":
		row.Type = "kv"
		if c.Upkeep.View.FeatureLevel() >= levels.WrittenType {
			row.WrittenType = r.Type
		} else {
			c.Warn("the mount reads back as kv, because a node runs an earlier release: use the type kv in Terraform, or it replaces the mount")
		}
	case "openldap":
		if !strings.HasPrefix(path, mounts.AuthPrefix) {
			row.Type = "ldap"
		}
	case "":
		return nil, engine.Invalid("backend type must be specified as a string")
	}
	declared := c.Mounts.Cache.Catalog.Manifest(row).Traits
	if err := r.checkAccessor(c); err != nil {
		return nil, err
	}
	if err := checkOptions(c, declared, nil, row.Options); err != nil {
		return nil, err
	}
	if !Mountable(row.Type) {
		return nil, engine.Invalid("mount type of %q is not mountable", row.Type)
	}
	config := r.Config
	config.Options = nil
	if err := config.apply(row, declared); err != nil {
		return nil, err
	}
	conflict, err := c.Mounts.Enable(row)
	switch {
	case errors.Is(err, mounts.ErrPathInUse):
		return nil, inUse(strings.TrimPrefix(conflict, h.prefix))
	case errors.Is(err, mounts.ErrUnknownType):
		return nil, &engine.InvalidError{Why: "plugin not found in the catalog: " + strconv.QuoteToASCII(r.Type)}
	case err != nil:
		return nil, err
	}
	return nil, controls.Apply(c, controls.CreateMount(row))
}

func inUse(path string) error {
	return engine.Invalid("path is already in use at %s", path)
}

func with(m map[string]string, k, v string) map[string]string {
	if m == nil {
		m = map[string]string{}
	}
	m[k] = v
	return m
}

// disable disables a mount. It also succeeds if there is none.
func (h mountKind) disable(c *core.Call, r *mountPath) (*none, error) {
	path, err := h.path(r.Path)
	if err != nil {
		return nil, err
	}
	if fixed[path] {
		return nil, engine.Invalid("%s cannot be unmounted", path)
	}
	if err := c.Mounts.Disable(path); errors.Is(err, fault.ErrNoMount) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	row, err := h.find(c, r.Path)
	if err != nil {
		return nil, err
	}
	if token := c.Tokens.Who.Token; roster.IsAdmin(token) && token.Alias.GetMountAccessor() == row.Accessor {
		return nil, engine.Invalid("you are an administrator through this auth method, and would lock yourself out: log in with another one")
	}
	return nil, controls.Apply(c, controls.DeleteMount(row))
}

type remountRequest struct {
	From string `json:"from" doc:"the current path; an auth method's starts with auth/"`
	To   string `json:"to" doc:"the new path"`
}

type remountResponse struct {
	MigrationID string `json:"migration_id"`
}

// remount moves a mount. That takes effect at once, because its data is stored under its id and not under its
// path.
func remount(c *core.Call, r *remountRequest) (*remountResponse, error) {
	from, to := strings.Trim(r.From, "/")+"/", strings.Trim(r.To, "/")+"/"
	if strings.HasPrefix(from, "auth/") != strings.HasPrefix(to, "auth/") {
		return nil, engine.Invalid("an auth method can only move within auth/, and an engine only outside it")
	}
	h := mountKinds[0]
	if strings.HasPrefix(from, "auth/") {
		h = mountKinds[1]
	}
	if fixed[from] {
		return nil, engine.Invalid("cannot remount %q", from)
	}
	path, err := h.path(strings.TrimPrefix(to, h.prefix))
	if err != nil {
		return nil, err
	}
	id, conflict, err := c.Mounts.Move(from, path)
	switch {
	case errors.Is(err, mounts.ErrPathInUse):
		return nil, inUse(conflict)
	case errors.Is(err, fault.ErrNoMount):
		return nil, engine.Invalid("no matching mount at %q", from)
	case err != nil:
		return nil, err
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	return &remountResponse{MigrationID: id}, controls.Apply(c, controls.MoveMount(table.ByID[id].Row, path))
}

type remountID struct {
	ID string `path:"id" doc:"the migration id of the move"`
}

type remountStatusResponse struct {
	MigrationID   string            `json:"migration_id"`
	MigrationInfo map[string]string `json:"migration_info"`
}

func remountStatus(c *core.Call, r *remountID) (*remountStatusResponse, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	m := table.ByID[r.ID]
	if m == nil || m.Row.Ending {
		return nil, &engine.NotFoundError{What: "move"}
	}
	return &remountStatusResponse{r.ID, map[string]string{"status": "success", "target_mount": m.Path}}, nil
}

type visibleMounts struct {
	Secret mountTable `json:"secret"`
	Auth   mountTable `json:"auth"`
}

// visible shows callers without a token where they can log in, but not the ids and accessors of mounts.
func visible(c *core.Call, _ *struct{}) (*visibleMounts, error) {
	rows, err := c.Mounts.Mounts()
	if err != nil {
		return nil, err
	}
	out := &visibleMounts{mountTable{}, mountTable{}}
	for _, row := range rows {
		if row.ListingVisibility != "unauth" && !c.MayAny(row.Path) {
			continue
		}
		shown := mountKindOf(row).show(row)
		if c.Caller.TokenID == "" {
			shown = &mountData{Type: row.Type, Description: row.Description, Options: options(row)}
		}
		if mountKinds[1].has(row) {
			out.Auth[strings.TrimPrefix(row.Path, "auth/")] = shown
		} else {
			out.Secret[row.Path] = shown
		}
	}
	return out, nil
}

type preflightResponse struct {
	Path string `json:"path"`
	mountData
}

// preflight returns the mount that contains a path, if the caller has any capability in it. The error is the same whether there
// is no mount or the caller has no access.
func preflight(c *core.Call, r *mountPath) (*preflightResponse, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	path := strings.Trim(r.Path, "/") + "/"
	if strings.HasPrefix(path, environments.KVPath) {
		row := &storev1.Mount{Path: environments.KVPath, Type: "kv", Options: map[string]string{"version": "2"}, Description: "resolved environments"}
		return &preflightResponse{row.Path, *mountKindOf(row).show(row)}, nil
	}
	m, _ := table.Find(path)
	if m == nil || !c.MayAny(m.Path) {
		return nil, fault.Denied(fmt.Sprintf("preflight capability check returned 403, please ensure client's policies grant access to path %q", path))
	}
	return &preflightResponse{m.Path, *mountKindOf(m.Row).show(m.Row)}, nil
}
