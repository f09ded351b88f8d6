package sys

import (
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

type leaseRequest struct {
	LeaseID   string          `json:"lease_id" doc:"id of the lease, unless the path has it"`
	URLID     string          `json:"url_lease_id" doc:"the lease, if it is given in the path"`
	Increment engine.Duration `json:"increment" doc:"the new TTL, from now; 0: the original TTL"`
	synchronous
}

type synchronous struct {
	Sync *engine.Bool `json:"sync" doc:"a revocation waits for up to five seconds until external systems have removed the credentials, and otherwise warns; default true"`
}

// await makes a staged revocation synchronous, unless the request says otherwise.
func (s synchronous) await(c *core.Call, id string, prefix bool) error {
	if s.Sync != nil && !*s.Sync {
		return nil
	}
	return known(c.AwaitRemoval(id, prefix))
}

type namedLease struct {
	Path string `path:"path" doc:"the lease"`
	leaseRequest
}

// id returns the lease that a request names, in its path or in its body.
func (r *namedLease) id() (string, error) {
	var named string
	for _, id := range []string{r.LeaseID, r.Path, r.URLID} {
		id = strings.Trim(id, "/")
		switch {
		case named == "":
			named = id
		case id != "" && id != named: // policies have checked only the path
			return "", engine.Invalid("the path and the body name two leases")
		}
	}
	if named == "" {
		return "", engine.Invalid("lease_id must be specified")
	}
	return named, nil
}

type leasePrefix struct {
	Prefix string `path:"prefix" doc:"the prefix of the lease ids"`
}

type revokedPrefix struct {
	leasePrefix
	synchronous
}

func leaseRoutes() []engine.Route {
	routes := typedLeaseRoutes()
	add := func(r engine.Route) { routes = append(routes, r) }
	for _, older := range []bool{false, true} {
		write := func(path, summary string) engine.Route {
			r := engine.Route{Verb: engine.VerbWrite, Path: "leases/" + path, Writes: true, Lane: "lease_id", Summary: summary}
			if older {
				r.Path, r.Replaced = path, r.Path
			}
			return r
		}
		renew := write("renew/{path*}", "Renew a lease.")
		renew.ByDefault = true
		add(core.WithMethod(core.NewRoute(renew, renewLease), conclavev1.Leases_Renew_FullMethodName, inLeases((*leases.Tx).RenewLease),
			func(r *conclavev1.RenewLeaseResponse, c engine.Commit) { extend(r.Lease, c.Time) }))
		add(revokes(core.NewRoute(write("revoke/{path*}", "Revoke a lease and its children."), revokeLease)))
		all := write("revoke-prefix/{prefix...}", "Revoke all leases below a prefix.")
		force := write("revoke-force/{prefix...}", "Force-revoke all leases below a prefix, even if their credentials cannot be revoked.")
		all.Sudo, force.Sudo = true, true
		add(revokes(core.NewRoute(all, revokeLeases)))
		add(core.NewRoute(force, forgetLeases))
	}
	add(core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "leases/revoke-own/{path*}", Writes: true, Lane: "lease_id", ByDefault: true,
		Summary: "Revoke a lease that the caller's token owns."}, revokeOwnLease))
	add(core.WithMethod(
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "leases/lookup/{path*}", ByDefault: true, Summary: "Describe a lease."}, lookupLease),
		conclavev1.Leases_Lookup_FullMethodName, inLeases((*leases.Tx).LookupLease), nil))
	list := core.NewRoute(engine.Route{Verb: engine.VerbList, Path: "leases/lookup/{prefix*}", Sudo: true, Summary: "List the leases below a prefix."},
		listLeases)
	list = core.WithMethod(list, conclavev1.Leases_List_FullMethodName, inLeases((*leases.Tx).ListLeases), nil)
	add(core.WithMethod(list, conclavev1.Leases_Remaining_FullMethodName, inLeases((*leases.Tx).RemainingLeases), nil))
	add(core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "leases/tidy", Sudo: true, Summary: "No effect: there is nothing to tidy."}, tidyLeases))
	return routes
}

