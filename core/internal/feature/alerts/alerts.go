package alerts

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/anomaly"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/alert"
)

// Routes returns the routes below sys/alerts.
func Routes() []engine.Route {
	all := slices.Concat([]engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "alerts/search", Summary: "List alerts, the most urgent first."}, searchAlerts),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "alerts/id/{number}", Summary: "Read an alert."}, readAlert),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "alerts/id/{number}/acknowledge", Writes: true,
			Summary: "Acknowledge an alert, and say whether it was a false positive."}, acknowledgeAlert),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "alerts/usual/{identity...}",
			Summary: "Read the baseline of an identity's usual activity."}, readBaseline),
	}, honeytokenRoutes(), channelRoutes(), freezeRoutes())
	return engine.Each(all, func(r *engine.Route) { r.Sudo = true })
}

type none struct{}

type searchRequest struct {
	State       engine.Text `json:"state" doc:"open (default), acknowledged or all"`
	MinSeverity engine.Text `json:"min_severity" doc:"low, medium, high or critical"`
	Kind        engine.Text `json:"kind" doc:"only alerts of this kind"`
	Identity    engine.Text `json:"identity" doc:"only alerts about this identity; * matches any text"`
}

func searchAlerts(c *core.Call, r *searchRequest) (*alert.Found, error) {
	state, least := cmp.Or(string(r.State), alerts.Open), cmp.Or(alerts.Severity(r.MinSeverity), alerts.Low)
	if !slices.Contains([]string{alerts.Open, alerts.Acknowledged, "all"}, state) {
		return nil, engine.Invalid("state must be open, acknowledged or all")
	}
	if err := least.Check("min_severity"); err != nil {
		return nil, err
	}
	all, err := alerts.All(c.Upkeep.Tx)
	if err != nil {
		return nil, err
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	denied, err := deny.For(&c.Tokens)
	if err != nil {
		return nil, err
	}
	out := &alert.Found{Alerts: []alert.Alert{}, Open: alerts.CountOpen(all)}
	var resolved []string
	if r.Identity != "" && !strings.Contains(string(r.Identity), "*") {
		d, err := principal.Load(&c.Tokens, string(r.Identity))
		if err != nil {
			return nil, err
		}
		resolved = d.Displays(string(r.Identity))
	}
	meant := func(who string) bool {
		return slices.Contains(resolved, who) || engine.Glob(cmp.Or(string(r.Identity), "*"), who)
	}
	persons, err := issuer.PersonNames(&c.People, table)
	if err != nil {
		return nil, err
	}
	for _, a := range all {
		a.FollowMoves(table)
		hideDeniedPaths(denied, &a)
		login := replaceLoginWithOwner(&a, persons)
		if (state == "all" || a.State == state) && a.Severity.Rank() >= least.Rank() && (r.Kind == "" || a.Kind == string(r.Kind)) &&
			(meant(a.Identity) || meant(login) || slices.ContainsFunc(a.Others, meant)) {
			out.Alerts = append(out.Alerts, alert.Alert(a))
		}
	}
	out.Failing, err = alerts.Failing(c.Upkeep.Tx)
	return out, err
}

type alertIDRequest struct {
	Number string `path:"number" doc:"the id of the alert"`
}

func (n alertIDRequest) id() (uint64, error) {
	id, err := strconv.ParseUint(n.Number, 10, 64)
	if err != nil {
		return 0, engine.Invalid("the id of an alert is a number, as 'conclave alert list' shows it")
	}
	return id, nil
}

func readAlert(c *core.Call, r *alertIDRequest) (*alert.Alert, error) {
	id, err := r.id()
	if err != nil {
		return nil, err
	}
	a, err := alerts.Get(c.Upkeep.Tx, id)
	if err != nil || a == nil {
		return nil, cmp.Or[error](err, &engine.NotFoundError{What: "alert"})
	}
	table, err := c.Mounts.Table()
	denied, failure := deny.For(&c.Tokens)
	if err := cmp.Or(err, failure); err != nil {
		return nil, err
	}
	persons, err := issuer.PersonNames(&c.People, table)
	a.FollowMoves(table)
	hideDeniedPaths(denied, a)
	replaceLoginWithOwner(a, persons)
	return (*alert.Alert)(a), err
}

// replaceLoginWithOwner replaces the login name in an alert with the name of the person who owns that login, and returns the login
// name. The alert's text still mentions the login, because its credentials may have leaked.
func replaceLoginWithOwner(a *alerts.Alert, persons map[string]string) (login string) {
	login = a.Identity
	if name := persons[login]; name != "" {
		a.Identity, a.Sentence = name, strings.Replace(a.Sentence, login, name+" (signed in as "+login+")", 1)
	}
	return login
}

// hideDeniedPaths removes from an alert the paths that the caller's policies deny. The alert itself stays visible, because it is about
// an identity.
func hideDeniedPaths(f deny.Filter, a *alerts.Alert) {
	if !f.Active() {
		return
	}
	var hidden []string
	hides := func(path string) bool {
		// A path in an alert may be an API path, the name of a honeytoken, or the path of an issued certificate.
		is := f.Request(path) || f.Mentions(path) || a.Kind == alerts.KindExpiry && f.Read(path)
		if is {
			hidden = append(hidden, path)
		}
		return is
	}
	a.Paths = slices.DeleteFunc(slices.Clone(a.Paths), hides)
	a.Others = slices.DeleteFunc(slices.Clone(a.Others), func(about string) bool {
		return f.Mentions(about) || a.Kind == alerts.KindExpiry && f.Read(about)
	})
	a.Sentence, a.Next, a.Note = f.Text(a.Sentence, hidden...), f.Text(a.Next, hidden...), f.Text(a.Note, hidden...)
}

type acknowledgeRequest struct {
	alertIDRequest
	Fine engine.Bool `json:"fine" doc:"false positive: add the activity to the identity's baseline"`
	Note engine.Text `json:"note" doc:"result of the investigation"`
}

func acknowledgeAlert(c *core.Call, r *acknowledgeRequest) (*alert.Alert, error) {
	id, err := r.id()
	if err != nil {
		return nil, err
	}
	by, err := authorOfNote(c, r.Note)
	if err != nil {
		return nil, err
	}
	a, taught, err := alerts.Acknowledge(c.Upkeep.Tx, id, by, bool(r.Fine), string(r.Note))
	denied, failure := deny.For(&c.Tokens)
	if err := cmp.Or(err, failure); err != nil {
		return nil, err
	}
	if bool(r.Fine) && !taught {
		c.Warn("alert %d does not change the baseline, so the same activity will raise another alert", id)
	}
	shown := *a
	hideDeniedPaths(denied, &shown)
	return (*alert.Alert)(&shown), nil
}

const maxNote = 512

// authorOfNote validates a note, and returns the caller's name to store with it.
func authorOfNote(c *core.Call, note engine.Text) (string, error) {
	if len(note) > maxNote {
		return "", engine.Invalid("note is longer than %d bytes", maxNote)
	}
	c.Timely()
	return c.Tokens.CallerName()
}

type baselineRequest struct {
	Identity string `path:"identity" doc:"the auth mount and the name in it, such as userpass/ann"`
}

func readBaseline(c *core.Call, r *baselineRequest) (*anomaly.Habits, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	return principal.Lookup(&c.Tokens, r.Identity, func(who string) (*anomaly.Habits, error) {
		var p anomaly.Profile
		if err := alerts.LoadProfile(c.Upkeep.Tx, table.UsageName(who), &p); err != nil || p.Empty() {
			return nil, err
		}
		return new(p.Habits()), nil
	})
}
