// Package steps runs changes that take several API requests, for code that the web UI and the CLI share.
//
// Invariant: when Run fails, its steps have been undone, or its error says which were not.
package steps

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// API sends requests with the user's token.
type API interface {
	// Read decodes the response's data into out.
	Read(path string, out any) error
	// List returns the keys below a path. A missing directory has none.
	List(path string) ([]string, error)
	// Write decodes the response's data into out, unless out is nil.
	Write(path string, body map[string]any, out any) error
	Delete(path string) error
	// Missing reports whether an error of the other methods means that the path does not exist.
	Missing(err error) bool
	// Uncertain reports whether a failed write may have taken effect.
	Uncertain(err error) bool
	// Detached returns an API that still works after the user has interrupted the command or left the page.
	Detached() API
}

// A Client is the API as the CLI and the web UI implement it, for all code that they share. API is released, and cannot gain methods.
type Client interface {
	API
	// Using returns a Client whose requests have these options.
	Using(Options) Client
	// Refusal says why the cluster has refused a request.
	Refusal(err error) Refusal
}

// Options change how requests are sent.
type Options struct {
	Query url.Values
	Quiet bool // the response's warnings are not shown
	Once  bool // a resubmitted form does not repeat the write
}

// A Refusal is a reason why a request fails.
type Refusal int

const (
	Other     Refusal = iota // any other error, or none
	Overtaken                // a check-and-set condition has failed
	Invalid
	Denied
)

// Unsupported reports whether the error of a valid read means that the server lacks the route, as an earlier release may. A server
// rejects an unknown path of a mount as an invalid request.
func Unsupported(api Client, err error) bool { return api.Missing(err) || api.Refusal(err) == Invalid }

// An ExistsError rejects a step that would overwrite something.
type ExistsError struct{ Path string }

func (e *ExistsError) Error() string {
	return e.Path + " already exists: choose another name, or delete it first"
}

// An UndoError is a failure after which some steps could not be undone.
type UndoError struct {
	Cause error    // the failure that stopped the change
	Left  []string // the paths that remain changed
	Why   error    // why they could not be undone
}

func (e *UndoError) Error() string {
	return fmt.Sprintf("%v; these changes could not be undone (%v), so review them: %s", e.Cause, e.Why, strings.Join(e.Left, ", "))
}

// A Tx is an API that records how to undo its steps. The methods of API record nothing.
type Tx struct {
	API
	undo []undo
}

type undo struct {
	path string
	do   func(API) error
}

// Run calls do, and undoes its steps in reverse order if it fails. Within a Tx it joins that Tx.
func Run(api API, do func(*Tx) error) error {
	if outer, ok := api.(*Tx); ok {
		return do(outer)
	}
	t := &Tx{API: api}
	err := do(t)
	if err == nil {
		return nil
	}
	return t.rollBack(err)
}

// Try is like Run, but always undoes the steps. It is for testing a configuration.
func Try(api API, do func(*Tx) error) error {
	t := &Tx{API: api}
	return t.rollBack(do(t))
}

func (t *Tx) rollBack(cause error) error {
	failed := &UndoError{Cause: cause}
	for _, u := range slices.Backward(t.undo) {
		if err := u.do(t.Detached()); err != nil && !t.Missing(err) {
			failed.Left, failed.Why = append(failed.Left, u.path), err
		}
	}
	if failed.Left == nil {
		return cause
	}
	if cause == nil {
		failed.Cause = errors.New("the test has passed")
	}
	return failed
}

// Undo registers how to undo a change to a path.
func (t *Tx) Undo(path string, do func(API) error) { t.undo = append(t.undo, undo{path, do}) }

// Change writes to a path, and registers how to undo that.
func (t *Tx) Change(path string, body map[string]any, out any, undo func(API) error) error {
	err := t.Write(path, body, out)
	if err == nil || t.Uncertain(err) {
		t.Undo(path, undo)
	}
	return err
}

// Create writes a record that must not exist yet. Undoing deletes it.
func (t *Tx) Create(path string, body map[string]any, out any) error {
	if err := t.Read(path, &struct{}{}); err == nil {
		return &ExistsError{path}
	} else if !t.Missing(err) {
		return err
	}
	return t.Change(path, body, out, func(api API) error { return api.Delete(path) })
}

// Ensure is like Create, but leaves an existing record as it is.
func (t *Tx) Ensure(path string, body map[string]any) error {
	if err := t.Create(path, body, nil); !errors.As(err, new(*ExistsError)) {
		return err
	}
	return nil
}

// Mount enables a secrets engine, or an auth method if the path starts with auth/. body has the field "type". A mount of that type
// is left as it is, and one of another type is an ExistsError.
func (t *Tx) Mount(path string, body map[string]any) (created bool, err error) {
	table, name := "sys/mounts", strings.Trim(path, "/")
	if rest, ok := strings.CutPrefix(name, "auth/"); ok {
		table, name = "sys/auth", rest
	}
	var mounts map[string]struct{ Type string }
	if err := t.Read(table, &mounts); err != nil {
		return false, err
	}
	if m, ok := mounts[name+"/"]; ok && m.Type != body["type"] {
		return false, &ExistsError{path}
	} else if ok {
		return false, nil
	}
	at := table + "/" + name
	return true, t.Change(at, body, nil, func(api API) error { return api.Delete(at) })
}
