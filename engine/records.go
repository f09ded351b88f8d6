package engine

import (
	"fmt"
	"reflect"
	"strings"
)

// Records are named records of one struct, such as roles. Routes makes the four routes that clients expect of them: list, read,
// delete, and a write that changes the fields that are sent.
//
// R says each field once, with the tags of NewRoute, and is stored as JSON. A field with the tag secret can be written and is
// never read back; give it the option omitzero, too.
type Records[R any] struct {
	What string // one of them, in help and errors: "role"
	Path string // of the routes: "roles"
	Dir  string // of the records in the mount; it is part of the format

	// Check sees a record with the changes, before it is stored. It may complete the record, or refuse it with an InvalidError.
	Check func(c *Call, name string, r *R) error
	// AfterDelete is added to the help of the delete: "its users live until their leases end".
	AfterDelete string
}

// Get reads a record; nil: there is none.
func (s Records[R]) Get(tx Tx, name string) (*R, error) {
	if err := CheckName(s.What, name); err != nil {
		return nil, err
	}
	r := new(R)
	if found, err := GetJSON(tx, Path{s.Dir, name}, r); err != nil || !found {
		return nil, err
	}
	return r, nil
}

// Delete stages the removal of a record, whether there is one or not.
func (s Records[R]) Delete(tx Tx, name string) error {
	if err := CheckName(s.What, name); err != nil {
		return err
	}
	return tx.DeleteRecord(Path{s.Dir, name})
}

type recordName struct {
	Name string `path:"name" doc:"its name"`
}

// Routes returns the four routes.
func (s Records[R]) Routes() []Route {
	one := s.Path + "/{name}"
	remove := strings.TrimSuffix(fmt.Sprintf("Remove a %s; %s", s.What, s.AfterDelete), "; ")
	return []Route{
		ListRecords(Route{Path: s.Path, Summary: "List the " + s.Path}, s.Dir),
		NewRoute(Route{Verb: VerbRead, Path: one, Summary: "Read a " + s.What}, s.read),
		s.writeRoute(Route{Verb: VerbWrite, Path: one, Writes: true, Summary: fmt.Sprintf("Write a %s, or change the fields that are sent", s.What)}),
		NewRoute(Route{Verb: VerbDelete, Path: one, Writes: true, Summary: remove},
			func(c *Call, q *recordName) (*struct{}, error) { return nil, s.Delete(c, q.Name) }),
	}
}

func (s Records[R]) read(c *Call, q *recordName) (*R, error) {
	r, err := s.Get(c, q.Name)
	if err != nil {
		return nil, err
	}
	if r == nil {
		return nil, &NotFoundError{What: s.What}
	}
	for _, f := range storedFields[R]() {
		if holdsSecret(f, map[reflect.Type]bool{}) {
			reflect.ValueOf(r).Elem().FieldByIndex(f.Index).SetZero()
		}
	}
	return r, nil
}

// writeRoute takes a request that has the name first, and then a pointer for each field of R; nil: it was not sent.
func (s Records[R]) writeRoute(r Route) Route {
	stored := storedFields[R]()
	fields := []reflect.StructField{reflect.TypeFor[recordName]().Field(0)}
	for i, f := range stored {
		fields = append(fields, reflect.StructField{Name: fmt.Sprint("Field", i), Type: reflect.PointerTo(lenient(f.Type)), Tag: f.Tag})
	}
	r.request, r.response = shapeOf(reflect.StructOf(fields), r.Path), reflect.TypeFor[struct{}]()
	nameOf := func(in any) string { return reflect.ValueOf(in).Elem().Field(0).String() }
	r.exists = func(c *Call, in any) (bool, error) {
		found, err := s.Get(c, nameOf(in))
		return found != nil, err
	}
	r.serve = func(c *Call, in any) (any, error) {
		return nil, s.change(c, nameOf(in), func(record reflect.Value) {
			for i, f := range stored {
				if sent := reflect.ValueOf(in).Elem().Field(i + 1); !sent.IsNil() {
					record.FieldByIndex(f.Index).Set(sent.Elem().Convert(f.Type))
				}
			}
		})
	}
	return r
}

func (s Records[R]) change(c *Call, name string, apply func(record reflect.Value)) error {
	r, err := s.Get(c, name)
	if err != nil {
		return err
	}
	if r == nil {
		r = new(R)
	}
	apply(reflect.ValueOf(r).Elem())
	if s.Check != nil {
		if err := s.Check(c, name, r); err != nil {
			return err
		}
	}
	return PutJSON(c, Path{s.Dir, name}, r)
}

// storedFields are the fields of R that have a name in JSON, with those of structs that it embeds.
func storedFields[R any]() (all []reflect.StructField) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[R]()) {
		if name := f.Tag.Get("json"); name != "" && name != "-" {
			all = append(all, f)
		}
	}
	return all
}

// lenient is the type in which a field is read from a request, because command lines send everything as text.
func lenient(t reflect.Type) reflect.Type {
	switch t {
	case reflect.TypeFor[string](), reflect.TypeFor[Secret]():
		return reflect.TypeFor[Text]()
	case reflect.TypeFor[bool]():
		return reflect.TypeFor[Bool]()
	case reflect.TypeFor[int64]():
		return reflect.TypeFor[Int]()
	}
	return t
}

// MaxListed bounds the names in one answer.
const MaxListed = 1 << 16

// ListRecords completes a route that lists the records in a directory.
func ListRecords(r Route, dir string) Route {
	type request struct {
		After Text `json:"after" doc:"list only what follows this name"`
		Limit Int  `json:"limit" doc:"list at most so many names; 0 or less: all"`
	}
	r.Verb = VerbList
	return NewRoute(r, func(c *Call, q *request) (*ListAnswer, error) {
		page := ListRequest{After: string(q.After), Limit: q.Limit}
		keys, err := page.Page(c, MaxListed, func(after string, limit int) ([]string, bool, error) { return c.Records(Path{dir}, after, limit) })
		return &ListAnswer{Keys: keys}, err
	})
}
