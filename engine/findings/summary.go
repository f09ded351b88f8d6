package findings

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

type summaryRequest struct{ filter }

// summaryResponse counts findings. Open and curing ones count as unresolved.
type summaryResponse struct {
	Unsolved int            `json:"unsolved"`
	States   map[string]int `json:"states"`
	Risks    map[string]int `json:"risks" doc:"unsolved findings by the word of their risk"`
	Ages     []aged         `json:"ages" doc:"unsolved findings by the time since they were new or came back"`
	Owners   []named        `json:"owners" doc:"unsolved findings by owner; the empty name stands for nobody"`
	Sources  []scanned      `json:"sources" doc:"unsolved findings by source"`
}

type aged struct {
	Days  int `json:"days" doc:"up to so many; 0: older"`
	Count int `json:"count"`
}

type named struct {
	Name  string `json:"name"`
	Count int    `json:"count"`
}

type scanned struct {
	Name    string    `json:"name"`
	Count   int       `json:"count"`
	Scanned time.Time `json:"scanned,omitzero"`
}

// maxNamed limits the owners and the sources in a summary: those with the most findings stay.
const maxNamed = 1000

func (b Backend) summary(c *engine.Call, r *summaryRequest) (*summaryResponse, error) {
	if err := r.check(); err != nil {
		return nil, err
	}
	if len(r.State) == 0 {
		r.State = states
	}
	out := &summaryResponse{States: map[string]int{}, Risks: map[string]int{}, Ages: []aged{{Days: 1}, {Days: 7}, {Days: 30}, {Days: 90}, {}}}
	owners, sources := map[string]int{}, map[string]int{}
	err := b.each(c, &r.filter, func(source string, one *finding) {
		state := one.state(c.Now())
		out.States[state]++
		sources[source] += 0
		if state != stateOpen && state != stateRemediating {
			return
		}
		out.Unsolved++
		out.Risks[one.Risk.Word]++
		owners[one.Owner]++
		sources[source]++
		age := c.Now().Sub(one.since())
		for i := range out.Ages {
			if days := out.Ages[i].Days; days == 0 || age <= time.Duration(days)*24*time.Hour {
				out.Ages[i].Count++
				break
			}
		}
	})
	if err != nil {
		return nil, err
	}
	out.Owners = []named{}
	for name, count := range owners {
		out.Owners = append(out.Owners, named{name, count})
	}
	slices.SortFunc(out.Owners, func(a, b named) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), strings.Compare(a.Name, b.Name))
	})
	out.Owners = sliceops.First(out.Owners, maxNamed)
	out.Sources = []scanned{}
	for name, count := range sources {
		out.Sources = append(out.Sources, scanned{Name: name, Count: count})
	}
	slices.SortFunc(out.Sources, func(a, b scanned) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), strings.Compare(a.Name, b.Name))
	})
	out.Sources = sliceops.First(out.Sources, maxNamed)
	for i := range out.Sources {
		s, err := b.open(c, strings.Split(out.Sources[i].Name, "/"))
		if err != nil {
			return nil, err
		}
		out.Sources[i].Scanned = s.Scanned
	}
	return out, nil
}
