package manifest

import (
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
)

// Check returns what the manifest of a backend omits, and where it contradicts the backend's routes or hooks.
func Check(b engine.Backend, options map[string]string) error {
	if _, ok := b.(Declarer); !ok {
		return errors.New("the backend has no method Manifest")
	}
	routes, err := b.Routes(options)
	if err != nil {
		return err
	}
	m, f := Of(b, options, routes), &faults{}
	for _, part := range append([]Manifest{m}, m.Parts...) {
		f.unless(part.Credentials != nil, "%s does not declare Credentials", part.Name)
		f.unless(part.Data != nil, "%s does not declare Data", part.Name)
		f.unless(part.Routes != nil, "%s does not declare Routes", part.Name)
	}
	m.checkCredentials(f)
	m.checkData(f)
	m.checkRoutes(f, routes)
	m.checkShortcuts(f, routes)
	m.checkAudit(f, routes)
	m.checkChanges(f, routes)
	m.checkLogin(f, routes)
	m.checkJobs(f)
	m.checkLeftovers(f)
	m.checkPaths(f, routes)
	return errors.Join(*f...)
}

type faults []error

func (f *faults) unless(ok bool, format string, args ...any) {
	if !ok {
		*f = append(*f, fmt.Errorf(format, args...))
	}
}

func (m *Manifest) checkAudit(f *faults, routes []engine.Route) {
	for _, name := range m.Audit.Public {
		f.unless(engine.CompileRoutes(routes).MayShow(name), "the public field %s is unknown or secret", name)
	}
	for _, path := range m.Audit.ByHandler {
		f.unless(slices.ContainsFunc(routes, func(r engine.Route) bool { return r.Path == path }), "%s in ByHandler is no route", path)
	}
}

func (m *Manifest) checkData(f *faults) {
	for i, d := range m.Data {
		f.unless(d.Name != "", "the data at %q has no Name", d.Dir)
		f.unless(slices.Contains([]Class{Content, Access, External, Access | External}, d.Class), "%s: the Class is missing or invalid", d.Name)
		f.unless(d.Class == External || !d.Cumulative && !d.OnlyCurrent && d.Select == nil, "%s: Cumulative, OnlyCurrent and Select need the class External", d.Name)
		f.unless(!d.Reconcile || m.Waker != nil, "%s: Reconcile needs engine.Waker", d.Name)
		f.unless(!d.Outlives || m.RevocationsMatter != nil && d.Class&External != 0, "%s: Outlives needs the class External, and RevocationsMatter", d.Name)
		f.unless(!d.Outlives || !slices.ContainsFunc(m.Data, func(o Data) bool { return !o.Outlives && (len(o.Dir) == 0 || o.Dir[0] == d.Dir[0]) }),
			"%s: other records would outlive the mount with these", d.Name)
		for _, kind := range d.Needs {
			f.unless(d.Kind != "" && (kind[0] == '/' || slices.ContainsFunc(m.Data, func(o Data) bool { return o.Path == kind })),
				"%s: Needs requires a Kind, and Data with the Path %s", d.Name, kind)
		}
		if !d.InDir() {
			continue
		}
		f.unless(m.DataAt(d.Dir) == &m.Data[i], "%s: the directory is declared twice", d.Name)
		if len(d.Dir) == 0 {
			continue
		}
		if outer := m.DataAt(d.Dir[:len(d.Dir)-1]); outer != nil {
			for _, keepAccess := range []bool{false, true} {
				outerKept, outerReturn := outer.Kept(keepAccess)
				kept, deletedReturn := d.Kept(keepAccess)
				f.unless(!outerKept || kept && (outerReturn || !deletedReturn), "%s: a restore cannot roll these back inside %s", d.Name, outer.Name)
			}
		}
	}
}

func (m *Manifest) checkRoutes(f *faults, routes []engine.Route) {
	used := map[string]bool{}
	for _, r := range routes {
		class, pattern := m.Routes.match(r)
		used[pattern] = true
		f.unless(class != 0 || r.Stray, "Routes does not classify %v %s", r.Verb, r.Path)
		f.unless(class&ReadsSecret == 0 || !r.Public, "%v %s is public, and cannot return a secret", r.Verb, r.Path)
	}
	for _, patterns := range m.Routes {
		for _, p := range patterns {
			f.unless(used[p], "the pattern %q classifies no route", p)
		}
	}
}

func (m *Manifest) checkLogin(f *faults, routes []engine.Route) {
	logsIn := slices.ContainsFunc(routes, func(r engine.Route) bool { return r.Path == "login" || r.Path == "login/{username}" })
	f.unless(!logsIn || m.Login.Users != 0, "Login.Users does not say who logs in")
	f.unless(m.Login.Users == 0 || m.Renewer != nil, "an auth method needs engine.Renewer, or its tokens outlive their credentials")
	f.unless((m.Login.Accounts != "") == (m.Accounts != nil), "Login.Accounts and engine.AccountKeeper need each other")
	f.unless(!m.Login.Passwords || m.Stamper != nil, "Login.Passwords needs auth.Stamper")
}
