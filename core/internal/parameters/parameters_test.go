package parameters

import (
	"encoding/json"
	"fmt"
	"maps"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Only a field whose handler reads two spellings alike matches both.
func TestRulesCompareValues(t *testing.T) {
	type request struct {
		TTL   *engine.SentDuration `json:"ttl" doc:"a duration"`
		Names engine.Strings       `json:"names" doc:"a list"`
		Label string               `json:"label" doc:"text"`
	}
	route := engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "x"}, func(*engine.Call, *request) (*struct{}, error) { return nil, nil })
	for _, c := range [][3]string{{"ttl", `"1h"`, `3600`}, {"ttl", `"3600s"`, `3600`}, {"ttl", `"1*"`, ""}, {"names", `"a, b"`, `["a","b"]`},
		{"label", `"1h"`, ""}, {"unknown", `"1h"`, ""}} {
		if got, ok := (*Route)(&route).Normalize(c[0], json.RawMessage(c[1])); string(got) != c[2] || ok != (c[2] != "") {
			t.Errorf("%s = %s: got %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

// An approval is bound to the fields as they were sent, which distinguish more requests than the names for rules do.
func TestNamesForRulesAndApprovals(t *testing.T) {
	r := &conclavev1.RenewLeaseRequest{Id: "a/b", Ttl: durationpb.New(time.Hour), Write: &conclavev1.WriteOptions{IdempotencyKey: "k"}}
	sent, err := Sent(r)
	if got := fmt.Sprint(maps.Collect(Of(r)), sent); err != nil || got != "map[increment:3600s] map[id:a/b ttl:3600s]" {
		t.Errorf("%s, %v", got, err)
	}
}
