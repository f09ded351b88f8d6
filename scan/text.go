package scan

import (
	"context"
	"time"
)

// A Text is a piece of text from one place.
type Text struct {
	Place Place // Line and Column are those of its first byte; 0 means 1
	Raw   string
	// Decoded tells that Raw does not stand in the file as it is, but was decoded from what lies at Place. All that
	// is found in it lies there, too.
	Decoded bool
	// Found is what the source has recognised by itself, because it knows what kind of file it reads.
	Found []Match
}

// Place is where something lies in a source.
type Place struct {
	// Path is the file, with "/" between its folders. A file in an archive has the archive's path before it,
	// and "!/" between them.
	Path   string `json:"path"`
	Line   int    `json:"line,omitempty"`   // from 1
	Column int    `json:"column,omitempty"` // in bytes, from 1
	// From and To are the same column in letters, as editors count, and the one behind the value. 0: not known.
	From int `json:"-"`
	To   int `json:"-"`
	// Origin says what kind of place it is, for people: "working tree", "history", "environment of process 12".
	Origin string `json:"origin,omitempty"`
	// Layer is the layer of a container image.
	Layer string `json:"layer,omitempty"`
	// Object is the name of a version of the file in a repository: 'git show OBJECT' prints it.
	Object string `json:"object,omitempty"`
	// Commit brought the text into a repository.
	Commit *Commit `json:"commit,omitempty"`
	// FirstLine is the line in which that commit has put it.
	FirstLine int `json:"first_line,omitempty"`
	// Gone tells that the newest state of the source does not have it any more, only its past.
	Gone bool `json:"gone,omitempty"`
	// Lost tells that no branch, tag, stash or reflog of the repository leads to it any more.
	Lost bool `json:"lost,omitempty"`
}

// Name is the path, or what a place without one is called: a message, or a version that no commit has.
func (p *Place) Name() string {
	if p.Path != "" {
		return p.Path
	}
	return "object " + p.Object
}

// Commit is a commit of a repository.
type Commit struct {
	ID     string    `json:"id"`
	Author string    `json:"author"`
	Email  string    `json:"email,omitempty"`
	Date   time.Time `json:"date"`
}

// A Source is something that can be looked through.
type Source interface {
	// Name names it in reports, without a password that its address may have: "git:github.com/acme/shop",
	// "folder:/srv/app". The same source has the same name on every machine that sees it at this address.
	Name() string
	// Read hands all texts to out. It returns an error only if the source as a whole cannot be read; what
	// else cannot be read it reports with out.Skip and goes on.
	Read(ctx context.Context, out Out) error
}

// A Tracer is a Source that finds out more about the places of findings, after everything was read. It returns those
// that count.
type Tracer interface {
	Trace(ctx context.Context, findings []*Finding) ([]*Finding, error)
}

// A Judge is a Source that knows some things better than a rule.
type Judge interface {
	// Overrules tells whether matches of a rule are left out.
	Overrules(rule string) bool
}

// Out takes what a source hands out. It is safe for concurrent use.
type Out interface {
	// Text takes a piece of text, and waits while many others do. The source returns its error.
	Text(Text) error
	// Skip notes that something was not looked through, and why. That is no error.
	Skip(what, why string)
	// Read notes how many bytes were read, for people who wait.
	Read(bytes int)
}
