// Package deletions lets the CLI and the web UI ask what a deletion would affect, before they ask the user.
package deletions

// A Preview is the dry run of a deletion.
type Preview struct {
	Effects  []string `json:"effects" doc:"the warnings of the deletion"`
	Rejected string   `json:"rejected,omitempty" doc:"why the deletion would be rejected"`
}

// Effects returns the warnings that deleting a path would cause. It returns none if the caller may not ask, if the node is too old, or
// if the deletion would fail. The deletion itself then reports its warnings or its error.
func Effects(read func(path string, out any) error, path string) []string {
	var p Preview
	if read("sys/controls/deletion/"+path, &p) != nil {
		return nil
	}
	return p.Effects
}
