//go:build !invariants && !race

package invariant

const tagged = false
