package rule

import (
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

// Guessable reports whether a password is too weak for a login. The parts of its user's name count for nothing.
func Guessable(password, user string) bool {
	const least = 35 // bits; zxcvbn's best score starts at 33
	for _, part := range strings.FieldsFunc(humanize.Clip(user, 128), func(r rune) bool { return !unicode.IsLetter(r) }) {
		if len(part) >= 3 {
			password = regexp.MustCompile("(?i)"+part).ReplaceAllLiteralString(password, "") // letters need no quoting
		}
	}
	return Strength(password, least) < least
}

// Strength estimates how hard a password is to guess, in bits, capped at enough. It finds the cheapest way to compose the
// password from words in zxcvbn's dictionaries, years, runs such as abc or qwerty, repetitions, and single characters. The cost
// of a character depends on the character classes in the password.
func Strength(password string, enough int) int {
	original := []rune(password)
	original = original[:min(len(original), maxEstimated)]
	each, text := math.Log2(alphabet(original)), []rune(strings.Map(unicode.ToLower, string(original)))
	best := slices.Repeat([]float64{float64(enough)}, len(text)+1) // indexed by prefix length
	best[0] = 0
	for i := range text {
		if best[i] >= float64(enough) {
			continue
		}
		offer := func(n int, bits float64) { best[i+n] = min(best[i+n], best[i]+bits) }
		offer(1, each)
		loadDictionary().match("", text[i:], 0, func(rest int, bits float64) {
			word := original[i : len(text)-rest]
			offer(len(word), bits+caseBits(word))
		})
		for _, cheap := range []struct {
			n    int
			bits float64
		}{{yearAt(text[i:]), yearBits}, {runAt(text[i:]), each + 2}, {repeatAt(text, i), math.Log2(float64(i+1)) + 2}} {
			if cheap.n >= shortestCheap {
				offer(cheap.n, cheap.bits)
			}
		}
	}
	return int(best[len(text)])
}

// caseBits is the cost of mixed case after a word's first letter, which is typical of words that occur by chance in random
// values.
func caseBits(word []rune) float64 {
	if slices.ContainsFunc(word[1:], unicode.IsUpper) && slices.ContainsFunc(word, unicode.IsLower) {
		return float64(len(word))
	}
	return 0
}

const (
	maxEstimated  = 512 // characters
	shortestCheap = 4   // random passwords have shorter runs by chance
	shortestWord  = 3
	yearBits      = 7
)

// alphabet estimates the size of the alphabet that text is drawn from.
func alphabet(text []rune) float64 {
	var lower, upper, digits, others float64
	hex := true
	for _, c := range text {
		switch {
		case 'a' <= c && c <= 'z':
			lower = 26
		case 'A' <= c && c <= 'Z':
			upper = 26
		case '0' <= c && c <= '9':
			digits = 10
		default:
			others = 32
		}
		hex = hex && unicode.Is(unicode.ASCII_Hex_Digit, c)
	}
	if hex && lower+upper == 26 {
		return 16
	}
	return max(lower+upper+digits+others, 1)
}

func yearAt(text []rune) int {
	if len(text) >= 4 && (text[0] == '1' && text[1] == '9' || text[0] == '2' && text[1] == '0') && unicode.IsDigit(text[2]) && unicode.IsDigit(text[3]) {
		return 4
	}
	return 0
}

var runs = []string{"abcdefghijklmnopqrstuvwxyz", "01234567890", "qwertyuiopasdfghjklzxcvbnm", "qwertzuiop", "azertyuiop",
	"1qaz2wsx3edc4rfv", "1q2w3e4r5t6y", "!@#$%^&*()"}

// runAt returns the length of the longest ascending or descending run at the start of text.
func runAt(text []rune) (longest int) {
	for _, run := range runs {
		from := strings.IndexRune(run, text[0])
		for step := -1; step <= 1 && from >= 0; step += 2 {
			n := 0
			for at := from; at >= 0 && at < len(run) && n < len(text) && text[n] == rune(run[at]); at += step {
				n++
			}
			longest = max(longest, n)
		}
	}
	return longest
}

// repeatAt returns how many characters starting at i repeat earlier ones.
func repeatAt(text []rune, i int) (longest int) {
	for from := range i {
		n := 0
		for i+n < len(text) && text[from+n] == text[i+n] {
			n++
		}
		longest = max(longest, n)
	}
	return longest
}
