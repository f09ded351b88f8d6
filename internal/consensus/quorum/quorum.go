// Package quorum has the one rule for how many voters may fail. Membership changes, metrics and all reports use it.
package quorum

// A Node is what the caller knows about a member.
type Node struct {
	Responds bool
	CutOff   bool   // a link to another voter is cut
	Obstacle string // see cluster.Status.Obstacle
}

// CanCommit reports whether the node would count towards a quorum.
func (n Node) CanCommit() bool { return n.Responds && !n.CutOff && n.Obstacle == "" }

// Tolerance returns how many more voters may fail, of which committing can commit now. It is negative if the quorum is lost.
func Tolerance(voters, committing int) int { return committing - (voters/2 + 1) }
