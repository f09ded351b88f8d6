package adopt

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/dotenv"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/fields"
)

var (
	// assigned matches the name in an assignment before a value: token: "…, TOKEN=…, "api-key" => '…
	assigned = lazyregexp.New(`([A-Za-z_][A-Za-z0-9_.-]*)["'\]\s]*(?::=|=>|[:=])\s*["'` + "`" + `]?$`)
	// address matches a URL or DSN up to its password: postgres://shop:…, "shop:…@tcp(db)"
	address = lazyregexp.New(`[A-Za-z][A-Za-z0-9+.-]*://[^/@\s"']*:$|["'` + "`" + `][\w.-]+:$`)
	// element matches the name of an XML element.
	element = lazyregexp.New(`<([A-Za-z_][\w.-]*)>\s*$`)
)

// nameBefore returns the name that is assigned at the end of text, or "".
func nameBefore(text []byte) string {
	within := address.FindSubmatchIndex(text)
	if within != nil {
		text = text[:within[0]]
	}
	found := assigned.FindSubmatch(text)
	if found == nil {
		found = element.FindSubmatch(text)
	}
	if found == nil {
		return ""
	}
	name := string(found[1])
	name = strings.TrimLeft(name[strings.LastIndexByte(name, '.')+1:], "_") // npm's names start with an underscore
	if within != nil {
		name += "_password"
	}
	return name
}

// find returns a value's name in a file and its offset in its line. The offset is -1 if the value is not there.
func find(text []byte, f *scan.Finding) (name string, at int) {
	lines := bytes.SplitAfter(text, []byte{'\n'})
	if f.Place.Line < 1 || f.Place.Line > len(lines) {
		return "", -1
	}
	line, value := lines[f.Place.Line-1], f.Secret.Expose()
	from := min(max(0, f.Place.Column-1), len(line))
	if at = bytes.Index(line[from:], value); at >= 0 {
		at += from
	} else if at = bytes.Index(line, value); at < 0 {
		return "", -1
	}
	if name = nameBefore(line[:at]); name == "" {
		name = strings.ReplaceAll(f.Rule, "-", "_")
	}
	return name, at
}

// A replacement is a range of a line to replace.
type replacement struct {
	from, to int
	text     string
}

// replacements returns the non-overlapping occurrences of moved values in one line.
func (p *Plan) replacements(file string, number int, line []byte) []replacement {
	var all []replacement
	for _, m := range p.Moves {
		if m.Finding == nil || m.Finding.Place.Path != file || m.Stays {
			continue
		}
		value := m.Finding.Secret.Expose()
		for from := 0; ; {
			at := bytes.Index(line[from:], value)
			if at < 0 {
				break
			}
			at += from
			from = at + len(value)
			if number == m.Finding.Place.Line && at == m.at || isSecret(line, at, from) {
				all = append(all, replacement{at, from, m.replacement})
			}
		}
	}
	slices.SortFunc(all, func(a, b replacement) int { return cmp.Or(a.from-b.from, b.to-a.to) })
	end := 0
	return slices.DeleteFunc(all, func(s replacement) bool {
		if s.from < end {
			return true
		}
		end = s.to
		return false
	})
}

// distinctiveLength is the length from which every occurrence of a value is assumed to be the secret.
const distinctiveLength = 16

// isSecret reports whether this occurrence of a known secret is the secret too. The password "shop" can also be a user name or an
// image name.
func isSecret(line []byte, from, to int) bool {
	if to-from >= distinctiveLength && bytes.ContainsAny(line[from:to], "0123456789") {
		return true
	}
	return !continuesValue.Match(line[to:]) && fields.IsSecret(nameBefore(line[:from]))
}

// continuesValue matches text that continues the value.
var continuesValue = lazyregexp.New(`^[\w-]`)

// replace applies the replacements to a line.
func replace(line []byte, spots []replacement) []byte {
	var out []byte
	end := 0
	for _, s := range spots {
		out = append(append(out, line[end:s.from]...), s.text...)
		end = s.to
	}
	return append(out, line[end:]...)
}

