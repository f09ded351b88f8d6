package dotenv

import (
	"strings"
	"unicode"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// value reads a value, from after the '=' and spaces to the end of the line.
func (p *parser) value(name string, blankBefore bool) (string, error) {
	if p.text != "" && strings.IndexByte("'\"`", p.text[0]) >= 0 {
		return p.quoted(name, p.text[0])
	}
	return p.unquoted(name, blankBefore)
}

// unquoted reads a value without quotes. It ends at a # that follows a space.
func (p *parser) unquoted(name string, blankBefore bool) (string, error) {
	start, line := p.line, p.restOfLine()
	p.advance(len(line))
	if strings.HasPrefix(line, "-----BEGIN ") && !strings.Contains(line, "-----END ") {
		return "", &Error{start, "the value of " + name + " has several lines; put all of it into double quotes"}
	}
	value := line
	if strings.HasPrefix(line, "#") && blankBefore {
		p.note(start, "a # follows the '=' of %s: docker compose, godotenv and python-dotenv read the comment as the value; Conclave reads an empty value",
			name)
		return "", nil
	}
	for i := 1; i < len(line); i++ {
		if line[i] == '#' && strings.IndexByte(blanks, line[i-1]) >= 0 {
			value = line[:i]
			if line[i-1] != ' ' || strings.Contains(line[i:], " #") || strings.Contains(line[i:], "\t#") {
				p.note(start,
					"godotenv and docker compose end the value of %s at a later #; Conclave ends it at the first # after a space", name)
			}
			break
		}
	}
	value = strings.TrimRight(value, blanks)
	if strings.Contains(value, "#") {
		p.note(start, "the value of %s has a #, where dotenv for Node cuts it off; Conclave takes the whole value", name)
	}
	switch {
	case strings.Contains(value, "$"):
		p.note(start, "the value of %s has a $, which %s expand as a variable; Conclave takes it literally", name, expandingTools(value))
	case strings.ContainsAny(value, "\\'\"`"):
		p.note(start, "the value of %s has a quote or a backslash, which shells remove; Conclave takes it literally", name)
	case strings.ContainsAny(value, " \t;&|<>()~"):
		p.note(start, "the value of %s has a character that is special to shells; Conclave takes the whole line", name)
	}
	p.noteSpaces(start, name, value)
	return value, nil
}

// expandingTools names the tools that would expand a variable in value.
func expandingTools(value string) string {
	if strings.Contains(value, "${") {
		return "docker compose, godotenv, python-dotenv and a shell"
	}
	return "docker compose, godotenv and a shell"
}

// noteSpaces warns of characters that only some tools treat as spaces or line endings.
func (p *parser) noteSpaces(line int, name, value string) {
	if strings.ContainsFunc(value, func(r rune) bool {
		return r == '\ufeff' || r == '\u180e' || r < ' ' && r != '\t' || r > '~' && unicode.IsSpace(r)
	}) {
		p.note(line, "the value of %s has an invisible character, which some tools cut off; Conclave keeps it", name)
	}
}

// quoted reads a value in quotes, which may have several lines.
func (p *parser) quoted(name string, quote byte) (string, error) {
	start := p.line
	end := closing(p.text, quote)
	if end < 0 && quote == '\'' {
		if value, ok := p.withApostrophes(name); ok {
			return value, nil
		}
	}
	if end < 0 {
		return "", &Error{start, "the value of " + name + " has no closing quote at its end; put the whole value in quotes"}
	}
	raw := p.text[1:end]
	p.advance(end + 1)
	if strings.HasPrefix(p.text, "#") {
		p.note(start, "a # directly follows the closing quote of %s, and shells read it as part of the value; Conclave reads it as a comment", name)
	}
	p.advance(len(p.restOfLine())) // blanks and a comment
	switch quote {
	case '`':
		p.note(start, "%s is in backticks, which only dotenv for Node treats as quotes; Conclave removes them", name)
		return raw, nil
	case '\'':
		if strings.Contains(raw, "${") {
			p.note(start, "the value of %s has ${, which python-dotenv expands as a variable; Conclave takes it literally", name)
		}
		if strings.Contains(raw, `\'`) || strings.Contains(raw, `\\`) || strings.HasSuffix(raw, `\`) {
			p.note(start, `the value of %s has a backslash before a quote or another backslash, which tools read in different ways; `+
				`Conclave reads \' as ' and takes the others literally`, name)
		}
		return strings.ReplaceAll(raw, `\'`, "'"), nil
	}
	switch {
	case strings.Contains(raw, `\`) && !strings.Contains(strings.ReplaceAll(raw, `\n`, ""), `\`) && !strings.ContainsAny(raw, "$`"):
		p.note(start, "the value of %s has \\n, which a shell keeps as two characters; Conclave reads it as a newline", name)
	case strings.Contains(raw, `\`):
		p.note(start, `the value of %s has a backslash, which tools read in different ways; Conclave reads \n, `+
			`\r and \t as newline, return and tab, and \\, \" and \$ as the character after the backslash`, name)
	case strings.ContainsAny(raw, "$`"):
		p.note(start, "the value of %s has a $ or a backtick, which %s expand as a variable or a command; Conclave takes it literally",
			name, expandingTools(raw))
	}
	return unescape.Replace(raw), nil
}

// shellSyntax matches an apostrophe that is not meant as a character: it is escaped, ends a quoted part, or precedes another word.
var shellSyntax = lazyregexp.New(`\\'|'["'\\]|"'|'[ \t]*[;&|#]|'[ \t]+(export[ \t]+)?[\w.-]+=`)

// withApostrophes reads a line in single quotes whose value has more of them, as programs write it that escape nothing.
func (p *parser) withApostrophes(name string) (value string, ok bool) {
	line := p.restOfLine()
	value, ok = strings.CutSuffix(strings.TrimRight(line, blanks)[1:], "'")
	if !ok || shellSyntax.MatchString(value) {
		return "", false
	}
	p.note(p.line, "the value of %s has an apostrophe within single quotes, which only dotenv for Node accepts; Conclave keeps it", name)
	p.advance(len(line))
	return value, true
}

// unescape replaces the escape sequences of double-quoted values. Other backslashes are kept.
var unescape = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\$`, `$`, "\\`", "`", `\n`, "\n", `\r`, "\r", `\t`, "\t")

// closing returns the index of the closing quote of the value that starts text, or -1. Only spaces and a comment may follow it on
// its line. An escaped quote is part of the value unless no other quote closes it, so that "C:\" is accepted.
func closing(text string, quote byte) int {
	escaped := -1
	for i := 1; i < len(text); i++ {
		switch {
		case text[i] == '\\' && quote != '`' && i+1 < len(text):
			if i++; text[i] == quote && escaped < 0 && endsLine(text[i+1:]) {
				escaped = i
			}
		case text[i] == quote && endsLine(text[i+1:]):
			return i
		case text[i] == quote:
			return escaped
		}
	}
	return escaped
}

// endsLine reports whether only blanks and a comment are left of a line.
func endsLine(text string) bool {
	line, _, _ := strings.Cut(text, "\n")
	line = strings.TrimLeft(line, blanks)
	return line == "" || line[0] == '#'
}
