package syncapi

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A Format says how the fields of a secret become values at the destination.
type Format string

// The formats.
const (
	Auto     Format = "auto"   // the inverse of an import
	JSON     Format = "json"   // one JSON object
	Raw      Format = "raw"    // the value of the only field
	PerField Format = "fields" // a name for each field
	Legacy   Format = "legacy" // that of the syncs of earlier releases: each value is text
)

// Formats lists the formats.
var Formats = []Format{Auto, JSON, Raw, PerField, Legacy}

// Output says in which form a sync writes.
type Output struct {
	ValueFormat Format         `json:"value_format,omitempty" doc:"auto (the default of a new sync), json, raw, fields or legacy"`
	KeyNames    engine.Strings `json:"key_names,omitempty" doc:"pairs FIELD=KEY that rename fields at the destination"`
	SecretType  string         `json:"secret_type,omitempty" doc:"kubernetes: the type of the Secrets; by default each secret's own"`
}

// Format returns the value format. A stored sync without one has Legacy.
func (o Output) Format() Format { return cmp.Or(o.ValueFormat, Legacy) }

// Renamed returns the well-formed pairs of KeyNames, by field.
func (o Output) Renamed() map[string]string {
	keys := map[string]string{}
	for _, pair := range o.KeyNames {
		if i := strings.LastIndexByte(pair, '='); i > 0 && i < len(pair)-1 {
			keys[pair[:i]] = pair[i+1:]
		}
	}
	return keys
}

// NamedFields returns the fields that the settings select or rename, sorted.
func (s Settings) NamedFields() []string {
	return sliceops.SortedSet(slices.AppendSeq(slices.Clone(s.Fields), maps.Keys(s.Renamed())))
}
