package evidence

import (
	"fmt"
	"strings"

	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// security does not count a failure in Report.Failed, because policies and clusters from before 0.6.0 lack this part.
func (g *collector) security() {
	err := g.ask(safeguard.ReportPath, nil, &g.Security)
	if err == nil {
		err = g.ask(sharelog.HoldersPath, nil, &g.KeyHolders)
	}
	if err != nil {
		g.lack(string(safeguardsPart), fmt.Sprintf("they need release 0.6.0 and access to sys/controls/*: %v", err), safeguardsPart)
		return
	}
	g.Security.Complete()
	g.include(safeguardsPart, g.Security.Result(), "Not all safeguards were examined: see the limits of this report.")
	g.examined(safeguardsPart)
}

func (a assessor) security() {
	if !a.has(a.Security != nil && a.KeyHolders != nil) {
		return
	}
	open := a.Security.Open()
	a.count("safeguards checked under the profile "+a.Security.Name, len(a.Security.Safeguards))
	a.count("exceptions to that profile", len(a.Security.Exceptions))
	a.gap(len(open), "safeguard", "open", names(open, func(s safeguard.Status) string { return s.Name })...)
	a.count("key shares", len(a.KeyHolders.All))
	a.count("of which checked in the period", len(where(a.KeyHolders.All, func(h sharelog.Holder) bool { return h.Checked.After(a.Since) })))
}

func (r *Report) safeguardList() *sheet.Section {
	if r.Security == nil {
		return nil
	}
	t := &sheet.Section{Columns: []string{"safeguard", "state", "affected", "risk"}}
	for _, s := range r.Security.Safeguards {
		t.Row(s.Name, s.State, strings.Join(s.Affected, ", "), s.Risk)
	}
	return t
}

func (r *Report) ceremonyList() *sheet.Section {
	if r.KeyHolders == nil {
		return nil
	}
	return r.eventList(auditevent.SealOpen.Category())
}
