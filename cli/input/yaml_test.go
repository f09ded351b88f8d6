package input

import (
	"fmt"
	"strings"
	"testing"
)

// What YAML takes for syntax in an unquoted value is rejected or named with its line, and no message shows it.
func TestYAMLSyntaxInValues(t *testing.T) {
	const tag, anchor = "error: line 2: a value begins with !", "error: line 2: a value begins with &"
	for value, want := range map[string]string{
		"!cAn-pQ7": tag, "!secret cAn": tag, "!!cAn": tag, "! cAn": tag, "!": tag, "!vault |\n  cAn": tag, "!cAn {a: b}": tag, "[!cAn x]": tag,
		"&cAn81": anchor, "&cAn:81": anchor, "&cAn?x": anchor,
		"&cAn x":      `'password':'x'}} line 2: the value of "password" begins with &`,
		"*cAn":        "error: line 2: a value begins with *",
		"&x [*x]":     "error: line 2: an alias refers to a value that contains it",
		"{cAn}":       "error: line 2: an entry in braces",
		"{a: x,cAn}":  "error: line 2: an entry in braces",
		"{{ cAn }}":   "error: line 2: ",
		"@cAn":        "error: line 2: ",
		"#cAn":        `'password':null}} line 2: the value of "password" ends at a #`,
		"é #cAn":      `'password':'é'}} line 2: the value of "password" ends at a #`,
		"x\n  y":      `'password':'x y'}} line 2: the value of "password" continues on the next line`,
		">":           `'password':''}} line 2: the value of "password" begins with | or >`,
		"[x]":         `'password':['x']}} line 2: the value of "password" is in brackets`,
		"12e45":       `line 2: the value of "password" is unquoted, so it is stored as a number`,
		"~":           `line 2: the value of "password" is unquoted, so it is stored as a number or null`,
		"+4915100001": `'password':'+4915100001'}} line 2: `,
		"007":         `'password':'007'}} line 2: the value of "password" is unquoted, and some parsers read it as a number, boolean or timestamp; Conclave keeps its text`,

		"'-----BEGIN X-----\n  y\n  -----END X-----'": `line 2: the value of "password" is a key or certificate without line breaks`,
	} {
		if got := imported(t, "a.yaml", "a: b\npassword: "+value+"\n", false); !strings.Contains(got, want) || strings.Contains(got, "cAn") {
			t.Errorf("%q:\ngot  %s\nwant %s", value, got, want)
		}
	}
}

func TestYAMLDocuments(t *testing.T) {
	const secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\n"
	bomb := "k0: &k0 [x]\n"
	for i := range 40 {
		bomb += fmt.Sprintf("k%d: &k%[1]d [*k%d, *k%[2]d]\n", i+1, i)
	}
	for text, want := range map[string]string{
		"a: {x: !!str 007, z: , '<<': b} # comment\nb:\n  p: x # comment\n":    `{'a':{'\u003c\u003c':'b','x':'007','z':null},'b':{'p':'x'}}`,
		"a: &a {p: 1, q: 1}\nb: &b {q: 2, r: 2}\nc:\n  p: 3\n  <<: [*a, *b]\n": `{'a':{'p':1,'q':1},'b':{'q':2,'r':2},'c':{'p':3,'q':1,'r':2}}`,
		"a: &a\n  p: 1\nb: &b\n  <<: *a\nc:\n  <<: *b\n":                       `{'a':{'p':1},'b':{'p':1},'c':{'p':1}}`,
		"a:\n  <<: x\n": "error: line 2: << merges only mappings, as in '<<: *base'",
		"'': {a: b}\n":  "error: line 1: the secret has no name",
		"apiVersion: v1\nkind: Secret\nstringData: {a: b}\n":                   "error: line 1: the secret has no name",
		secret + "stringData: {a: b}\nstringData: {c: d}\n":                    `error: line 5: the name "stringData" occurs twice`,
		secret + "stringData:\n  <<: {a: +1}\n  b: !!binary eA==\n":            `{'s':{'a':'+1','b':'x'}}`,
		secret + "data: {a: eA==}\nstringData: {a: b}\n":                       `{'s':{'a':'b'}} line 5: "a" is also under data; as in Kubernetes, the value under stringData is used`,
		secret + "stringdata: {a: b}\n":                                        `{'s':{}} line 4: a Secret has no member "stringdata", so it is not imported; put values under data or stringData`,
		secret + "data: {a: eA==}\n---\n{apiVersion: x/v1, kind: AllowList}\n": `{'s':{'a':'x'}} line 6: the AllowList "" is not a Kubernetes Secret; skipped`,
		bomb: "error: line 19: aliases add more than 16 MiB to the file",
	} {
		if got := imported(t, "a.yaml", text, true); got != want {
			t.Errorf("%q:\ngot  %s\nwant %s", text, got, want)
		}
	}
}

