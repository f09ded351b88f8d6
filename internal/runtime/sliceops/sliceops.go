// Package sliceops has the operations on slices that many packages need and that package slices lacks. Searches are linear.
package sliceops

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// SortedSet returns a sorted copy of s without duplicates, or nil if s is empty.
func SortedSet[E cmp.Ordered](s []E) []E {
	return slices.Compact(slices.Sorted(slices.Values(s)))
}

// KeysOfEither returns the sorted union of the keys of two maps.
func KeysOfEither[A, B any](a map[string]A, b map[string]B) []string {
	return SortedSet(slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b)))
}

// Remove removes every occurrence of v. Like slices.DeleteFunc, it modifies s.
func Remove[S ~[]E, E comparable](s S, v E) S {
	return slices.DeleteFunc(s, func(e E) bool { return e == v })
}

// RemoveAll removes the elements that are in others. Like slices.DeleteFunc, it modifies s.
func RemoveAll[S ~[]E, E comparable](s S, others []E) S {
	return slices.DeleteFunc(s, func(e E) bool { return slices.Contains(others, e) })
}

// AppendNew appends v unless s contains it.
func AppendNew[S ~[]E, E comparable](s S, v E) S {
	if slices.Contains(s, v) {
		return s
	}
	return append(s, v)
}

// First returns the first n elements, or all of a shorter slice. The result shares the memory of s.
func First[S ~[]E, E any](s S, n int) S {
	return s[:min(len(s), n)]
}

// Overlap reports whether a and b have an element in common.
func Overlap[E comparable](a, b []E) bool {
	return slices.ContainsFunc(a, func(e E) bool { return slices.Contains(b, e) })
}

// ContainsAll reports whether s contains every element of wanted.
func ContainsAll[E comparable](s, wanted []E) bool {
	return !slices.ContainsFunc(wanted, func(e E) bool { return !slices.Contains(s, e) })
}

// ContainsFold reports whether s contains text, ignoring case as strings.EqualFold does.
func ContainsFold(s []string, text string) bool {
	return slices.ContainsFunc(s, func(e string) bool { return strings.EqualFold(e, text) })
}

// HasAnyPrefix reports whether text begins with one of the prefixes.
func HasAnyPrefix(text string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
}

// Strings returns the text of each element, or nil if s is empty.
func Strings[E fmt.Stringer](s []E) (texts []string) {
	for _, e := range s {
		texts = append(texts, e.String())
	}
	return texts
}

// SplitCommas returns the trimmed, non-empty items of a comma-separated list, or nil if there are none.
func SplitCommas(list string) (items []string) {
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
