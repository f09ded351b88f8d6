package engine

import "reflect"

// A Parameter is a field or path variable of a route's requests.
type Parameter struct {
	Name   string
	InPath bool // a variable of the path; otherwise a field of the body or the query
	Doc    string
	Type   reflect.Type
	Secret bool // it has the tag secret, or contains a field that has
	// MaxBytes is the limit of a field. It is 0 for a variable of the path.
	MaxBytes int
}

// Parameters lists them in the order of the struct that NewRoute was given. It leaves out a whole body that is
// an Object; see TakesBody.
func (r Route) Parameters() []Parameter {
	if r.request == nil {
		return nil
	}
	out := make([]Parameter, len(r.request.fields))
	for i, f := range r.request.fields {
		secret := holdsSecret(r.request.of.FieldByIndex(f.index), map[reflect.Type]bool{})
		out[i] = Parameter{Name: f.name, InPath: f.path, Doc: f.doc, Type: f.kind, Secret: secret, MaxBytes: int(f.limit)}
	}
	return out
}

// TakesBody reports whether users choose the names of the fields in the body.
func (r Route) TakesBody() bool { return r.request != nil && r.request.body >= 0 }

// Untold reports whether users choose the field names in the request or response, so that any field may hold a secret.
func (r Route) Untold() bool { return r.TakesBody() || r.response == reflect.TypeFor[Object]() }

// Response returns the type of the response data. An empty struct means no data.
func (r Route) Response() reflect.Type {
	if r.response == nil { // the route only serves gRPC messages
		return reflect.TypeFor[struct{}]()
	}
	return r.response
}

// TellsCreation reports whether the route is a write that distinguishes an update from a creation, which need
// different capabilities.
func (r Route) TellsCreation() bool { return r.exists != nil }
