package rule

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/ccojocar/zxcvbn-go/data"
)

// Only zxcvbn's word lists are imported. Its estimator parses them in init, which every command would pay for, and uses
// another scale for random values, which would change the meaning of existing rules.

// A dictionary is a sorted word list, with the bits needed to guess each word.
type dictionary struct {
	words []string
	bits  []float32
}

// operatorWords are common in the passwords of servers, and rare in zxcvbn's lists.
const operatorWords = `password passwort passwd pass secret changeme change admin administrator root user guest test
	testing default welcome login trustno summer winter spring autumn january february march april june july august september october november
	december postgres postgresql mysql oracle redis mongo rabbit database server production prod staging develop development example
	demo sample dummy company token access private super secure security strong correct horse battery staple vault conclave docker`

var loadDictionary = sync.OnceValue(func() *dictionary {
	ranks := map[string]int{}
	for word := range strings.FieldsSeq(operatorWords) {
		ranks[word] = 256
	}
	for _, name := range []string{"Passwords", "English", "MaleNames", "FemaleNames", "Surnames"} {
		var file struct{ List []string }
		if err := json.Unmarshal(data.MustAsset("data/"+name+".json"), &file); err != nil {
			panic("rule: the embedded word list " + name + " is not valid: " + err.Error())
		}
		for i, word := range file.List {
			if word = strings.ToLower(word); len(word) >= shortestWord {
				ranks[word] = min(cmp.Or(ranks[word], i+1), i+1)
			}
		}
	}
	d := &dictionary{words: slices.Sorted(maps.Keys(ranks))}
	for _, word := range d.words {
		d.bits = append(d.bits, float32(math.Log2(float64(max(ranks[word], 16))))+1) // one bit for a capital
	}
	return d
})

// substitutions are the letters that a character may stand for.
var substitutions = map[rune]string{'@': "a", '4': "a", '3': "e", '1': "il", '!': "i", '0': "o", '$': "s", '5': "s", '7': "t"}

// match calls found for each word that consists of prefix followed by a prefix of text. Each substitution adds one bit.
func (d *dictionary) match(prefix string, text []rune, extra float64, found func(rest int, bits float64)) {
	at, exact := slices.BinarySearch(d.words, prefix)
	if exact {
		found(len(text), float64(d.bits[at])+extra)
	}
	if len(text) == 0 || at == len(d.words) || !strings.HasPrefix(d.words[at], prefix) {
		return
	}
	d.match(prefix+string(text[0]), text[1:], extra, found)
	for _, letter := range substitutions[text[0]] {
		d.match(prefix+string(letter), text[1:], extra+1, found)
	}
}