// Rewrite returns a file's text with the plan's replacements, or nil if nothing changes.
func (p *Plan) Rewrite(file string, text []byte) []byte {
	lines := bytes.SplitAfter(text, []byte{'\n'})
	changed := false
	for i, line := range lines {
		if rest, gone := p.movedLines[file][i]; gone {
			lines[i], changed = []byte(rest), true
		} else if spots := p.replacements(file, i+1, line); len(spots) > 0 {
			lines[i], changed = replace(line, spots), true
		}
	}
	if !changed {
		return nil
	}
	return bytes.Join(lines, nil)
}

// Files returns the files that the plan moves values out of, sorted.
func (p *Plan) Files() []string {
	var all []string
	for _, m := range p.Moves {
		if !m.Stays && !slices.Contains(all, m.Finding.Place.Path) {
			all = append(all, m.Finding.Place.Path)
		}
	}
	slices.Sort(all)
	return all
}

// settings moves each line of a .env file that has a secret to conclave.hcl as a whole, so DB=postgres://shop:…@db stays one
// variable. Lines that are not assignments get references instead.
//
// If docker compose passes the file to containers, the variable's name stays in it without a value. Compose then takes the value
// from its own environment, which 'conclave run' sets.
func (p *Plan) settings(file string, text []byte, passed bool) {
	p.movedLines[file] = map[int]string{}
	environment := environmentOf(file)
	for i, line := range bytes.SplitAfter(text, []byte{'\n'}) {
		spots := p.replacements(file, i+1, line)
		if len(spots) == 0 {
			continue
		}
		// Parse the rewritten line as an application would, to drop quotes and comments.
		entry, assigns := assignment(replace(line, spots))
		if !assigns {
			continue
		}
		of := func(m *Move) bool {
			return m.Finding != nil && m.Finding.Place.Path == file && m.Variable == "" && slices.ContainsFunc(spots,
				func(s replacement) bool { return s.text == m.replacement })
		}
		name := entry.Name
		if p.has(environment, name) && !slices.Contains(p.existing, Variable{environment, name, entry.Value}) {
			// The application depends on this name, so the variable cannot be renamed.
			for j := range p.Moves {
				if m := &p.Moves[j]; of(m) {
					why := fmt.Sprintf("the project file has a variable %s already, with another value. If this one is right, "+
						"store it with 'conclave kv patch'; then delete the line", name)
					p.Left = append(p.Left, Left{m.Finding, why, true})
					m.Finding = nil
				}
			}
			continue
		}
		variable := p.variable(environment, name, entry.Value)
		p.movedLines[file][i] = ""
		p.Containers = p.Containers || passed
		if passed && variable == name {
			p.movedLines[file][i] = name + "\n"
		} else if passed { // another file has a variable of this name
			p.movedLines[file][i] = name + "=${" + variable + "}\n"
		}
		for j := range p.Moves {
			if m := &p.Moves[j]; of(m) {
				m.Variable = variable
			}
		}
	}
}

// assignment parses a line of a .env file, and reports whether 'conclave run' can set that variable instead.
func assignment(line []byte) (_ dotenv.Entry, ok bool) {
	entries, _, err := dotenv.Parse(line)
	if err != nil || len(entries) != 1 || !reference.IsVariable(entries[0].Name) || reference.Steers(entries[0].Name) {
		return dotenv.Entry{}, false
	}
	return entries[0], !strings.Contains(entries[0].Value, "$") // 'conclave run' does not expand other variables
}

// environments matches common environment names, which assign .env.staging and staging.env to an environment of the project.
var environments = lazyregexp.New(
	`(?i)(?:^|/)(?:\.env\.)?(prod(?:uction)?|stag(?:e|ing)|dev(?:elopment)?|test(?:ing)?|qa|uat|preview|live|sandbox|int(?:egration)?)(?:\.env|\.local)?$`)

func environmentOf(file string) string {
	if found := environments.FindStringSubmatch(file); found != nil {
		return strings.ToLower(found[1])
	}
	return ""
}
