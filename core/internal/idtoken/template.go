package idtoken

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// LoginClaim holds the encrypted login that requested a token.
const LoginClaim = "conclave_login"

var reservedClaims = []string{"iss", "sub", "aud", "iat", "exp", "namespace", "nonce", "auth_time", "at_hash", "c_hash", LoginClaim}

// A Bearer has the values of a template's parameters. The zero value has empty ones.
type Bearer struct {
	ID, Name             string
	Metadata             map[string]string
	GroupIDs, GroupNames []string
	Aliases              map[string]Alias // by mount accessor
}

// An Alias is a Bearer's login at one auth method.
type Alias struct {
	ID, Name         string
	Metadata, Custom map[string]string
}

var parameter = lazyregexp.New(`\{\{[^{}]*\}\}`)

// Claims fills in the role's template. Each parameter becomes a whole JSON value, so that it cannot add a claim.
func (r *Role) Claims(b Bearer, now time.Time) (map[string]any, error) {
	claims := map[string]any{}
	if strings.TrimSpace(r.Template) == "" {
		return claims, nil
	}
	var text []byte
	end := 0
	for _, at := range parameter.FindAllStringIndex(r.Template, -1) {
		name := strings.TrimSpace(r.Template[at[0]+2 : at[1]-2])
		value, known := b.value(name, now)
		if !known {
			return nil, engine.Invalid("template has the unknown parameter %q", name)
		}
		encoded, err := json.Marshal(value)
		if err != nil {
			return nil, err
		}
		if text, end = append(append(text, r.Template[end:at[0]]...), encoded...), at[1]; len(text) > MaxBytes {
			return nil, engine.Invalid("the claims would be larger than %d bytes: put fewer in the role's template", MaxBytes)
		}
	}
	var members engine.Object
	if json.Unmarshal(append(text, r.Template[end:]...), &members) != nil {
		return nil, engine.Invalid(`template must be a JSON object with distinct names and unquoted parameters, such as {"team": {{identity.entity.metadata.team}}}`)
	}
	for name, value := range members {
		if sliceops.ContainsFold(reservedClaims, name) {
			return nil, engine.Invalid("template must not set the claims %s", strings.Join(reservedClaims, ", "))
		}
		claims[name] = value
	}
	return claims, nil
}

func (b Bearer) value(name string, now time.Time) (_ any, known bool) {
	if rest, ok := strings.CutPrefix(name, "time.now"); ok {
		return timeValue(rest, now)
	}
	field, ok := strings.CutPrefix(name, "identity.entity.")
	switch rest, ofAlias := strings.CutPrefix(field, "aliases."); {
	case !ok:
		return nil, false
	case field == "groups.ids":
		return engine.Strings(b.GroupIDs), true
	case field == "groups.names":
		return engine.Strings(b.GroupNames), true
	case ofAlias:
		accessor, field, _ := strings.Cut(rest, ".")
		a := b.Aliases[accessor]
		if rest, custom := strings.CutPrefix(field, "custom_metadata"); custom {
			return mapValue(rest, a.Custom)
		}
		return fieldValue(field, a.ID, a.Name, a.Metadata)
	}
	return fieldValue(field, b.ID, b.Name, b.Metadata)
}

func fieldValue(field, id, name string, metadata map[string]string) (_ any, known bool) {
	if rest, ok := strings.CutPrefix(field, "metadata"); ok {
		return mapValue(rest, metadata)
	}
	value, known := map[string]string{"id": id, "name": name}[field]
	return value, known
}

// mapValue returns the whole map for "", and one value for ".KEY".
func mapValue(rest string, values map[string]string) (_ any, known bool) {
	if key, ok := strings.CutPrefix(rest, "."); ok {
		return values[key], true
	}
	if values == nil {
		values = map[string]string{}
	}
	return values, rest == ""
}

// timeValue takes "", ".plus.DURATION" or ".minus.DURATION".
func timeValue(rest string, now time.Time) (_ any, known bool) {
	for prefix, sign := range map[string]time.Duration{".plus.": 1, ".minus.": -1} {
		if text, ok := strings.CutPrefix(rest, prefix); ok {
			d, err := engine.ParseDuration(text)
			return now.Add(sign * d).Unix(), err == nil
		}
	}
	return now.Unix(), rest == ""
}
