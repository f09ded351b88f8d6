package engine

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A typo is an unknown name in a request that resembles a field's name. If it is ignored, the caller gets that field's default, such
// as a token that never expires.
type typo struct{ sent, meant string }

func (t typo) String() string {
	return fmt.Sprintf("there is no field %q; did you mean %q?", t.sent, t.meant)
}

// typos returns those among a request's unknown fields and its query parameters.
func (s *shape) typos(unknown []string, query url.Values) (found []typo) {
	if len(unknown)+len(query) == 0 || s.body >= 0 {
		return nil
	}
	var known []string
	for _, f := range s.fields {
		if !f.path {
			known = append(known, f.name)
		}
	}
	for _, name := range slices.Concat(unknown, slices.Sorted(maps.Keys(query))) {
		if meant := textfile.Meant(name, known); meant != "" && !slices.Contains(known, name) {
			found = append(found, typo{name, meant})
		}
	}
	return found
}

// restrictingWords begin the words in the names of fields that limit who may do what, for how long, or what a request changes.
var restrictingWords = strings.Fields(`
	ttl lease period expir duration until after before max min limit uses rate burst interval threshold lockout renewable
	allow bound bind den disallow exclu permitted requir enforce disable block only strict verif valid cidr critical constraint
	polic principal audience issuer scope role group namespace usage user flag csr subject tenant organization network header
	approv mfa method accessor entit environment path prefix fields protected ocsp within skew leeway
	cas options dry associated context pgp wrap tls starttls hmac secret password token`)

// restricts reports whether the request could admit more without the field. value is nil for a query parameter.
func (t typo) restricts(value json.RawMessage) bool {
	if string(value) == "null" || string(value) == `""` {
		return false
	}
	return slices.ContainsFunc(strings.Split(t.meant, "_"), func(word string) bool {
		return sliceops.HasAnyPrefix(word, restrictingWords)
	})
}
