package adopt

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/scan"
)

// This file plans the moves of values that are only in the git history. No file has them, so each only gets a variable.

// inHistory reports whether a finding is in an earlier version of a file, and in no current one.
func inHistory(f *scan.Finding) bool {
	return f.Place.Gone && f.Place.Path != "" && f.Place.Object != ""
}

// addHistory adds the newest values first, because those most probably still work, and so they get the plain names.
func (p *Plan) addHistory(findings []*scan.Finding, to Place) error {
	slices.SortStableFunc(findings, func(a, b *scan.Finding) int { return committed(b).Compare(committed(a)) })
	for _, f := range findings {
		if f.Store.Lives() {
			p.Left = append(p.Left, Left{Finding: f, Why: "the cluster stores it already"})
			continue
		}
		same := slices.IndexFunc(p.Moves, func(m Move) bool { return bytes.Equal(m.Finding.Secret.Expose(), f.Secret.Expose()) })
		if same >= 0 {
			m := p.Moves[same]
			m.Finding, m.Stays = f, true
			p.Moves = append(p.Moves, m)
			continue
		}
		text, err := to.History(f.Place.Object)
		if err != nil {
			return err
		}
		p.addPast(f, text, to.Into)
	}
	return nil
}

func committed(f *scan.Finding) time.Time {
	if f.Place.Commit == nil {
		return time.Time{}
	}
	return f.Place.Commit.Date
}

// addPast plans the move of one value from a version of a file. Of a line of a .env file, it stores the whole value, so that no other
// part of that line returns to the working tree.
func (p *Plan) addPast(f *scan.Finding, text []byte, into string) {
	name, at := find(text, f)
	if at < 0 {
		p.Left = append(p.Left, Left{Finding: f, Why: whyEncoded})
		return
	}
	m := Move{Finding: f, Stays: true, Value: f.Secret, name: name}
	variable, environment := variableOf(name), ""
	entry, assigns := assignment(bytes.SplitAfter(text, []byte{'\n'})[f.Place.Line-1])
	if assigns && IsSettings(f.Place.Path) && strings.Contains(entry.Value, string(f.Secret.Expose())) {
		m.Value, m.name = redact.New([]byte(entry.Value)), entry.Name
		variable, environment = entry.Name, environmentOf(f.Place.Path)
	}
	m.To = p.newField(f.Place.Path, into, m.name, m.Value)
	m.replacement = p.Reference(m.To)
	m.Variable = p.variable(environment, variable, m.replacement)
	p.Moves = append(p.Moves, m)
}
