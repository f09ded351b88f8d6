package users

import (
	"encoding/csv"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func described(l *List, err error) string {
	if err != nil {
		return "error: " + err.Error()
	}
	var all []string
	for _, i := range l.Invitees {
		all = append(all, strings.TrimSuffix(i.Login+"="+i.Name, "="))
	}
	for _, s := range l.Skipped {
		all = append(all, fmt.Sprint("skip ", s.Line))
	}
	return strings.Join(all, "|")
}

// Lists are read as mail clients and spreadsheets copy them, and no other cell becomes a user.
func TestParseInvitees(t *testing.T) {
	var many strings.Builder
	for i := range MaxInvitees + 1 {
		fmt.Fprintln(&many, i)
	}
	for text, want := range map[string]string{
		"Ann\r\nbob\r\n\nann\n# cat@x.de": "ann|bob|skip 4|skip 5",
		"user1\nuser2\nmail":              "user1|user2|mail",
		"ann, bob":                        "ann|bob",
		"kim\nBob Roe <bob@x.de>\ncat":    "kim|bob@x.de=Bob Roe|cat",
		"ann@x.de bob@x.de":               "ann@x.de|bob@x.de",

		`"Lee, Ann" <Ann@x.de>; bob@x.de`:                            "ann@x.de=Lee, Ann|bob@x.de",
		"To: Weber, Lea <lea@x.de>; Roth, Tim <tim@x.de>;":           "lea@x.de=Weber, Lea|tim@x.de=Roth, Tim",
		"ann@x.de (Lee, Ann), 'bob@x.de', mailto:cy@x.de":            "ann@x.de=Lee, Ann|bob@x.de|cy@x.de",
		"=?utf-8?q?Zo=C3=AB?= <zoe@x.de>\nAnn Lee [mailto:ann@x.de]": "zoe@x.de=Zoë|ann@x.de=Ann Lee",
		"'Ann Lee' <ann@x.de>, bob@x.de <bob@x.de>\nCy Roe cy@x.de":  "ann@x.de=Ann Lee|bob@x.de|cy@x.de=Cy Roe",
		"Pat O'Brien <o'brien@x.de>\njürgen@x.de\n山田 太郎 <山田@x.jp>":   "obrien@x.de=Pat O'Brien|jurgen@x.de|xn--rhtu98c@x.jp=山田 太郎",

		"Zoë Roe\tzoe@x.de\nKarl,Vogel,karl@x.de\nbo@x.de;Sales":             "zoe@x.de=Zoë Roe|karl@x.de=Karl Vogel|bo@x.de",
		"Имя,Почта\n\"Иван\",\"ivan@x.de\",cAnArY\nSales\n":                  "ivan@x.de=Иван|skip 1|skip 3",
		"Name,Email,Manager\n\"Meier, Ann\",ann@x.de,boss@x.de\nBob,,a@x.de": "ann@x.de=Meier, Ann|skip 3",
		"Staff\n\nVorname;Name;E-Mail\nKarl;Vogel;karl@x.de\nSales;;\n":      "karl@x.de=Karl Vogel|skip 1|skip 5",
		"Name,Kontakt\nAnn,ann@x.de\nname,kontakt":                           "ann@x.de=Ann|skip 3",
		"login,role,password\nann,user,cAnArY":                               "ann",
		"email\nann@x.de":                                                    "ann@x.de",
		"Name\nann\nbob":                                                     "ann|bob",

		"Staff,,,\n\nFirst Name [Required],Last Name [Required],Email Address [Required],Password [Required]\n" +
			"Ann,Lee,ann@x.de,cAnArY\nBob,Ray,,cAn@ArY.pw\nTotal,2,,": "ann@x.de=Ann Lee|skip 1|skip 5|skip 6",
		"Name,Password\nBob,cAn@ArY.pw":   "error: line 1 is a header that does not say",
		"Ann,ann@x.de,\nBob,,cAn@ArY.pw":  "error: line 2 has an @ in column 3, but line 1 has it in column 2",
		",,cAn@ArY.pw\nAnn,ann@x.de":      "error: line 2 has an @ in column 2",
		"Lee, Ann;ann@x.de\nBob;bob@x.de": "ann@x.de=Lee, Ann|bob@x.de=Bob",
		"Ann,,ann@x.de\nBob,Ray,bob@x.de": "ann@x.de=Ann|bob@x.de=Bob Ray",

		"ann@x.de,bob@x.de, cy@x.de\n":                                 "ann@x.de|bob@x.de|cy@x.de",
		"Ann Lee <ann@x.de<mailto:ann@x.de>>; bo@x.de<mailto:bo@x.de>": "ann@x.de=Ann Lee|bo@x.de",
		"Ann <ann@x.de<mailto:bo@x.de>>":                               "error: line 1 has an entry",
		"\u202aann@x.de\u202c; Bo <\u202abo@x.de\u202c>":               "ann@x.de|bo@x.de=Bo",
		"Weber, Lea <lea@x.de>; Sales Team; tim@x.de\n":                "lea@x.de=Weber, Lea|tim@x.de|skip 1",
		"Lea <lea@x.de>;Sales;cAn@ArY.pw":                              "error: line 1 has several addresses",

		"ann,bob,cy\n": "ann|bob|cy",

		"": "error: there is nobody", " ,\n": "error: there is nobody", "Email": "error: there is nobody",
		"Ann Lee": "error: line 1 has an entry", "a/b": "error: line 1 has an entry", "ann@": "error: line 1 has an entry",
		"a@b@c": "error: line 1 has an entry", "ann@x.de bob@x.de/x": "error: line 1 has an entry", "a\u200bb@x.de": "error: line 1 has an entry",
		many.String(): "error: you can invite 100",

		"A <a@x.de> B <b@x.de>":                  "error: line 1 has an entry",
		"bo@x.de, cat":                           "error: line 1 has an address and a word",
		"Karl,Vogel":                             "error: line 1 has several cells",
		"bo;sales":                               "error: line 1 has several cells",
		"ann,user\nbob,cAnArY":                   "error: line 1 has several cells",
		"Kontakt\nann@x.de":                      "error: line 1 has no e-mail address",
		"sales\nAnn,ann@x.de":                    "error: line 1 has no e-mail address",
		"Ann,ann@x.de,boss@x.de":                 "error: line 1 has several addresses",
		"Name,Department\nAnn,Sales":             "error: line 1 is a header that does not say",
		"name,login\nMeier, Ann,ann":             "error: line 2 has more cells",
		"name,email\nAnn,cAnArY":                 "error: line 2 has an entry",
		"name,email\n\"Ann,ann@x.de":             "error: line 2 has a stray",
		"login,role\nann,x\nSales\nbob,y":        "error: line 3 has one cell",
		"login,role\nann,x\nrole,login\nit,bob":  "error: line 3 looks like the header of a second table",
		"o'brien@x.de\nobrien@x.de":              "error: line 2 has an address that gives the login name obrien@x.de",
		strings.Repeat("a", 257) + " <ann@x.de>": "error: line 1 has a full name of more",
	} {
		l, err := ParseInvitees(text)
		if got := described(l, err); got != want && (err == nil || !strings.HasPrefix(got, want) || !strings.HasPrefix(want, "error")) {
			t.Errorf("%q:\ngot  %s\nwant %s", text, got, want)
		} else if err == nil && strings.Contains(fmt.Sprint(l), "cAn") || strings.Contains(got, "cAn") {
			t.Errorf("%q: a cell that is not used is shown: %v, %v", text, l, err)
		}
	}
}

func TestArgumentsAreNoTables(t *testing.T) {
	for text, want := range map[string]string{"email": "email", "Ann,Bob": "ann|bob", "Lee, Ann <ann@x.de>": "ann@x.de=Lee, Ann",
		"kim,ann@x.de": "error: line 1 of argument 1 has an address and a word"} {
		l := &List{}
		if got := described(l, l.AddArgument("argument 1", text)); !strings.HasPrefix(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestArgumentsMixAddressesAndLogins(t *testing.T) {
	l := &List{}
	err := errors.Join(l.AddArgument("argument 1", "ann@example.com"), l.AddArgument("argument 2", "bob"))
	if got, want := described(l, err), "ann@example.com|bob"; got != want || len(l.Warnings()) > 0 {
		t.Errorf("got %s with the warnings %q, want %s", got, l.Warnings(), want)
	}
}

func TestSenderIsNamed(t *testing.T) {
	l, err := ParseInvitees("From: Boss <boss@x.de>\nTo: Ann <ann@x.de>")
	if err != nil || !slices.Equal(l.Warnings(), []string{"line 1: it names the sender of an e-mail, who is invited too"}) {
		t.Errorf("got %+v and %v, want a warning about line 1", l, err)
	}
}

// In every form of list, each row is invited with its name and address, or skipped with its line.
func TestEveryPersonIsAccountedFor(t *testing.T) {
	names := []string{"Ann Lee", "Meier, Zoë", "Pat O'Brien", "山田 太郎", "Иван", "Sales", "Name"}
	for seed := range uint64(500) {
		dice := rand.New(rand.NewPCG(seed, 1))
		var text strings.Builder
		w, form := csv.NewWriter(&text), seed%3
		w.Comma = rune(",;\t"[dice.IntN(3)])
		write := func(cells ...string) {
			if err := w.WriteAll([][]string{cells}); err != nil {
				t.Fatal(err)
			}
		}
		if form == 0 {
			write("Department", "E-mail", "Full name")
		}
		var want []Invitee
		var skipped, got []int
		for range 1 + dice.IntN(12) {
			login := fmt.Sprintf("obrien%d@example.com", dice.IntN(9))
			i := Invitee{login, names[dice.IntN(len(names))], "o'" + login[1:]}
			if slices.ContainsFunc(want, func(other Invitee) bool { return other.Login == login }) {
				skipped = append(skipped, 1+strings.Count(text.String(), "\n"))
			} else {
				want = append(want, i)
			}
			switch form {
			case 0:
				write("sales", i.Email, i.Name)
			case 1:
				write(i.Name, i.Email, "Sales")
			default:
				fmt.Fprintf(&text, "%s <%s>%s", i.Name, i.Email, []string{"; ", ", ", "\n"}[dice.IntN(3)])
			}
		}
		l, err := ParseInvitees(text.String())
		if err != nil {
			t.Fatalf("seed %d: %v in\n%s", seed, err, &text)
		}
		for _, s := range l.Skipped {
			got = append(got, s.Line)
		}
		if !slices.Equal(l.Invitees, want) || !slices.Equal(got, skipped) || l.Read != len(want)+len(skipped) {
			t.Fatalf("seed %d: got %+v, want %v and skips in lines %v of\n%s", seed, l, want, skipped, &text)
		}
	}
}