// typedLeaseRoutes serve only gRPC. Vault's HTTP API has neither client-granted leases nor lease trees.
func typedLeaseRoutes() []engine.Route {
	grant := engine.Route{Verb: engine.VerbWrite, Path: "leases/grant/{prefix*}", Writes: true, Parallel: true}
	all := []engine.Route{core.WithMethod(grant, conclavev1.Leases_Grant_FullMethodName, inLeases((*leases.Tx).GrantLease),
		func(r *conclavev1.GrantLeaseResponse, c engine.Commit) { settle(r.Lease, c.Time) })}
	for _, tree := range []engine.Route{
		{Verb: engine.VerbList, Path: "leases/tree-self"}, // what the caller's own token owns
		{Verb: engine.VerbList, Path: "leases/tree/{id...}", Sudo: true},
		{Verb: engine.VerbList, Path: "leases/tree-accessor/{accessor}", Sudo: true},
	} {
		all = append(all, core.WithMethod(tree, conclavev1.Leases_Tree_FullMethodName, inLeases((*leases.Tx).LeaseTree), nil))
	}
	return all
}

// inLeases adapts a method of leases.Tx to a handler of typed requests.
func inLeases[Req, Resp proto.Message](handle func(*leases.Tx, Req) (Resp, error)) func(*core.Call, Req) (Resp, error) {
	return func(c *core.Call, r Req) (Resp, error) { return handle(&c.Leases, r) }
}

func revokes(r engine.Route) engine.Route {
	return core.WithMethod(r, conclavev1.Leases_Revoke_FullMethodName, revokeTyped, nil)
}

// revokeTyped waits only on request, because the SDK and "conclave run" of earlier releases revoke leases while they shut down.
func revokeTyped(c *core.Call, r *conclavev1.RevokeLeaseRequest) (*conclavev1.RevokeLeaseResponse, error) {
	response, err := c.Leases.RevokeLease(r)
	if err != nil || !r.Sync {
		return response, err
	}
	return response, c.AwaitRemoval(r.Id, r.Prefix)
}

// settle sets the times of a lease that was granted at now.
func settle(l *conclavev1.Lease, now time.Time) {
	l.IssuedAt = timestamppb.New(now)
	if l.MaxTtl != nil {
		l.MaxExpiresAt = timestamppb.New(now.Add(l.MaxTtl.AsDuration()))
	}
	extend(l, now)
}

// extend sets the expiry of a lease that was granted or renewed at now, as the state machine does. Before the
// call, ExpiresAt is when the first of the lease's owners expires, or nil.
func extend(l *conclavev1.Lease, now time.Time) {
	at := now.Add(l.Ttl.AsDuration())
	for _, limit := range []*timestamppb.Timestamp{l.MaxExpiresAt, l.ExpiresAt} {
		if limit != nil && at.After(limit.AsTime()) {
			at = limit.AsTime()
		}
	}
	l.ExpiresAt = timestamppb.New(at)
}

// known translates errors about unknown leases into Vault's wording.
func known(err error) error {
	var e *core.Error
	if errors.As(err, &e) && e.Reason == conclavev1.Reason_REASON_NOT_FOUND {
		return engine.Invalid("lease not found")
	}
	if _, ok := errors.AsType[*engine.PathError](err); ok {
		return engine.Invalid("invalid lease")
	}
	return err
}

type leaseData struct {
	ID          string  `json:"id" secret:"true"`
	IssueTime   string  `json:"issue_time"`
	ExpireTime  string  `json:"expire_time"`
	LastRenewal *string `json:"last_renewal"`
	Renewable   bool    `json:"renewable"`
	TTL         int64   `json:"ttl" doc:"seconds until the lease expires"`
}

func lookupLease(c *core.Call, r *namedLease) (*leaseData, error) {
	id, err := r.id()
	if err != nil {
		return nil, err
	}
	found, err := c.Leases.LookupLease(&conclavev1.LookupLeaseRequest{Id: id})
	if err != nil {
		return nil, known(err)
	}
	l := found.Lease
	return &leaseData{ID: l.Id, IssueTime: nanos(l.IssuedAt), ExpireTime: nanos(l.ExpiresAt), Renewable: true,
		TTL: int64(max(l.ExpiresAt.AsTime().Sub(c.Now()), 0) / time.Second)}, nil
}

