package adopt

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// An EnvironmentVariable is a variable to add to an environment of the cluster.
type EnvironmentVariable struct {
	Name  string
	Value redact.Bytes
	// Refers is true if Value has references, to values that are needed elsewhere too.
	Refers bool
}

// TakeForEnvironment removes the variables that apply in an environment, such as production, from those for conclave.hcl, and returns
// them with their values. The moves that need no secret of their own any more get InEnvironment.
func (p *Plan) TakeForEnvironment(name string) ([]EnvironmentVariable, error) {
	var taken []Variable
	p.Variables = slices.DeleteFunc(p.Variables, func(v Variable) bool {
		applies := v.Environment == "" || v.Environment == name
		if applies {
			taken = append(taken, v)
		}
		return applies
	})
	for i := range p.Moves {
		m := &p.Moves[i]
		m.InEnvironment = slices.ContainsFunc(taken, func(v Variable) bool { return v.Name == m.Variable && v.refersTo(p.Reference(m.To)) })
	}
	var all []EnvironmentVariable
	for _, v := range taken {
		if slices.ContainsFunc(all, func(other EnvironmentVariable) bool { return other.Name == v.Name }) {
			return nil, fmt.Errorf("several files have different values for the variable %s", v.Name)
		}
		filled, err := p.fill(v)
		if err != nil {
			return nil, fmt.Errorf("the variable %s: %w", v.Name, err)
		}
		all = append(all, filled)
	}
	return all, nil
}

func (v Variable) refersTo(braced string) bool { return strings.Contains(v.text, braced) }

// NeedsSecret reports whether a move's value must be stored at Move.To. Otherwise only a variable of the environment has it.
func (p *Plan) NeedsSecret(m Move) bool {
	return slices.ContainsFunc(p.Moves, func(other Move) bool {
		return other.To == m.To && (!other.InEnvironment || other.Finding.Store.Lives())
	})
}

// fill replaces a variable's references with their values. One to a secret that is needed anyway stays, so that no value is stored twice.
func (p *Plan) fill(v Variable) (EnvironmentVariable, error) {
	out := EnvironmentVariable{Name: v.Name}
	text, err := reference.ParseText(v.text)
	if err != nil {
		return out, err
	}
	value, err := text.Fill(func(ref reference.Reference) ([]byte, error) {
		at := slices.IndexFunc(p.Moves, func(m Move) bool { return p.Reference(m.To) == reference.Braced(ref) })
		if at >= 0 && !p.NeedsSecret(p.Moves[at]) {
			return p.Moves[at].Value.Expose(), nil
		}
		out.Refers = true
		ref.Path = ref.Path.In(p.mount) // the project may be in another mount
		return []byte(reference.Braced(ref)), nil
	})
	out.Value = redact.New(value)
	return out, err
}
