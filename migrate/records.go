package migrate

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/conclave-secrets/conclave/engine"
)

// records copies the roles and configurations of a mount.
func (p *pass) records(ctx context.Context, m mount, rows []row) {
	logins := &access{pass: p, mount: m}
	for _, r := range rows {
		if r.stays != "" {
			p.remainder(ctx, m.path, r)
			continue
		}
		if !p.enters(m.path+r.path) && !r.restricts || p.level < r.level {
			continue
		}
		names, example, listErr := []string{""}, r.path, error(nil)
		if r.isDirectory() {
			var l listing
			if l, listErr = p.Source.list(ctx, m.path+cmp.Or(r.listed, r.path)); listErr != nil {
				p.note(ctx, r.kind, m.path+r.path, false, listErr)
			}
			names, example = l.Keys, r.path+"name"
		}
		var incomplete atomic.Bool
		form := p.formOf(m, example)
		p.each(ctx, names, func(name string) {
			switch path := m.path + r.path + name; {
			case !p.wants(path) && !r.restricts:
			case r.custom != nil:
				changed, err := r.custom(p, ctx, m.path, name)
				p.note(ctx, r.kind, path, changed, err)
			default:
				changed, err := p.record(ctx, r, path, form, logins)
				if err != nil && !errors.Is(err, errAbsent) && !p.accepts(path) {
					incomplete.Store(true)
				}
				p.note(ctx, r.kind, path, changed, err)
			}
		})
		if r.restricts && (incomplete.Load() || listErr != nil) {
			p.held[m.path] = "the cluster lacks a restriction that the source has at " + m.path + r.path
		}
		if r.kind == Roles && listErr == nil {
			for _, name := range p.onlyHere(ctx, r.kind, m.path+r.path, names) {
				p.extra(m.path+r.path+name, "role, user or mapping")
			}
		}
	}
}

// A form lists the fields that a path of the cluster accepts, and those that it can return.
type form struct{ taken, returned []string }

func (p *pass) formOf(m mount, path string) (f form) {
	backend := p.Backends[m.backend()]
	if backend == nil {
		return f
	}
	var options map[string]string
	if m.kind() == kindKV2 {
		options = map[string]string{"version": "2"}
	}
	routes, err := backend.Routes(options)
	if err != nil {
		panic("migrate: the routes of " + m.kind() + " without a user's options: " + err.Error())
	}
	table := engine.CompileRoutes(routes)
	if match, _ := table.Find(engine.VerbWrite, path); match.Route != nil {
		for _, parameter := range match.Route.Parameters() {
			if !parameter.InPath {
				f.taken = append(f.taken, parameter.Name)
			}
		}
	}
	if match, _ := table.Find(engine.VerbRead, path); match.Route != nil && match.Route.Response().Kind() == reflect.Struct {
		for _, field := range reflect.VisibleFields(match.Route.Response()) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			f.returned = append(f.returned, name)
		}
	}
	return f
}

// shaped reads a record in the form in which it is written.
func (r row) shaped(ctx context.Context, s side, path string) (f fields, err error) {
	if err = s.read(ctx, path, &f); err == nil && f == nil {
		err = errAbsent
	}
	if err == nil && r.shape != nil {
		err = r.shape(ctx, s, path, f)
	}
	return f, err
}

// sendable returns the fields that the cluster accepts, or rejects a record with other fields that matter.
func sendable(shown fields, taken []string) (fields, error) {
	send := fields{}
	var unknown []string
	for name, value := range shown {
		_, renamed := shown["token_"+name] // as "policies" beside "token_policies"
		_, dispensable := optional[name]
		switch {
		case renamed && name != "type":
		case slices.Contains(taken, name):
			send[name] = value
		case meaning(name, value) != "" && !slices.Contains(informative, name) && !dispensable:
			unknown = append(unknown, name)
		}
	}
	if len(unknown) > 0 {
		slices.Sort(unknown)
		return nil, &Finding{State: Failed, Why: "it sets " + strings.Join(unknown, ", ") + ", which Conclave does not have",
			Next: "Write it manually, after checking that it is safe without that."}
	}
	return send, nil
}

// dropped reports a setting that restricts nobody, and that the cluster does not have.
func (p *pass) dropped(path, name string) {
	p.leave(path, "Conclave does not have the setting "+name, "Nothing is needed unless you rely on it.")
}

