// Package zones has the time zones of the release. Schedules must not use those of the machine: governments change the rules of their
// zones, machines learn of it at different times, and nodes that disagree about a schedule would rotate a secret twice.
//
// zoneinfo.zip is that of the Go distribution (lib/time). To renew it, copy it from a newer one.
package zones

import (
	"archive/zip"
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

//go:embed zoneinfo.zip
var archive []byte

// ErrUnknown: the release does not know the time zone.
var ErrUnknown = errors.New("unknown time zone")

var files = sync.OnceValues(func() (map[string]*zip.File, error) {
	z, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	if err != nil {
		return nil, fmt.Errorf("reading the time zones: %w", err)
	}
	all := make(map[string]*zip.File, len(z.File))
	for _, f := range z.File {
		all[f.Name] = f
	}
	return all, nil
})

// Load returns the time zone of a name in the IANA database. "Local" is UTC: nodes may be in different places.
func Load(name string) (*time.Location, error) {
	if name == "" || name == "UTC" || name == "Local" {
		return time.UTC, nil
	}
	all, err := files()
	if err != nil {
		return nil, err
	}
	f := all[name]
	if f == nil || f.FileInfo().IsDir() {
		// An earlier release took the machine's zones, and some machines have more names.
		zone, err := time.LoadLocation(name)
		if err != nil {
			return nil, ErrUnknown
		}
		return zone, nil
	}
	r, err := f.Open()
	if err != nil {
		return nil, fmt.Errorf("reading a time zone: %w", err)
	}
	defer r.Close()
	data, err := io.ReadAll(r)
	if err != nil {
		return nil, fmt.Errorf("reading a time zone: %w", err)
	}
	return time.LoadLocationFromTZData(name, data)
}
