package envcmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/dotenv"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// A draft is a private folder with the file that the user edits, and what that file is based on.
//
// Invariant: the folder is in memory unless the user has chosen another, and is removed only when it has no edit left to lose.
type draft struct {
	dir         string
	notes       []string          // about the lines that the last call of edits has found changed
	Environment environments.Name `json:"environment"`
	// Base has the variables as the file first showed them. Only what differs from it is sent.
	Base map[string]stored `json:"base"`
	// Seen has the changes of others that the user has been told of; nil: the variable was removed.
	Seen map[string]*stored `json:"seen,omitempty"`
}

// A stored value has unresolved references.
type stored struct {
	Text    string `json:"text"`
	Literal bool   `json:"literal,omitempty"` // it only looks like a reference
}

// The files of a draft.
const (
	draftPrefix = "conclave-edit-"
	editedFile  = "variables.env"
	baseFile    = "base.json"
)

// editable returns the environment's own variables that a .env file can hold, and the names of the others.
func editable(e environments.Environment) (own map[string]stored, others []string) {
	own = map[string]stored{}
	for _, v := range e.Variables {
		switch {
		case v.Secret == "":
		case v.Inherited != "":
			others = append(others, v.Name+" is inherited from "+v.Inherited)
		case v.Stored == nil || v.Stored.Base64 || !dotenv.IsText(v.Stored.Text) || strings.Contains(v.Name, ":"):
			others = append(others, v.Name+" cannot be shown as text, and stays as it is")
		default:
			own[v.Name] = stored{v.Stored.Text, v.Inactive}
		}
	}
	return own, others
}

// draftParent returns the folder for a new draft.
func draftParent(inv *cli.Invocation, chosen string) (string, error) {
	if chosen != "" {
		return chosen, nil
	}
	runtimeDir, _ := inv.Env("XDG_RUNTIME_DIR")
	for _, dir := range []string{runtimeDir, "/dev/shm", os.TempDir()} {
		if inMemory(dir) {
			return dir, nil
		}
	}
	return "", exit.UsageError("Name a folder on a RAM disk or an encrypted disk with --dir, or use 'conclave env set'.",
		"the editor needs a file with the values, and this system has no folder in memory")
}

func newDraft(parent string, name environments.Name, e environments.Environment) (_ *draft, err error) {
	own, others := editable(e)
	text := "# " + name.String() + ": change, add or delete lines, then save and close. You will see the differences first.\n"
	for _, other := range others {
		text += "# " + show.Printable(other) + "\n"
	}
	for _, variable := range show.SortedKeys(own) {
		line, err := dotenv.Format([]dotenv.Entry{{Name: variable, Value: own[variable].Text}})
		if err != nil {
			return nil, err
		}
		if own[variable].Literal {
			text += "# " + variable + " is plain text, not a reference, and stays so.\n"
		}
		text += string(line)
	}
	d := &draft{Environment: name, Base: own}
	if d.dir, err = os.MkdirTemp(parent, draftPrefix); err != nil {
		return nil, exit.UsageError("Choose another folder with --dir.", "creating the file to edit: %w", err)
	}
	if err := errors.Join(os.WriteFile(d.file(), []byte(text), 0o600), d.save()); err != nil {
		return nil, errors.Join(err, d.remove())
	}
	return d, nil
}

func openDraft(dir string) (*draft, error) {
	d := &draft{dir: dir}
	text, err := bounded.Bulk.ReadFile(filepath.Join(dir, baseFile))
	if err != nil || !strings.HasPrefix(filepath.Base(dir), draftPrefix) || json.Unmarshal(text, d) != nil {
		return nil, exit.UsageError("Give the folder that 'conclave env edit' has printed.", "%s has no unfinished edit", dir)
	}
	return d, nil
}

func (d *draft) file() string { return filepath.Join(d.dir, editedFile) }

func (d *draft) save() error {
	text, err := json.Marshal(d)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(d.dir, baseFile), text, 0o600)
}

// remove also removes the editor's swap and backup files.
func (d *draft) remove() error { return os.RemoveAll(d.dir) }

// edits compares the file with its base.
func (d *draft) edits() (edits []environments.Edit, _ error) {
	text, err := bounded.Data.ReadFile(d.file())
	if err != nil {
		return nil, err
	}
	if err := input.RejectEncrypted("PATH", "the edited file", text); err != nil && !d.hasCiphertext() {
		return nil, exit.Fail(exit.Usage, err, "Paste its plaintext instead.")
	}
	entries, notes, err := dotenv.Parse(text)
	if i := slices.IndexFunc(notes, func(n dotenv.Note) bool { return n.Skips }); i >= 0 { // skipping the line could remove a variable
		err = errors.New(notes[i].String())
	}
	if err == nil && len(text) == 0 && len(d.Base) > 0 {
		err = errors.New("it is empty; to remove all variables, keep its first line")
	}
	if err != nil {
		return nil, exit.UsageError("", "reading the edited file: %w", err)
	}
	d.notes = nil
	removed := maps.Clone(d.Base)
	for _, e := range entries {
		delete(removed, e.Name)
		if old, was := d.Base[e.Name]; !was || old.Text != e.Value {
			for _, n := range notes {
				if n.Line == e.Line {
					d.notes = append(d.notes, n.String())
				}
			}
			edits = append(edits, environments.Edit{Environment: d.Environment.Environment, Name: e.Name, Value: &environments.Value{Text: e.Value},
				Literal: reference.Occurs(e.Value) && (old.Literal || d.hasLiteral(e.Value))})
		}
	}
	for _, name := range show.SortedKeys(removed) {
		edits = append(edits, environments.Edit{Environment: d.Environment.Environment, Name: name, Unset: true})
	}
	return edits, nil
}

// hasCiphertext reports whether the stored variables look like an encrypted file already.
func (d *draft) hasCiphertext() bool {
	var text []byte
	for name, old := range d.Base {
		text = fmt.Appendf(text, "%s=%s\n", name, old.Text)
	}
	return input.RejectEncrypted("", "", text) != nil
}

// hasLiteral reports whether a value contains the text of an inactive reference, as after a variable was renamed.
func (d *draft) hasLiteral(value string) bool {
	for _, old := range d.Base {
		if old.Literal && strings.Contains(value, old.Text) {
			return true
		}
	}
	return false
}

// checkConflicts fails if others have changed a variable that the user has edited too. It reports each such change once, so that the
// next attempt replaces it.
func (d *draft) checkConflicts(edits []environments.Edit, current environments.Environment) error {
	own, _ := editable(current)
	lookUp := func(all map[string]stored, name string) *stored {
		if s, has := all[name]; has {
			return &s
		}
		return nil
	}
	var conflicts []string
	for _, e := range edits {
		now := lookUp(own, e.Name)
		known, told := d.Seen[e.Name]
		if !told {
			known = lookUp(d.Base, e.Name)
		}
		if now == known || now != nil && known != nil && *now == *known {
			continue
		}
		if d.Seen == nil {
			d.Seen = map[string]*stored{}
		}
		d.Seen[e.Name], conflicts = now, append(conflicts, e.Name)
	}
	if len(conflicts) == 0 {
		return nil
	}
	if err := d.save(); err != nil {
		return err
	}
	return exit.Fail(exit.Conflict, fmt.Errorf("%s changed while you were editing, so nothing was saved", strings.Join(conflicts, ", ")),
		"See 'conclave env history' and 'conclave env get --raw'. If you continue, your values replace those.")
}
