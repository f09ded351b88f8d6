package input

import (
	"encoding/base64"
	"encoding/csv"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/format/dotenv"
)

var valuePieces = []string{"a", "Zq", "7", "007", "1e3", "system", "name", "password", "no", "null", "ü", "鍵", "🔑", " ", "\t", "\n", ": ", " #",
	"!", "&", "*", "+", "-", "#", ",", ";", "|", ">", `"`, "'", `\`, "{", "}", "[", "]", "=", "$", "%", "@", "~", "?", ":", "."}

func drawValue(dice *rand.Rand) (value string) {
	for range 1 + dice.IntN(4) {
		value += valuePieces[dice.IntN(len(valuePieces))]
	}
	return value
}

// A sample is a generated file, with what became of each row by the generator's own count.
type sample struct {
	strings.Builder
	dice    *rand.Rand
	stored  map[int]string // the value of the row on each line
	skipped []int
}

func (s *sample) line() int { return 1 + strings.Count(s.String(), "\n") }

// value draws the value of the row that is written next.
func (s *sample) value() string {
	s.stored[s.line()] = drawValue(s.dice)
	return s.stored[s.line()]
}

// skip writes a row that is not imported, one time in four.
func (s *sample) skip(row string) {
	if s.dice.IntN(4) == 0 {
		s.skipped = append(s.skipped, s.line())
		s.WriteString(row)
	}
}

// table returns a generator for a header and a row, in which N is a name, U a user and P the password. Names repeat, or are empty.
func table(header, row string, unwanted ...string) func(*testing.T, *sample) {
	return func(t *testing.T, s *sample) {
		w := csv.NewWriter(s)
		w.Comma = rune(csvDelimiters[s.dice.IntN(len(csvDelimiters))])
		text := func(cells string) string { return strings.ReplaceAll(cells, ",", string(w.Comma)) + "\n" }
		s.skip("Our passwords\n\n")
		s.WriteString(text(header))
		for i := range 1 + s.dice.IntN(8) {
			start, cells := s.Len(), strings.Split(row, ",")
			for j, cell := range cells {
				if cell == "P" {
					cells[j] = s.value()
				} else {
					cells[j] = strings.NewReplacer("N", []string{"", "db", "db-2", "system"}[s.dice.IntN(4)], "U", "system", "I", fmt.Sprint(i)).Replace(cell)
				}
			}
			if err := w.WriteAll([][]string{cells}); err != nil {
				t.Fatal(err)
			}
			s.skip(s.String()[start:])
			s.skip(text(header))
			for _, cells := range unwanted {
				s.skip(text(cells))
			}
		}
	}
}

func members(first, each, between, last string) func(*testing.T, *sample) {
	return func(_ *testing.T, s *sample) {
		s.WriteString(first)
		for i := range 1 + s.dice.IntN(8) {
			if i > 0 {
				s.WriteString(between)
			}
			fmt.Fprintf(s, each, i, show.JsonText(s.value()))
		}
		s.WriteString(last)
	}
}

var generators = map[string]func(*testing.T, *sample){
	"servers.csv":   table("Server,Login,Password,Port", "N,U,P,I"),
	"sheet.csv":     table("name,user,password,port", "N,U,P,I", "Total,,,"),
	"chrome.csv":    table("name,url,username,password,note", "N,,U,P,I"),
	"firefox.csv":   table("url,username,password,httpRealm,guid", "https://N/I,U,P,,{1}"),
	"lastpass.csv":  table("url,username,password,totp,extra,name,grouping,fav", "http://sn,U,P,,I,N,N,0"),
	"1password.csv": table("Title,Url,Username,Password,Favorite,Archived,Notes", "N,,U,P,false,false,I"),
	"keepassxc.csv": table("Group,Title,Username,Password,Notes,Icon,Last Modified", "Root/N,N,U,P,I,0,2026", "Root/Recycle Bin,old,ann,x,,0,2026"),
	"bitwarden.csv": table("folder,type,name,fields,reprompt,login_username,login_password", "N,login,N,pin: I,0,U,P"),
	"many.json":     members("{\"dir/\": {\n", `"s%d": {"password": %s}`, ",\n", "}}"),
	"one.json":      members("{\n", `"password%d": %s`, ",\n\n", "}"),
	"many.yaml":     members("dir/:\n", "  s%d:\n    <<: {port: 1}\n    password: %s\n", "", ""),
	"one.yaml":      members("# comment\n", "password%d: %s\n", "\n", ""),
	"one.csv": func(t *testing.T, s *sample) {
		s.WriteString("key,value\n")
		for i := range 1 + s.dice.IntN(8) {
			if err := csv.NewWriter(s).WriteAll([][]string{{fmt.Sprint("password", i), s.value()}}); err != nil {
				t.Fatal(err)
			}
			s.skip("Section\n")
		}
	},
	"one.env": func(t *testing.T, s *sample) {
		for i := range 1 + s.dice.IntN(8) {
			name := fmt.Sprint("password", i)
			s.skip(name + "=old\n")
			text, err := dotenv.Format([]dotenv.Entry{{Name: name, Value: s.value()}})
			if err != nil {
				t.Fatal(err)
			}
			s.Write(text)
			s.skip("BARE\n")
		}
	},
	"manifests.yaml": func(_ *testing.T, s *sample) {
		for i := range 1 + s.dice.IntN(8) {
			fmt.Fprintf(s, "apiVersion: v1\nkind: Secret\nmetadata: {name: s%d}\ndata: {password: '%s'}\n---\n", i, base64.StdEncoding.EncodeToString([]byte(s.value())))
			s.skip("apiVersion: v1\nkind: ConfigMap\n---\n")
		}
	},
}

// In every format, each row is stored with its exact value under a name of its own, or skipped with its line and a reason.
func TestEveryRowIsAccountedFor(t *testing.T) {
	for file, generate := range generators {
		for seed := range uint64(200) {
			s := &sample{dice: rand.New(rand.NewPCG(seed, 1)), stored: map[int]string{}}
			generate(t, s)
			f, err := ReadImport(file, []byte(s.String()), "", !strings.HasPrefix(file, "one."))
			if err != nil {
				t.Fatalf("%s, seed %d: %v in\n%s", file, seed, err, s)
			}
			var skipped []int
			for _, skip := range f.Skipped {
				if skip.Reason != "" {
					skipped = append(skipped, skip.Line)
				}
			}
			stored := storedValues(t, f)
			if f.Rows != len(s.stored)+len(s.skipped) || !slices.Equal(skipped, s.skipped) || !maps.Equal(stored, s.stored) {
				t.Fatalf("%s, seed %d: read %d rows, stored %#v, skipped %v; want %#v and %v in\n%s", file, seed, f.Rows, stored, skipped, s.stored, s.skipped, s)
			}
		}
	}
}

// storedValues returns the passwords by line.
func storedValues(t *testing.T, f Import) map[int]string {
	stored, names := map[int]string{}, map[string]bool{}
	for _, secret := range f.Secrets {
		data, err := DataFromJSON(secret.Fields)
		if err != nil || names[secret.Name] {
			t.Fatalf("%q is invalid or occurs twice: %v", secret.Name, err)
		}
		names[secret.Name] = true
		passwords := slices.DeleteFunc(slices.Sorted(maps.Keys(data)), func(name string) bool { return !strings.HasPrefix(name, "password") })
		if len(passwords) != len(secret.Lines) {
			t.Fatalf("%q has the fields %v for the lines %v", secret.Name, passwords, secret.Lines)
		}
		for i, name := range passwords {
			stored[secret.Lines[i]] = string(data[name].Reveal())
		}
	}
	return stored
}

// A value that someone writes into YAML without quotes is kept, or named in a warning, or rejected.
func TestUnquotedYAMLNeverChangesSilently(t *testing.T) {
	dice := rand.New(rand.NewPCG(2, 1))
	for range 10000 {
		value := strings.TrimSpace(drawValue(dice))
		if value == "" || strings.ContainsAny(value[:1], `"'{`) || strings.Contains(value, "\n") || strings.HasSuffix(value, "#") ||
			strings.Contains(value, "# ") || strings.Contains(value, "#\t") {
			continue // quotes, mappings, further lines and comments are meant as such
		}
		f, err := ReadImport("a.yaml", []byte("user: app\npassword: "+value+"\n"), "", false)
		if err != nil || len(f.Notes) > 0 {
			continue
		}
		if got := storedValues(t, Import{Secrets: []FileSecret{{Fields: f.Secrets[0].Fields, Lines: []int{2}}}})[2]; got != value {
			t.Errorf("%q is stored as %q", value, got)
		}
	}
}
