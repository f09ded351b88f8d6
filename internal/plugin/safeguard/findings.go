package safeguard

import (
	"slices"

	"github.com/conclave-secrets/conclave/engine"
)

// Findings is what one check of a safeguard has found. A subject is the path of a mount, or Cluster. The report counts a subject as
// examined only if the check has said so.
type Findings struct {
	Examined  []string
	Items     []Item
	Omissions []Omission
}

// An Item is something that lacks a safeguard.
type Item struct {
	Subject string
	Name    string
	// ID tells the credentials of one name apart. It may be empty.
	ID string
	// Lasting means that it needs a fix even if the safeguard is Cured, because it is older than the enforcement.
	Lasting bool
}

func (i Item) String() string {
	if i.ID == "" {
		return i.Name
	}
	return i.Name + " (" + i.ID + ")"
}

// An Omission is a part of a subject that a check could not examine.
type Omission struct {
	Subject string
	// Item names the part as an exception would. It is the Subject if there is no smaller part.
	Item string
	// Why gives the cause and the next step, unless the check has failed with Err.
	Why string
	Err error
}

// Cover records that a subject was examined, apart from its omissions.
func (f *Findings) Cover(subject string) { f.Examined = append(f.Examined, subject) }

// Add records an item.
func (f *Findings) Add(i Item) { f.Items = append(f.Items, i) }

// Omit records why an item of a subject was not examined.
func (f *Findings) Omit(subject, item, why string) {
	if !slices.ContainsFunc(f.Omissions, func(o Omission) bool { return o.Item == item && o.Why == why }) {
		f.Omissions = append(f.Omissions, Omission{Subject: subject, Item: item, Why: why})
	}
}

// Fail records that the check of a subject has failed. It keeps the first error, because each token of a mount may repeat it.
func (f *Findings) Fail(subject string, err error) {
	if !slices.ContainsFunc(f.Omissions, func(o Omission) bool { return o.Subject == subject && o.Err != nil }) {
		f.Omissions = append(f.Omissions, Omission{Subject: subject, Item: subject, Err: err})
	}
}

// Accounts reports whether the check has examined a subject, or has said why not.
func (f *Findings) Accounts(subject string) bool {
	return slices.Contains(f.Examined, subject) || slices.ContainsFunc(f.Omissions, func(o Omission) bool { return o.Subject == subject })
}

// An UndecidedError rejects a renewal because the auth method cannot find out what a login would get. RevokeTokens then counts the
// token as not examined.
type UndecidedError struct{ Rejection error }

func (e *UndecidedError) Error() string { return e.Rejection.Error() }
func (e *UndecidedError) Unwrap() error { return e.Rejection }

// Check runs the safeguard's Find and Examine in the mount that declares it. subject is what Find covers.
func (s Safeguard) Check(c *engine.Call, subject string) (Findings, error) {
	var f Findings
	if s.Find == nil && s.Examine == nil {
		f.Add(Item{Subject: subject, Name: Cluster})
		f.Cover(subject)
	}
	if s.Find != nil {
		names, err := s.Find(c)
		if err != nil {
			return Findings{}, err
		}
		for _, name := range names {
			f.Add(Item{Subject: subject, Name: name})
		}
		f.Cover(subject)
	}
	if s.Examine != nil {
		if err := s.Examine(c, &f); err != nil {
			return Findings{}, err
		}
	}
	return f, nil
}
