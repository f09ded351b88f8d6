package audit

// Deprecated: Use the field Head of each [Anchor].
func Heads(anchors []Anchor) []Head {
	heads := make([]Head, len(anchors))
	for i, a := range anchors {
		heads[i] = a.Head
	}
	return heads
}
