package secretloc

// A Note records in a finding where the leaked value is stored. client.FindingStore has the same fields, so the two types
// convert.
type Note struct {
	State   string `json:"state" doc:"current; grace: rotated, but still valid; old: in an earlier version; none: not stored"`
	Path    string `json:"path,omitempty" doc:"path of the secret that has the value, with its mount"`
	Field   string `json:"field,omitempty" doc:"the field of that secret"`
	Version uint64 `json:"version,omitempty" doc:"the version of that secret"`
}

// none is the findings API's name for Unknown.
const none = "none"

// NoteWords are the state names that the findings API accepts.
var NoteWords = []string{string(Current), string(Grace), string(Old), none}

// NoteOf returns the note for a value in a state, at a path that includes the mount. It is the only mapping from states to the
// findings API's names. The note for Unasked is empty.
func NoteOf(s State, path string) Note {
	switch s {
	case Unknown:
		return Note{State: none}
	case Kept: // the findings API has no such state, so assume the worst
		s = Current
	}
	return Note{State: string(s), Path: path}
}
