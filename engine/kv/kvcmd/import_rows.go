package kvcmd

import (
	"fmt"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
)

// A rowAccount says what became of an import's input. A row of a secret that was already up to date counts as stored.
//
// Invariant: after settle, Read = Stored + Skipped.
type rowAccount struct {
	Read    int          `json:"read"`
	Stored  int          `json:"stored"`
	Skipped int          `json:"skipped"`
	Skips   []skippedRow `json:"skips"`
}

func newRowAccount() *rowAccount { return &rowAccount{Skips: []skippedRow{}} }

// A rowPlace is a line of a file, or the name of a secret in another store.
type rowPlace struct {
	File string `json:"file,omitempty"`
	Line int    `json:"line,omitempty"`
	Name string `json:"name,omitempty"`
}

func (p rowPlace) describe() string {
	if p.File == "" {
		return p.Name
	}
	return fmt.Sprintf("%s: line %d", p.File, p.Line)
}

func linesOf(file string, lines []int) (all []rowPlace) {
	for _, line := range lines {
		all = append(all, rowPlace{File: file, Line: line})
	}
	return all
}

type skippedRow struct {
	rowPlace
	Reason string `json:"reason"`
}

func (a *rowAccount) skip(place rowPlace, reason string) {
	a.Skipped++
	a.Skips = append(a.Skips, skippedRow{place, reason})
}

// settle counts the rows of each secret by its outcome, which is nil if the import stopped before it had one.
func (a *rowAccount) settle(inv *cli.Invocation, secrets []importedSecret, outcomes []*difference) {
	for i, s := range secrets {
		for _, place := range s.rows {
			switch d := outcomes[i]; {
			case d == nil:
				a.skip(place, "the import stopped before this row was confirmed")
			case d.Result == resultFailed:
				a.skip(place, d.Error)
				show.Tell(inv.Err, "warning", place.describe()+": "+d.Error+"; skipped")
			default:
				a.Stored++
			}
		}
	}
}

func (a *rowAccount) summary(dry bool) string {
	stored := "stored"
	if dry {
		stored = "to store"
	}
	return fmt.Sprintf("Read %s: %d %s, %d skipped.", show.Count(a.Read, "row"), a.Stored, stored, a.Skipped)
}
