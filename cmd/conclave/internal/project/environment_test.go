package project

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/access/environments"
)

func TestWithEnvironmentChangesNothingElse(t *testing.T) {
	const rest = "env {\n A=\"ü\"   # odd spacing\n}\n"
	for old, want := range map[string]string{
		rest: "environment = \"shop/staging\"\n\n" + rest,
		"# ü\nenvironment   =  \"old/one\" # why\n" + rest: "# ü\nenvironment   =  \"shop/staging\" # why\n" + rest,
	} {
		for _, order := range []binary.AppendByteOrder{nil, binary.LittleEndian, binary.BigEndian} {
			for _, style := range [][2]string{{"", "\n"}, {"\ufeff", "\r\n"}} {
				saved := func(text string) []byte { return encode(style[0]+strings.ReplaceAll(text, "\n", style[1]), order) }
				got, err := WithEnvironment(Name, saved(old), environments.Name{Project: "shop", Environment: "staging"})
				if err != nil || !bytes.Equal(got, saved(want)) {
					t.Errorf("%q, %v, %q: got %q, %v", old, order, style, got, err)
				}
			}
		}
	}
	if got, err := WithEnvironment(Name, []byte("env {"), environments.Name{}); err == nil {
		t.Errorf("a broken file became %q", got)
	}
}

func TestSelect(t *testing.T) {
	const blocks = "env { A = 1 }\nenv \"staging\" { B = 1 }\nenv \"eu/west\" { C = 1 }\n"
	const selected = "environment = \"shop/staging\"\n" + blocks
	for _, c := range []struct{ file, env, want string }{
		{blocks, "", "/ A"},
		{blocks, "staging", "/ A B"},
		{blocks, "eu/west", "/ A C"}, // a block of that name keeps its meaning
		{blocks, "qa", "has no environment"},
		{blocks, "shop/staging", "shop/staging A B"},
		{selected, "", "shop/staging A B"},
		{selected, "qa", "shop/qa A"},
		{selected, "../x", "PROJECT/ENVIRONMENT"},
		{`environment = "shop"`, "", "1:15: an environment is named"},
		{`allow = "PATH"`, "", "expected a list"},
		{`allow = ["LD_*"]`, "", "not a valid variable name"},
	} {
		var name environments.Name
		var vars []Variable
		f, err := Parse(Name, []byte(c.file))
		if err == nil {
			name, vars, err = f.Select(c.env)
		}
		got := name.String()
		for _, v := range vars {
			got += " " + v.Name
		}
		if err == nil && got != c.want || err != nil && !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("--env %q with %q: %q, %v; want %q", c.env, c.file, got, err, c.want)
		}
	}
}
