package anomaly

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// examples are the details of the uses that a finding shows.
type examples struct {
	last               *Use
	strange            netip.Addr // an address in an unusual network
	read, new, refused []string
}

func (e *examples) note(u *Use, newNetwork, newSecret bool) {
	if e.last == nil || u.Last.After(e.last.Last) {
		e.last = u
	}
	if newNetwork {
		e.strange = u.Address
	}
	switch {
	case u.Act == Refused:
		e.refused = withPath(e.refused, u.Path)
	case newSecret:
		e.new = withPath(e.new, u.Path)
	case u.Act == Read:
		e.read = withPath(e.read, u.Path)
	}
}

// paths returns example paths, those most relevant to kind first.
func (e *examples) paths(kind Kind) []string {
	all := slices.Concat(e.new, e.read, e.refused)
	if kind == Refusals {
		all = slices.Concat(e.refused, e.new)
	}
	return sliceops.First(all, maxPaths)
}

func withPath(paths []string, path string) []string {
	if path == "" || len(paths) == maxPaths || slices.Contains(paths, path) {
		return paths
	}
	return append(paths, path)
}

// Circumstances describes how often, from where and when something happened.
func Circumstances(times uint32, from netip.Addr, last time.Time) string {
	where := "an unknown address"
	if from.IsValid() {
		where = from.String()
	}
	words := fmt.Sprintf("from %s at %s UTC", where, last.UTC().Format(time.DateTime))
	if times > 1 {
		return fmt.Sprintf("%d times, last %s", times, words)
	}
	return words
}

func formatNetworks(all []netip.Prefix) string {
	const shown = 3
	words := sliceops.Strings(sliceops.First(all, shown))
	switch {
	case len(all) == 0:
		return "none"
	case len(all) > shown:
		return fmt.Sprintf("%s and %d more", strings.Join(words, ", "), len(all)-shown)
	}
	return strings.Join(words, ", ")
}

// formatHours formats a set of hours as ranges, such as "22:00-02:00, 08:00-10:00".
func formatHours(mask uint32) string {
	if mask == 1<<24-1 {
		return "00:00-24:00"
	}
	has := func(h int) bool { return mask>>(h%24)&1 == 1 }
	var spans []string
	for from := range 24 {
		if !has(from) || has(from+23) {
			continue
		}
		to := from
		for has(to) {
			to++
		}
		spans = append(spans, fmt.Sprintf("%02d:00-%02d:00", from, to%24))
	}
	return strings.Join(spans, ", ")
}