func nanos(t *timestamppb.Timestamp) string { return t.AsTime().Format(time.RFC3339Nano) }

func renewLease(c *core.Call, r *namedLease) (*none, error) {
	id, err := r.id()
	if err != nil {
		return nil, err
	}
	renewed, err := c.Leases.RenewLease(&conclavev1.RenewLeaseRequest{Id: id, Ttl: durationpb.New(time.Duration(r.Increment))})
	if err != nil {
		return nil, known(err)
	}
	extend(renewed.Lease, c.Now())
	left := renewed.Lease.ExpiresAt.AsTime().Sub(c.Now())
	warnShorter(c, time.Duration(r.Increment), left)
	c.Leased(id, left, true)
	return nil, nil
}

// revokeLease revokes a lease. It also succeeds if there is no such lease.
func revokeLease(c *core.Call, r *namedLease) (*none, error) {
	id, err := r.id()
	if err != nil {
		return nil, err
	}
	_, err = c.Leases.RevokeLease(&conclavev1.RevokeLeaseRequest{Id: id})
	var e *core.Error
	absent := errors.As(err, &e) && e.Reason == conclavev1.Reason_REASON_NOT_FOUND
	if err != nil && !absent {
		return nil, known(err)
	}
	return nil, r.await(c, id, false)
}

func revokeOwnLease(c *core.Call, r *namedLease) (*none, error) {
	id, err := r.id()
	if err != nil {
		return nil, err
	}
	if err := c.Leases.RevokeOwn(id); err != nil {
		return nil, known(err)
	}
	return nil, r.await(c, id, false)
}

func revokeLeases(c *core.Call, r *revokedPrefix) (*none, error) {
	_, err := c.Leases.RevokeLease(&conclavev1.RevokeLeaseRequest{Id: r.Prefix, Prefix: true})
	if err != nil {
		return nil, known(err)
	}
	return nil, r.await(c, r.Prefix, true)
}

// forgetLeases force-revokes leases, for external systems that are permanently gone or reject every attempt.
func forgetLeases(c *core.Call, r *leasePrefix) (*none, error) {
	some, err := c.Leases.ForgetLeases(r.Prefix)
	if err != nil {
		return nil, known(err)
	}
	if some {
		c.Again()
		return nil, nil
	}
	if c.Continued {
		c.Warn("The credentials of these leases may still exist, and will no longer be revoked. To find orphaned database users: conclave database reconcile.")
	}
	return nil, nil
}

// tidyLeases has nothing to do, because a lease is removed together with everything that it owns.
func tidyLeases(c *core.Call, _ *struct{}) (*none, error) {
	c.Warn("there is nothing to tidy: a lease is removed together with everything it owns")
	return nil, nil
}

type leaseKeys struct {
	Keys []string `json:"keys"`
}

// listLeases lists the names directly below a prefix. The last segment of a lease's id is a name; anything with
// more segments below it ends in a slash.
func listLeases(c *core.Call, r *leasePrefix) (*leaseKeys, error) {
	prefix := strings.Trim(r.Prefix, "/")
	found, err := c.Leases.ListLeases(&conclavev1.ListLeasesRequest{Prefix: prefix})
	if err != nil {
		return nil, known(err)
	}
	out := &leaseKeys{}
	for _, l := range found.Leases {
		name := strings.TrimPrefix(strings.TrimPrefix(l.Id, prefix), "/")
		if first, _, deeper := strings.Cut(name, "/"); deeper {
			name = first + "/"
		}
		if n := len(out.Keys); n == 0 || out.Keys[n-1] != name {
			out.Keys = append(out.Keys, name)
		}
	}
	if found.More {
		c.Warn("there are more leases than are listed")
	}
	if prefix == "" { // ListLeases omits the leases of tokens here
		tokens, err := c.Leases.ListLeases(&conclavev1.ListLeasesRequest{Prefix: "auth", Limit: 1})
		if err != nil {
			return nil, err
		}
		if len(tokens.Leases) > 0 && !slices.Contains(out.Keys, "auth/") {
			out.Keys = append(out.Keys, "auth/")
			slices.Sort(out.Keys)
		}
	}
	if len(out.Keys) == 0 {
		return nil, &engine.NotFoundError{What: "lease"}
	}
	return out, nil
}
