package search

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

func same(t *testing.T, r *Regexp, want *regexp.Regexp, text string) {
	t.Helper()
	var got [][]int
	for from, to := range r.All(text) {
		got = append(got, []int{from, to})
	}
	if all := want.FindAllStringIndex(text, -1); !slices.EqualFunc(got, all, slices.Equal) {
		t.Errorf("%q in %.200q: got %v, want %v", want, text, got, all)
	}
}

func pick(dice *rand.Rand, from ...string) string { return from[dice.IntN(len(from))] }

func someExpression(dice *rand.Rand, depth int) string {
	if depth == 0 {
		return pick(dice, "a", "b", "k", "s", "ab", "ask", "é", "世", "ſ", `\n`, " ", ".", `(?s:.)`, `\w`, `\W`, `[^a]`, `[a-z]`, `\pL`, `\x{fffd}`,
			"^", "$", `(?m:^)`, `(?m:$)`, `\b`, `\B`)
	}
	one, two := someExpression(dice, depth-1), someExpression(dice, dice.IntN(depth))
	switch dice.IntN(6) {
	case 0:
		return "(" + one + "|" + two + ")"
	case 1:
		return "(?:" + one + ")" + pick(dice, "*", "+", "?", "*?", "+?", "{2}", "{1,3}", "{0,70}?")
	case 2:
		return "(?i:" + one + ")"
	}
	return one + two
}

func someText(dice *rand.Rand) (text string) {
	rare := pick(dice, "é", "世", "😀", "\xff", "\xe4\xb8", "\x96", "ſ", "\u212a", "É")
	for range dice.IntN(40) {
		text += pick(dice, "a", "a", "b", "k", "s", "A", "S", "ab", "ask", " ", "\n", "-", rare)
	}
	return text
}

// A Regexp finds exactly what regexp finds, also around characters of several bytes and bytes that are no UTF-8.
func TestSameAsRegexp(t *testing.T) {
	dice := rand.New(rand.NewPCG(1, 2))
	for range 4000 {
		expression := someExpression(dice, 1+dice.IntN(4))
		want, err := regexp.Compile(expression)
		if err != nil { // repetitions within repetitions can be too many
			continue
		}
		r := Trusted(expression)
		for range 20 {
			same(t, r, want, someText(dice))
		}
		if t.Failed() {
			return
		}
	}
}

func FuzzSameAsRegexp(f *testing.F) {
	f.Add(`(?i)\bkey\s*=\s*(\w{4,90})(?:\s|$)`, "a KEY = abcd\n\u212aey=efgh")
	f.Add(`a\Q.(`, "a.( a.(")
	f.Add(`x*`, "axxb")
	f.Add(`a.{0,70}b`, "a"+strings.Repeat("-", 71)+"b a-b")
	f.Add(`(?:^|[^a-z])user=0123456789abcdef`, "😀user=0123456789abcdef")
	f.Fuzz(func(t *testing.T, expression, text string) {
		want, err := regexp.Compile(expression)
		r, ours := Compile(expression)
		if (err == nil) != (ours == nil) {
			t.Fatalf("%q: error %v, want %v", expression, ours, err)
		}
		if err == nil {
			same(t, r, want, text)
		}
	})
}

// An expression with more states than fit into memory stays within the bound, and searches at the same time stay right.
func TestManyStates(t *testing.T) {
	const expression = `a[ab]{18}c`
	r, want := Trusted(expression), regexp.MustCompile(expression)
	var searches sync.WaitGroup
	for seed := range uint64(3) {
		searches.Go(func() {
			dice, text := rand.New(rand.NewPCG(seed, 0)), make([]byte, 20_000)
			for i := range text {
				text[i] = "ab"[dice.IntN(2)]
				if i%500 == 499 {
					text[i] = 'c'
				}
			}
			same(t, r, want, string(text))
		})
	}
	searches.Wait()
	if got := r.dfa().memory; got > maxMemory+1024 {
		t.Errorf("the states take %d bytes, want at most %d", got, maxMemory)
	}
}

// The slow regexp reads only the stretches around matches.
func TestStretchesAreShort(t *testing.T) {
	filler := strings.Repeat("the key is not here, 世界\n", 100)
	text, got := filler+"KEY=abcd "+filler, []string{}
	for from, to := range Trusted(`(?i)\bkey=[a-z]{4}\b`).dfa().candidateRanges(text) {
		got = append(got, text[from:to])
	}
	if want := []string{"KEY=abcd "}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Each word is found wherever it occurs: in any case, within another word, and overlapping one.
func TestWords(t *testing.T) {
	dice := rand.New(rand.NewPCG(3, 4))
	some := func(most int) (text string) {
		for range dice.IntN(most) {
			text += pick(dice, "a", "b", "A", "é", "@", "`")
		}
		return text
	}
	for range 2000 {
		words, text := []string{some(5), some(5), some(4), some(3)}, some(30)
		got, want := make([]int, len(words)), make([]int, len(words))
		for word := range NewWords(words).In(text) {
			got[word]++
		}
		for i, word := range words {
			for at := range len(text) {
				if word != "" && strings.HasPrefix(strings.ToLower(text)[at:], strings.ToLower(word)) {
					want[i]++
				}
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%q in %q: got %v, want %v", words, text, got, want)
		}
	}
}
