package workspace

import (
	"bytes"
	"slices"

	"github.com/conclave-secrets/conclave/internal/access/environments"
)

// This file finds what applications get today in place of a field that is about to be stored.

// unrestricted returns a privileged reader of the stored secrets. A caller's own view cannot say what applications
// get, because it omits the secrets that are hidden from the caller.
func (r *reader) unrestricted() *reader {
	if r.all == nil {
		r.all = r.asPrivileged(nil)
	}
	return r.all
}

// receivers returns the unrestricted scopes that include a secret: that of its service, those of all services if it is
// shared, and that of the whole environment if that can be read. Heirs need no scopes of their own: where they lack a
// variable, they get it as one of these does.
func (r *reader) receivers(at place) ([]*scope, error) {
	name, _ := environmentOf(at)
	whole, err := r.unrestricted().scopeNamed(name)
	if err != nil || whole == nil || !whole.has(at) {
		return nil, err
	}
	services := []string{serviceOf(at)}
	if serviceOf(at) == environments.Shared {
		services = append(services, whole.services()...)
	}
	var all []*scope
	for _, service := range services {
		in, err := r.unrestricted().scopeNamed(name.For(service))
		if err != nil {
			return nil, err
		}
		all = append(all, in)
	}
	if !whole.split {
		all = append(all, whole)
	}
	return all, nil
}

// shadowed returns the variables that applications get today, and over which a new field of a secret would take
// precedence. The caller may be unable to read them.
func (r *reader) shadowed(at place, name string) ([]*variable, error) {
	scopes, err := r.receivers(at)
	if err != nil {
		return nil, err
	}
	var all []*variable
	for _, in := range scopes {
		if v := in.variables[name]; v != nil && slices.Index(in.layers, v.in) > in.layerOf(at) {
			all = append(all, v)
		}
	}
	return all, nil
}

// replaced returns a shadowed variable that the caller may read, and that has another value than the new field; or nil.
func (r *reader) replaced(at place, name string, value []byte) (*variable, error) {
	all, err := r.shadowed(at, name)
	if err != nil {
		return nil, err
	}
	for _, v := range all {
		s, err := r.secret(v.place)
		if err != nil {
			return nil, err
		}
		if s.denial == nil && !bytes.Equal(bytesOf(s.fields[v.field]), value) {
			return &variable{secret: s, field: v.field}, nil
		}
	}
	return nil, nil
}

// describeAddition turns the difference of a new field into a change, if it replaces a value that an application gets.
func (r *reader) describeAddition(d *environments.Difference, at place, value []byte, values bool) error {
	v, err := r.replaced(at, d.Name, value)
	if err != nil || v == nil {
		return err
	}
	d.Action = environments.Changed
	if !values {
		return nil
	}
	if err := r.count(v.secret); err != nil {
		return err
	}
	d.Before = valueOf(bytesOf(v.fields[v.field]))
	return nil
}
