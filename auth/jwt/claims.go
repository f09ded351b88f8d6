package jwt

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// mismatches returns why the role rejects the token, or "". It is for administrators: it names each mismatched claim, its
// value, and the accepted values. The signature is verified, so only the issuer has chosen these strings.
func mismatches(c jose.Claims, r *role, issuer string) string {
	var all []string
	differs := func(claim string, want []string) {
		has := "is missing"
		if values := jose.List(c.At(claim)); len(values) > 0 {
			has = "is " + quoted(values)
		}
		all = append(all, fmt.Sprintf("the claim %q %s, and would match as %s", claim, has, quoted(want)))
	}
	if issuer != "" && c["iss"] != issuer {
		differs("iss", []string{issuer})
	}
	if r.Subject != "" && c["sub"] != r.Subject {
		differs("sub", []string{r.Subject})
		all[len(all)-1] += idsHint(c.String("sub"), r.Subject)
	}
	audiences := jose.List(c["aud"])
	switch {
	case c["aud"] != nil && len(r.Audiences) == 0 && r.Type != typeOIDC: // it may be meant for another service
		all = append(all, "the token is for the audience "+quoted(audiences)+", and the role binds none")
	case len(r.Audiences) > 0 && !sliceops.Overlap(audiences, r.Audiences):
		differs("aud", r.Audiences)
	}
	for _, name := range slices.Sorted(maps.Keys(r.Claims)) {
		if want := r.Claims[name]; !matches(c.At(name), want, r.ClaimsType == "glob") {
			differs(name, want)
			if r.ClaimsType != "glob" && matches(c.At(name), want, true) {
				all[len(all)-1] += " with bound_claims_type=glob"
			} else if name == "sub" {
				all[len(all)-1] += idsHint(c.String("sub"), want...)
			}
		}
	}
	return strings.Join(all, "; ")
}

// ids matches the numeric ids in GitHub's newer subjects: repo:acme@1/shop@2:ref:refs/heads/main.
var ids = regexp.MustCompile(`@\d+([/:])`)

// idsHint explains a subject that differs from the bound one only by these ids.
func idsHint(subject string, want ...string) string {
	bare := func(s string) string { return ids.ReplaceAllString(s, "$1") }
	if !slices.ContainsFunc(want, func(w string) bool { return engine.Glob(bare(w), bare(subject)) && bare(w)+bare(subject) != w+subject }) {
		return ""
	}
	return " (they differ only in ids: if this is the same repository, bind its claims in place of the subject, as 'conclave auth github-actions' does)"
}

// quoted lists the first values, shortened so that the audit log has room for several claims.
func quoted(values []string) string {
	var shown []string
	for _, v := range sliceops.First(values, 5) {
		shown = append(shown, fmt.Sprintf("%.160q", v))
	}
	if len(values) > len(shown) {
		shown = append(shown, fmt.Sprint(len(values)-len(shown), " more"))
	}
	return strings.Join(shown, " or ")
}

// matches reports whether a value, or one in a list of values, is among the wanted ones.
func matches(value any, want engine.Strings, globs bool) bool {
	return slices.ContainsFunc(jose.Many(value), func(one any) bool {
		v, ok := jose.Text(one)
		_, isNumber := one.(json.Number)
		return ok && slices.ContainsFunc(want, func(w string) bool {
			return v == w || isNumber && v == jose.PlainNumber(w) || globs && engine.Glob(w, v)
		})
	})
}

// leeways returns the role's tolerances for time claims.
func (r *role) leeways() jose.Leeways {
	return jose.Leeways{Expiration: r.Expiration.or(jose.Standard.Expiration), NotBefore: r.NotBefore.or(jose.Standard.NotBefore),
		Skew: r.ClockSkew.or(jose.Standard.Skew)}
}
