package mask

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/client"
)

// Values are hidden wherever the output is cut into writes.
func TestMask(t *testing.T) {
	var m Masker
	for _, v := range []client.Value{client.Text("s3cret"), client.Text("s3cret-longer"), client.Text("etABC"), client.JSON([]byte("true")),
		client.JSON([]byte("5")), client.JSON([]byte("999")), client.JSON([]byte("7001")), client.JSON([]byte("false")), client.JSON([]byte("null")),
		client.Text(""), client.Text("-----BEGIN KEY-----\nMIIabcdefgh\n8letters\n7letter\nab\n"), client.Text("with end\n")} {
		m.Add(v)
	}
	for text, want := range map[string]string{
		"a s3cret b\n":             "a ******** b\n",
		"s3cret-longer s3cret-lon": "******** ********-lon",
		"s3cretABC.":               "********.", // two that overlap: nothing of either is left
		"true, 55, s3cre":          "true, 55, s3cre",
		"> MIIabcdefgh\r\n> ab":    "> ********\r\n> ab",
		"with end.":                "********.",
		"999, false, null, 7001":   "999, false, null, ********",
		"8letters, 7letter":        "********, 7letter",
		"s3crets3cret":             "****************",
	} {
		for cut := range len(text) + 1 {
			for _, every := range []bool{false, true} {
				var out bytes.Buffer
				w := m.To(&out)
				pieces := []string{text[:cut], text[cut:]}
				if every {
					pieces = strings.Split(text, "")
				}
				for _, piece := range pieces {
					if _, err := w.Write([]byte(piece)); err != nil {
						t.Fatal(err)
					}
				}
				if err := w.Close(); err != nil {
					t.Fatal(err)
				}
				if out.String() != want {
					t.Errorf("%q cut at %d: got %q, want %q", text, cut, out.String(), want)
				}
			}
		}
	}
}

// Output that cannot begin a value is not held back.
func TestMaskDoesNotWait(t *testing.T) {
	var m Masker
	m.Add(client.Text("s3cret"))
	var out bytes.Buffer
	w := m.To(&out)
	if _, err := w.Write([]byte("Name: s3")); err != nil || out.String() != "Name: " {
		t.Errorf("got %q, %v", out.String(), err)
	}
}

// With few letters, values overlap and share prefixes in every way. The oracle compares each value at each position.
func TestMaskAgreesWithAPlainSearch(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	word := func(n int) (s string) {
		for range n {
			s += string(rune('a' + random.IntN(3)))
		}
		return s
	}
	for range 2000 {
		var m Masker
		var values []string
		for range random.IntN(12) {
			values = append(values, word(2+random.IntN(6)))
			m.Add(client.Text(values[len(values)-1]))
		}
		text, want, covered := word(100), "", 0
		for at := range text {
			for _, v := range values {
				if strings.HasPrefix(text[at:], v) {
					if at >= covered {
						want += concealed
					}
					covered = max(covered, at+len(v))
				}
			}
			if at >= covered {
				want += text[at : at+1]
			}
		}
		var out bytes.Buffer
		w := m.To(&out)
		for piece := range slices.Chunk([]byte(text), 1+random.IntN(30)) {
			if _, err := w.Write(piece); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Close(); err != nil || out.String() != want {
			t.Fatalf("%q in %s:\ngot  %s, %v\nwant %s", values, text, &out, err, want)
		}
	}
}
