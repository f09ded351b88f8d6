package incidents

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
)

// This file finds the leaked credentials that stay valid although their secret gets a new value: those of earlier versions, and
// those of leases.

// addUnreplaced examines each leaked secret once, after the last decision, because a revert may bring an earlier value back.
func (e *evaluation) addUnreplaced() error {
	if e.tx.View.FeatureLevel() < levels.Decisions || slices.ContainsFunc(e.Steps, incident.Step.MayAdmit) {
		return nil
	}
	defer unguarded.Read(e.tx.Tx, unguarded.TooMany)()
	sources := map[string]string{} // by word, a secret that had it
	for n, total := e.Examined, len(e.Locations); n < total; n++ {
		if !e.isSource(e.Steps[n]) {
			continue
		}
		s, err := e.read(e.Locations[n])
		if err != nil {
			return err
		}
		if s == nil {
			continue
		}
		h, err := e.historyOf(s)
		if err != nil {
			return err
		}
		e.addRevokeEarlier(n, h.unreplaced(s, e.Opened.At))
		for _, word := range h.words() {
			sources[word] = e.Steps[n].Target
		}
	}
	err := e.addLeases(sources)
	e.Examined = len(e.Locations)
	return err
}

func (e *evaluation) addRevokeEarlier(n int, values []string) {
	at := e.Locations[n]
	known := e.find(at, func(s incident.Step) bool { return s.Kind == incident.RevokeEarlier }) >= 0
	if values == nil || known || len(e.Steps) >= incident.MaxSteps {
		return
	}
	e.append(at, incident.Step{Kind: incident.RevokeEarlier, Target: e.Steps[n].Target})
	list := humanize.Clip(strings.Join(values, ", "), maxText/2)
	e.set(len(e.Steps)-1, incident.Waiting, "for a person: revoke what "+e.Steps[n].Target+" no longer has at its provider, unless that is done: "+list)
}

// unreplaced describes the values that were overwritten or removed before a time, except for those of a rotator. It leaves out a
// value that is no recognized credential if its field remains, because the step for the secret names that field.
func (h history) unreplaced(s *secret, before time.Time) (all []string) {
	texts, names := map[string]bool{}, map[string]bool{}
	for n, v := range h.versions {
		gone := n > 0 && h.versions[n-1].created.Before(before)
		for _, value := range credential.SplitAll(v.values) {
			if gone && !s.rotates(value) && !texts[value.Text] && value.Text != "" && (s.isCredential(value) || !names[value.Name]) {
				all = append(all, fmt.Sprintf("%s of version %d", value.Name, v.number))
			}
			texts[value.Text] = true
			names[value.Name] = true
		}
	}
	if h.incomplete && s.Rotate == "" {
		all = append(all, "any credentials of the earlier versions that are gone")
	}
	return all
}

// words returns the parts of all values that may be the name of an account, as in a URL.
func (h history) words() []string {
	separates := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_.", r)
	}
	all := map[string]bool{}
	for _, v := range h.versions {
		for _, value := range v.values {
			all[string(value)] = true
			for word := range strings.FieldsFuncSeq(string(value), separates) {
				all[word] = true
			}
		}
	}
	return slices.Collect(maps.Keys(all))
}

// addLeases adds a step for each lease whose account is among some words. Nobody has confirmed it, so it asks.
func (e *evaluation) addLeases(sources map[string]string) error {
	if len(sources) == 0 {
		return nil
	}
	reader := leases.Tx{Tx: e.tx.Tx}
	return txn.Each(e.tx.View, fsm.Leases, fsm.Key{byte(txn.SpaceLease)}, func(key fsm.Key) error {
		l, usable, err := e.tx.View.Lease(key)
		if err != nil || !usable || l.Effect == nil {
			return err
		}
		data, err := reader.LeaseData(key, l)
		if err != nil {
			return err
		}
		m := e.table.ByID[data.Mount]
		if m == nil {
			return nil
		}
		account := m.Manifest.AccountOf(data.Undo)
		source := sources[account]
		if account == "" || source == "" || len(e.Steps) >= incident.MaxSteps {
			return nil
		}
		if !slices.ContainsFunc(e.Steps, func(s incident.Step) bool { return s.Target == data.Id }) {
			asks := "its credential has leaked from " + source + ", and applications that use it there stop. Write a new one there first"
			e.append(location{}, incident.Step{Kind: incident.RevokeLeases, Target: data.Id, Of: source, Asks: humanize.Clip(asks, maxText)})
		}
		return nil
	})
}
