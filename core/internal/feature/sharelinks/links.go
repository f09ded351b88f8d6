package sharelinks

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/wrapped"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A share link is a wrapping token. Callers see their own, and with sudo everyone's.
func linkRoutes() []engine.Route {
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "wrapping/links", ByDefault: true,
			Summary: "List the caller's unopened share links and wrapping tokens; with sudo, everybody's."}, listLinks),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "wrapping/revoke", Writes: true, Parallel: true, ByDefault: true,
			Summary: "Revoke one of the caller's share links or wrapping tokens; with sudo, anybody's."}, revokeLink),
	}
}

func mayManage(c *core.Call, w *wrapped.Answer) (bool, error) {
	if sudo := c.SudoAt(c.Path); sudo || len(w.Issuers) == 0 {
		return sudo && w.Held() == nil, nil
	}
	caller, author := c.Tokens.Who, w.Issuers[len(w.Issuers)-1]
	p, err := issuer.Person(&c.People, author)
	if p == nil || err != nil || caller.Token.ActsAs() == nil {
		return issuer.TokenKey(author.Token) == issuer.TokenKey(caller.Key), err
	}
	return p.ID == caller.Token.EntityID, nil
}

func listLinks(c *core.Call, _ *struct{}) (*issued.Links, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	denied, err := deny.For(&c.Tokens)
	if err != nil {
		return nil, err
	}
	out := &issued.Links{Links: []issued.ShareLink{}}
	err = wrapped.Each(c.Tokens.Tx, func(w *wrapped.Answer) error {
		if may, err := mayManage(c, w); err != nil || !may || w.Empty() {
			return err
		}
		l := issued.ShareLink{Accessor: w.Accessor, By: "unknown", Reason: w.Reason, Path: w.CreationPath, Created: w.CreatedAt.AsTime(),
			Expires: w.CreatedAt.AsTime().Add(w.Ttl.AsDuration())}
		if denied.Request(l.Path) {
			l.Path, l.Reason = deny.Mask, ""
		}
		if len(w.Issuers) > 0 {
			by := w.Issuers[len(w.Issuers)-1]
			person, err := issuer.Person(&c.People, by)
			l.By = issuer.Display(table, by)
			if err != nil {
				return err
			} else if person != nil {
				l.By = issuer.NameOf(table, person.Entity, by.MountAccessor, l.By)
			}
		}
		out.Links = append(out.Links, l)
		return nil
	})
	slices.SortFunc(out.Links, func(a, b issued.ShareLink) int {
		return cmp.Or(b.Created.Compare(a.Created), strings.Compare(a.Accessor, b.Accessor))
	})
	if len(out.Links) > issued.MaxItems {
		out.Links, out.More = out.Links[:issued.MaxItems], len(out.Links)-issued.MaxItems
	}
	return out, err
}

type linkRequest struct {
	Accessor string `json:"accessor" doc:"as sys/wrapping/links shows it"`
}

func revokeLink(c *core.Call, r *linkRequest) (*none, error) {
	w, err := c.Wrapped.WrappedByAccessor(r.Accessor)
	may := false
	if err == nil && w != nil {
		may, err = mayManage(c, w)
	}
	if err == nil && !may {
		err = fault.Refuse(conclavev1.Reason_REASON_NOT_FOUND, "you have no unopened link with this accessor",
			"it may have been opened or have expired: see 'conclave share list'")
	}
	if err == nil {
		c.Wrapped.Discard(w)
	}
	return nil, err
}
