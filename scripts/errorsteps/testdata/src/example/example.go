package example

import (
	"cmp"
	"io"
)

type counter struct{ total int }

func read() (int, error)
func check() error
func name() string

type code int

func (code) Error() string { return "" }

func conditions(c *counter) error {
	if err := check(); err != nil {
		return err
	}
	n, err := read()
	if c.total += n; err != nil { // want "its own line"
		return err
	}
	if name(); n > 0 { // want "its own line"
		return nil
	}
	if c.total++; c.total > 3 {
		return io.EOF
	}
	return nil
}

func alternatives(err error) []error {
	_ = cmp.Or("", name())
	return []error{
		cmp.Or(err, io.EOF),
		cmp.Or(check(), err),
		cmp.Or(err, error(code(1))),
		cmp.Or(err, check()),             // want "one if statement for each step"
		cmp.Or(check(), io.EOF, check()), // want "one if statement for each step"
	}
}
