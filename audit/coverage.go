package audit

import "time"

// Coverage says what a search of one log lacks, apart from its damaged lines and the records that a further search gets.
type Coverage struct {
	// Known is false in the result of a release before 0.7.0, which neither reads its archive nor notices a missing file.
	Known bool
	Gaps  []Gap // the newest first
	// Waiting reports that the result is early: a download from the archive, or a count, continues in the background.
	Waiting bool
}

// A Gap is a run of records that could not be searched.
type Gap struct {
	Before time.Time // the time of the record after them
	Why    string    // the cause, and the next step
}

// begins returns the time from which no record is missing, or zero if none is.
func (c *Coverage) begins() (at time.Time) {
	for _, g := range c.Gaps {
		if g.Before.After(at) {
			at = g.Before
		}
	}
	return at
}
