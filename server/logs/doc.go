// Package logs has the two handlers that a node puts before its log: Repeats counts a message that comes again and again,
// and Recent keeps the last lines for bug reports. Neither knows anything of the node.
package logs
