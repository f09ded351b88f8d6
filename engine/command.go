package engine

import "strings"

// A Commander is a Backend whose routes are commands, too: "conclave TYPE …".
type Commander interface{ Commands() []Command }

// A Command makes a route a command. The route's summary and description are its help, the variables of the path are
// its arguments, and the fields of the request are its flags.
type Command struct {
	Name string // the words behind the backend's type: "key rotate"
	Verb Verb
	Path string // as the route has it

	Example string   // what follows the name: "orders --type aes128-gcm96"
	Flags   []string // the fields that become flags; nil: all
	// Columns are for a list. The command reads each name, and shows these fields of the answer.
	Columns []string
	// Danger has the command ask first: "deletes the key {name} for good". Done is printed if the answer is empty.
	// In both, a variable of the path stands for its argument.
	Danger, Done string
	// Set are boolean fields that the command always sends as true. They get no flags.
	Set []string
}

// RecordCommands are list, read, write and delete for the records below a path, such as those of Records. One of them is
// called what. example is the rest of a write, and begins with a name.
func RecordCommands(what, path, example string, columns ...string) []Command {
	one := path + "/{name}"
	name, _, _ := strings.Cut(example, " ")
	return []Command{
		{Name: what + " list", Verb: VerbList, Path: path, Columns: columns},
		{Name: what + " read", Verb: VerbRead, Path: one, Example: name},
		{Name: what + " write", Verb: VerbWrite, Path: one, Example: example, Done: "wrote " + what + " {name}"},
		{Name: what + " delete", Verb: VerbDelete, Path: one, Example: name, Done: "deleted " + what + " {name}"},
	}
}
