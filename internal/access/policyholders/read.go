package policyholders

import (
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A Holder is someone or something with a combination of policies.
type Holder struct {
	Who      string
	Policies []string
}

// A Cluster is what Read needs to know.
type Cluster struct {
	API steps.Client
	// AuthMethods has the manifest of each auth method by its path.
	AuthMethods map[string]*manifest.Manifest
	Policies    []string // the names of all policies
}

// ReportPath is the server's report of holders.
const ReportPath = "sys/insight/holders"

// Reported returns the kinds that this release has at ReportPath.
func Reported() []Kind {
	return []Kind{Accounts, Mappings, TokenRoles, Entities, Groups, Tokens, TemporaryAccess}
}

// reportedEarlier returns the kinds that are complete in a report that does not name its kinds, which is one of 0.6.0 or earlier.
func reportedEarlier() []Kind { return []Kind{Accounts, Groups, Tokens, TemporaryAccess} }

type reader struct {
	Cluster
	all    []Holder
	result assessment.Result
}

// Read lists the holders of a cluster of any release, and says which kinds it has examined. It reads the server's report, and then the
// kinds that this lacks from their own routes. Nobody can list BatchTokens, so the caller must account for them.
func Read(c Cluster) ([]Holder, assessment.Result, error) {
	r := &reader{Cluster: c}
	for _, kind := range sliceops.Remove(Kinds(), BatchTokens) {
		r.result.Expect(string(kind))
	}
	reported, err := r.readReport()
	if err != nil && !steps.Unsupported(c.API, err) {
		return nil, assessment.Result{}, err
	}
	readers := map[Kind]func(Kind) error{Mappings: r.readDirs, TokenRoles: r.readDirs, Entities: r.readEntities, Approvals: r.readApprovals}
	for _, kind := range sliceops.Remove(Kinds(), BatchTokens) {
		err := errNoRoute
		if slices.Contains(reported, kind) {
			err = nil
		} else if read := readers[kind]; read != nil {
			err = read(kind)
		}
		if err := r.account(kind, err); err != nil {
			return nil, assessment.Result{}, err
		}
	}
	return r.all, r.result, nil
}

var errNoRoute = errors.New("no route lists them")

// account records the outcome of reading a kind. It returns the errors after which no request can succeed.
func (r *reader) account(kind Kind, err error) error {
	switch {
	case err == nil:
		r.result.Examined(string(kind))
	case errors.Is(err, errNoRoute), steps.Unsupported(r.API, err):
		r.result.Omit(string(kind), "the server's release cannot list them: review their policies yourself")
	case r.API.Refusal(err) == steps.Denied:
		r.result.Omit(string(kind), "you may not read them, so let an administrator run the check (%v)", err)
	default:
		return err
	}
	return nil
}

func (r *reader) add(who string, policies []string) {
	if len(policies) > 0 {
		r.all = append(r.all, Holder{who, sliceops.SortedSet(policies)})
	}
}

// readReport returns the kinds that the report covers.
func (r *reader) readReport() (kinds []Kind, _ error) {
	for after := ""; ; {
		var page insight.Holders
		query := url.Values{"limit": {"1000"}, "after": {after}}
		if err := r.API.Using(steps.Options{Query: query}).Read(ReportPath, &page); err != nil {
			return nil, err
		}
		for _, h := range page.Holders.Rows {
			r.add(h.Who, h.Policies)
		}
		if after = page.Next; after != "" {
			continue
		}
		if page.Pending {
			r.result.Omit(string(Tokens), "the cluster's first inventory scan has not finished: try again later")
		}
		if page.Kinds == nil {
			return reportedEarlier(), nil
		}
		for _, kind := range page.Kinds {
			kinds = append(kinds, Kind(kind))
		}
		return kinds, nil
	}
}

func (r *reader) readDirs(kind Kind) error {
	for _, mount := range slices.Sorted(maps.Keys(r.AuthMethods)) {
		for _, dir := range Dirs(r.AuthMethods[mount]) {
			if dir.Kind != kind {
				continue
			}
			if err := r.readDir(mount, dir); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *reader) readDir(mount string, dir Dir) error {
	paths := []string{mount + dir.Path}
	if dir.Dir != settings {
		names, err := r.API.List(mount + dir.Path)
		if err != nil {
			return err
		}
		paths = nil
		for _, name := range names {
			paths = append(paths, mount+dir.Path+"/"+name)
		}
	}
	for _, path := range paths {
		var record Record
		if err := r.API.Read(path, &record); r.API.Missing(err) {
			continue
		} else if err != nil {
			return err
		}
		for _, policies := range record.Combinations(r.Policies...) {
			r.add(strings.TrimPrefix(path, "auth/"), policies)
		}
	}
	return nil
}

// readEntities adds those that the report has left out, because none of their logins works yet.
func (r *reader) readEntities(Kind) error {
	ids, err := r.API.List("identity/entity/id")
	if err != nil {
		return err
	}
	reported := map[string]bool{}
	for _, h := range r.all {
		reported[h.Who] = true
	}
	for _, id := range ids {
		var e entity
		if err := r.API.Read("identity/entity/id/"+id, &e); r.API.Missing(err) {
			continue
		} else if err != nil {
			return err
		}
		if !slices.ContainsFunc(e.names(), func(name string) bool { return reported[name] }) {
			r.add(e.Name, slices.Concat(e.Policies, e.All))
		}
	}
	return nil
}

type entity struct {
	Name     string   `json:"name"`
	Policies []string `json:"policies"`
	All      []string `json:"all_policies"`
	Aliases  []struct {
		Name  string `json:"name"`
		Mount string `json:"mount_path"`
	} `json:"aliases"`
}

// names returns those under which a report has the entity if one of its logins works.
func (e *entity) names() (names []string) {
	for _, a := range e.Aliases {
		names = append(names, e.Name, strings.TrimPrefix(a.Mount, "auth/")+strings.ToLower(a.Name))
	}
	return names
}

func (r *reader) readApprovals(Kind) error {
	var report insight.Safeguards
	if err := r.API.Read("sys/insight/safeguards", &report); err != nil {
		return err
	}
	if report.Approvals == nil {
		r.result.Omit(string(Approvals), "your policies deny them: let an administrator run the check")
		return nil
	}
	for _, p := range report.Approvals.Policies {
		r.add("whoever requests "+p.Policy, []string{p.Policy})
	}
	return nil
}
