package users

import (
	"net/mail"
	"strings"
	"unicode"

	"golang.org/x/net/idna"
	"golang.org/x/text/unicode/norm"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// lastAddress splits the forms that are not those of RFC 5322, such as "Lee, Ann <address>" and "Ann Lee [mailto:address]".
var lastAddress = lazyregexp.New(`^(?:(.*?)[\s\pZ<\[(]+)??(?i:mailto:)?([^\s\pZ<>\[\]():]+@[^\s\pZ<>\[\]()]+)[>\])]?$`)

// parseMailbox reads an address, with or without a full name. The result is empty if the cell is no such thing.
func parseMailbox(cell string) Invitee {
	cell = directionMark.ReplaceAllString(cell, "")
	if m := linkedAddress.FindStringSubmatch(cell); m != nil && strings.EqualFold(m[1], m[2]) {
		cell = strings.Replace(cell, m[0], m[1], 1)
	}
	if len(cell) > 1 && cell[0] == '\'' && cell[len(cell)-1] == '\'' {
		cell = cell[1 : len(cell)-1]
	}
	a, err := mail.ParseAddress(cell)
	if m := lastAddress.FindStringSubmatch(cell); err != nil && m != nil {
		if a, err = mail.ParseAddress(m[2]); err == nil && !strings.EqualFold(cleanFullName(m[1]), a.Address) {
			if a.Name = m[1]; strings.Contains(a.Name, "@") { // another user, without a separator
				return Invitee{}
			}
		}
	}
	if err != nil {
		return Invitee{}
	}
	email := norm.NFC.String(strings.ToLower(a.Address))
	return Invitee{Login: loginOf(email), Name: cleanFullName(a.Name), Email: email}
}

func cleanFullName(name string) string {
	name = strings.Join(strings.Fields(name), " ")
	if len(name) > 1 && strings.ContainsAny(name[:1], `"'`) && name[len(name)-1] == name[0] {
		return name[1 : len(name)-1]
	}
	return name
}

// loginOf returns an address in the characters that userpass allows: without apostrophes and accents, and other letters in Punycode.
func loginOf(email string) string {
	plain, latin := "", false
	for _, r := range norm.NFD.String(strings.NewReplacer("'", "", "’", "", "ß", "ss", "æ", "ae", "ø", "o", "ł", "l", "ı", "i").Replace(email)) {
		switch mark := unicode.IsMark(r); {
		case r > unicode.MaxASCII && !mark && !unicode.IsLetter(r) && !unicode.IsDigit(r): // such as an invisible character
			return ""
		case !mark:
			plain, latin = plain+string(r), r <= unicode.MaxASCII
		case !latin:
			plain += string(r)
		}
	}
	parts := strings.Split(norm.NFC.String(plain), "@")
	for i, part := range parts {
		if strings.ContainsFunc(part, func(r rune) bool { return r > unicode.MaxASCII }) {
			var err error
			if parts[i], err = idna.Punycode.ToASCII(part); err != nil {
				return ""
			}
		}
	}
	return strings.Join(parts, "@")
}
