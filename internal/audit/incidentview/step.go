package incidentview

import (
	"fmt"
	"io"
	"strings"

	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

// A stepWriter writes the details of one step. Each command has a line of its own, so that it can be copied.
type stepWriter struct{ w io.Writer }

func (p stepWriter) prose(indent, text string) {
	for _, line := range wrap(text, width-len(indent), 0) {
		fmt.Fprintln(p.w, indent+line)
	}
}

func (p stepWriter) command(label, command string) {
	p.prose("  ", label+":")
	fmt.Fprintln(p.w, "      "+humanize.Lines(command))
}

// Step writes everything about step n, counting from 0, with the commands that settle it.
func Step(w io.Writer, i *incident.Incident, n int) {
	p, s := stepWriter{w}, i.Steps[n]
	words := s.Words()
	if s.Changes != nil {
		words = string(s.Kind) + " " + humanize.Count(len(*s.Changes), "change")
	}
	p.prose("", fmt.Sprintf("Step %d (%s): %s", n+1, stateOf(s), words))
	if s.Changes != nil {
		for _, c := range *s.Changes {
			p.change(s, c)
		}
	}
	for _, gap := range i.Scope.Gaps {
		if s.Kind == incident.Freeze && strings.HasPrefix(gap, s.Target+" is a suspect too") {
			p.prose("  ", gap)
		}
	}
	if s.Unapproved() {
		p.advice("It needs a decision, because " + s.Asks)
	}
	if note := NoteOf(s); note != "" && (s.Kind != incident.Review || s.Settled() || !strings.HasPrefix(s.Stamp.Note, "for a person")) {
		p.advice(note)
	}
	if !s.Settled() && i.Open() && !i.Drill {
		p.choices(s, fmt.Sprint("conclave incident run ", i.ID), n+1)
	}
}

func stateOf(s incident.Step) string {
	if classOf(s) == decision {
		return "you decide"
	}
	return string(s.State)
}

// NoteOf returns the note of a step as a sentence without a full stop.
func NoteOf(s incident.Step) string {
	note := strings.TrimPrefix(strings.TrimPrefix(s.Stamp.Note, "manual step: "), "for a person: ")
	if s.State == incident.Waiting && strings.HasPrefix(note, "for ") {
		note = "it waits " + note
	}
	return capitalized(note)
}

func (p stepWriter) advice(text string) {
	prose, command := CutCommand(text)
	if command == "" {
		p.prose("  ", strings.TrimSuffix(prose, ".")+".")
		return
	}
	p.command(prose, command)
}

func (p stepWriter) change(s incident.Step, c incident.Change) {
	p.prose("  ", humanize.ShortStamp(c.At)+": "+c.By+" "+c.What)
	why, command := CutCommand(c.Advice)
	if strings.HasPrefix(command, "conclave api read ") || strings.HasPrefix(command, "conclave kv diff ") {
		if s.Kind == incident.Review {
			p.advice(capitalized(why))
		}
		p.command("To see it", command)
		return
	}
	switch {
	case c.Advice == "", s.Kind == incident.Revert && (command == "" || strings.Contains(command, "=@FILE")):
	case s.Kind == incident.Revert:
		p.command("Reverting it does the same as", command)
	case strings.HasPrefix(why, "not reverted") && command != "":
		p.command(capitalized(why)+". To revert it yourself", command)
	default:
		p.advice(capitalized(c.Advice))
	}
}

func (p stepWriter) choices(s incident.Step, run string, number int) {
	confirm := fmt.Sprintf("%s --confirm %d --note TEXT", run, number)
	skip := fmt.Sprintf("%s --skip %d", run, number)
	switch {
	case s.Unapproved() && s.Kind == incident.RevokeIssued:
		p.command("To revoke them", fmt.Sprintf("%s --approve %d", run, number))
		p.command("To keep them, if the attacker cannot know them", confirm)
	case s.Unapproved():
		p.command("To have Conclave do that", fmt.Sprintf("%s --approve %d", run, number))
		p.command("To keep it, because it is legitimate", confirm)
	case s.Kind == incident.Review:
		p.command("When you have reverted it, or it may stay", confirm)
	case s.State == incident.Failed && s.Changes != nil:
		p.command("To try again", run)
		p.command("When you have reverted it yourself, or it may stay", confirm)
	case s.State == incident.Failed:
		p.command("To try again", run)
		p.command("To go on without it", skip)
	case s.IsAtProvider() && s.NeedsPerson():
		p.command("When that is done", confirm)
	case s.Kind == incident.Await && classOf(s) == waiting:
		p.command("If those applications no longer exist", skip)
	case mayBePublic(s):
		p.command("When only values remain that are not secret", confirm)
	case s.Kind == incident.Revert && !s.NeedsPerson():
		p.command("To keep it instead, because it is legitimate", confirm)
	case s.NeedsPerson():
		p.command("Afterwards", run)
	}
}