// outgoing reads a record of the source, and returns the fields to send.
func (p *pass) outgoing(ctx context.Context, r row, path string, f form) (fields, error) {
	shown, err := r.shaped(ctx, p.Source, path)
	if errors.Is(err, errAbsent) && r.own {
		shown, err = fields{}, nil
	}
	if err != nil {
		return nil, err
	}
	if r.lacks != nil {
		if why, next := r.lacks(shown); why != "" {
			p.leave(path, why, next)
		}
	}
	delete(shown, r.later)
	for name, value := range shown {
		if usual, known := optional[name]; known && !slices.Contains(f.taken, name) && !slices.Contains([]string{"", usual}, meaning(name, value)) {
			p.dropped(path, name)
		}
	}
	send, err := sendable(shown, f.taken)
	if err == nil {
		maps.Copy(send, r.set)
	}
	return send, err
}

func (p *pass) record(ctx context.Context, r row, path string, f form, logins *access) (changed bool, err error) {
	send, err := p.outgoing(ctx, r, path, f)
	if err != nil {
		return false, err
	}
	there, err := r.shaped(ctx, p.target, path)
	absent := errors.Is(err, errAbsent)
	if absent {
		err = nil
	} else if err != nil {
		return false, err
	}
	fresh := absent || !r.isDirectory() && blank(there) // a mount returns a configuration even before one is written
	fresh = fresh || r.initial != nil && differences(r.initial, there) == ""
	if !absent {
		for _, name := range f.returned {
			if _, shown := there[name]; !shown { // the cluster omits some fields that are empty
				there[name] = nil
			}
		}
		if err := (versus{p, path[:strings.LastIndex(path, r.path)], path, send, there}).keep(ctx, r.keeps); err != nil {
			return false, err
		}
	}
	differs := differences(send, there)
	equal := !absent && differs == "" || !r.isDirectory() && absent && blank(send)
	if fresh {
		differs = ""
	}
	// Before a write, the record is checked as it would be. In a comparison, it is checked as it is.
	writes := p.Mode == Copy && !equal && (fresh || p.Overwrite)
	login := r.loginOf(path, send)
	if r.admits && writes {
		err = logins.check(ctx, path, login, send, send)
	} else if r.admits && p.Mode == Compare && !fresh {
		err = logins.check(ctx, path, login, send, there)
	} else if r.restricts && differs != "" && (!p.Overwrite || p.Mode == Compare) {
		err = p.wider(path, "this restriction has different "+differs+" in the cluster")
	}
	if err != nil || equal {
		return false, err
	}
	if !absent {
		delete(send, r.once)
	}
	if absent {
		// The cluster's defaults apply to unset fields. False and 0 are sent, because a default may be true or a limit.
		maps.DeleteFunc(send, func(name string, value any) bool {
			_, isList := value.([]any)
			return !slices.Contains(meaningfulIfEmpty, name) && (value == nil || value == "" || isList && meaning(name, value) == "")
		})
		if r.first != nil {
			maps.Copy(send, r.first())
		}
	} else if !fresh && slices.Contains(f.taken, fieldMask) { // or the write would remove the secrets that the operator has added
		send[fieldMask] = strings.Split(differs, ", ")
	}
	return p.settle(path, differs, func() error { return p.target.write(ctx, path, send) })
}

const fieldMask = "update_fields"

func blank(f fields) bool {
	for name, value := range f {
		if meaning(name, value) != "" {
			return false
		}
	}
	return true
}

// remainders lists what the source has outside of mounts that cannot be migrated.
func (p *pass) remainders(ctx context.Context) {
	for _, r := range notMigrated {
		p.remainder(ctx, "", r)
	}
	if path := "sys/config/cors"; p.wants(path) {
		var cors struct{ Enabled bool }
		p.unseen(ctx, path, p.Source.read(ctx, path, &cors))
		if cors.Enabled {
			p.leave(path, "CORS settings are not migrated", "Browser applications on other origins need a proxy that adds the headers.")
		}
	}
	if !p.wants("sys/audit") {
		return
	}
	var devices fields
	p.unseen(ctx, "sys/audit", p.Source.read(ctx, "sys/audit", &devices))
	for name := range devices {
		p.leave("sys/audit/"+name, "audit devices are not configured through the API", "Each node writes an audit log. Add further sinks in its configuration.")
	}
}

func (p *pass) remainder(ctx context.Context, prefix string, r row) {
	dir := prefix + r.path
	if !p.wants(dir) {
		return
	}
	listed, err := p.Source.list(ctx, dir)
	p.unseen(ctx, dir, err)
	for _, name := range listed.Keys {
		p.leave(dir+name, r.stays, r.next)
	}
}

const whyUnseen = "it is not migrated, and the source does not show whether it is in use"

// unseen records a failure to read something that would not be copied anyway.
func (p *pass) unseen(ctx context.Context, path string, err error) {
	if errors.As(err, new(*Finding)) {
		p.leave(path, whyUnseen, "Check the source with a token that has access to it.")
	} else if err != nil {
		p.note(ctx, Settings, path, false, err)
	}
}