// The web UI and 'kv put' read one secret, and print these notes.
func TestFieldsAreAccountedFor(t *testing.T) {
	_, notes, err := ReadFields(".env", []byte("A=1\nB\nA=2\n"))
	want := "line 2: this name has no value, so docker compose takes it from its environment; skipped\n" +
		"line 1: A is set again on line 3; skipped\nread 3 rows: 1 used, 2 skipped"
	if got := strings.Join(notes, "\n"); err != nil || got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	for _, tail := range []string{"cAnArY0123456789abcdef==", "cAnbase64wrapped==", "cAnArY== ", "cAnArY012345678="} {
		if _, _, err := ReadFields(".env", []byte("KEY=abc\n"+tail+"\n")); err == nil || strings.Contains(err.Error(), "cAn") {
			t.Errorf("%q ends a wrapped value: got %v, want an error without it", tail, err)
		}
	}
	if fields, _, err := ReadFields(".env", []byte("SEP==\nkvSeparator==\ns3Token=\n")); err != nil || len(fields) != 3 {
		t.Errorf("got %d fields and %v, want 3", len(fields), err)
	}
}

func TestYAMLEscapes(t *testing.T) {
	for text, want := range map[string]bool{
		`password: "C:\new\temp"`: true, `password: !!str "x\"\by"`: true, `password: 'C:\new'`: false, `password: C:\new`: false, `password: "C:\\new\"" # \n`: false,
		`password: "x\ny\n"`: false, `{"apiVersion":"v1","kind":"Secret","stringData":{"password":"x\ty"}}`: false,
		`dir: "C:\temp"`: true, `banner: "x\ty"`: false,
	} {
		got := imported(t, "a.yaml", text, false)
		if strings.HasPrefix(got, "error") || strings.Contains(got, "has a backslash") != want {
			t.Errorf("%s: got %s, want a warning: %v", text, got, want)
		}
	}
}

func TestJSONErrorsHaveLines(t *testing.T) {
	for text, want := range map[string]string{
		"\n{\"a\":\"cAn\",\n\"a\":\"cAn\"}":               "line 3: it has a name twice, here and in line 2",
		"{\"a\":{\"b\":\"\\\"\",\n\"c\":\"cAn\\ud83d\"}}": "line 2: it has an unpaired surrogate",
		"{\n\"a\":{\"p\":\"cAn\",\"p\":\"cAn\"}}":         `line 2: reading "a": it has a name twice`,
		"{\"db/\":{\n\"p\":\"cAn\"}}":                     `line 2: "db/" ends in a slash, so it is a directory`,
		"{\n\"p\":\"cAn\"}":                               `line 2: "p" is not an object of fields`,
	} {
		if got := imported(t, "a.json", text, true); !strings.HasPrefix(got, "error: "+want) || strings.Contains(got, "cAn") {
			t.Errorf("%q:\ngot  %s\nwant %s", text, got, want)
		}
	}
}

func TestSyntaxThatLosesNoValueIsAccepted(t *testing.T) {
	const (
		secret    = "{apiVersion: v1, kind: Secret, metadata: {name: s, labels: {a: b, a: b}}, stringData: {a: x}}"
		configMap = "{apiVersion: v1, kind: ConfigMap, data: {a: !Ref b}}"
	)
	for _, c := range []struct{ file, text, want string }{
		{"a.yaml", "a: !unsafe x\nb: !!python/unicode 'y'\nc: ! '*z'\n", "{'a':'x','b':'y','c':'*z'}"},
		{"a.yaml", "--- !ruby/hash:Settings\na: x\n", "{'a':'x'}"},
		{"a.yaml", "a: !!python/long 12\nb: !ruby/symbol x\n", "{'a':'12','b':'x'}"},
		{"a.yaml", "a: !unsafe\n", "error: line 1: a value begins with !"},
		{"a.yaml", secret + "\n---\n" + configMap, "{'s':{'a':'x'}}"},
		{"a.yaml", "{apiVersion: v1, kind: List, items: [" + secret + "]}", "{'s':{'a':'x'}}"},
		{"a.yaml", "{apiVersion: v1, kind: Secret, metadata: {namespace: &n x}, stringData: {a: *n}}", "{'a':'x'}"},
		{".env", "a=x\noauth2ClientKey=\nAWSS3BucketName=\n", "{'AWSS3BucketName':'','a':'x','oauth2ClientKey':''}"},
	} {
		if got := imported(t, c.file, c.text, false); !strings.Contains(got, c.want) {
			t.Errorf("%q:\ngot  %s\nwant %s", c.text, got, c.want)
		}
	}
}

func TestShortEndOfWrappedBase64IsNotASetting(t *testing.T) {
	wrapped := "KEY=" + strings.Repeat("aB3/", 16) + "\n"
	for text, want := range map[string]string{
		wrapped + "jyw=\n":   "error: line 2",
		wrapped + "jywA\n":   "error: line 2",
		wrapped + "8A==\n":   "error: line 2",
		wrapped + "HOME\n":   "this name has no value",
		wrapped + "API=\n":   "line 2: it is read as a setting",
		wrapped + "\njyw=\n": "'jyw':''",
		"KEY=" + strings.Repeat("0a", 32) + "\njyw=\n": "'jyw':''",
	} {
		if got := imported(t, ".env", text, false); !strings.Contains(got, want) {
			t.Errorf("%q:\ngot  %s\nwant %s", text, got, want)
		}
	}
}
