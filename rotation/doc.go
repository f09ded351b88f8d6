// Package rotation rotates credentials without locking out any client that uses them.
//
// A rotation has four steps. Each is a separate commit, after which another leader can continue:
//
//	generate  draw the next credential and store it; nobody gets it yet
//	install   make it valid; the current one stays valid, if the target can have both
//	verify    log in with it; if that succeeds it is promoted: from now on readers get it
//	revoke    end the previous one, when its grace period is over, readers have the new one and the target shows no use
//
// An engine implements Target for its kind of credential. A Rule says when to rotate. Start at Rotation.
package rotation
