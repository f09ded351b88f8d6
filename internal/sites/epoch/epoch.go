// Package epoch numbers the histories of a cluster. The first epoch is 0, and each forced promotion of a standby site begins the
// next one, because it may lose the end of the previous history.
//
// Invariant: no index is used in two epochs, and each index of an epoch is above all indexes of earlier ones. So a revision or an
// index that a client saw in a lost history never names something else, and any index tells the epoch of the node that sent it.
package epoch

// indexes is the number of log indexes in one epoch. That lasts 30 years at 10,000 entries a second.
const indexes = 10_000_000_000_000

// Last is the highest epoch. Its indexes are still exact as JSON numbers.
const Last = 1<<53/indexes - 1

// Of returns the epoch of an index or a revision.
func Of(index uint64) uint64 { return index / indexes }

// First returns the first index of an epoch.
func First(epoch uint64) uint64 { return epoch * indexes }

// Header is the gRPC metadata key for an epoch, in decimal. A node whose cluster has, or had, a standby site responds with its own. A
// client sends the highest that it has seen, and a node of an earlier epoch rejects the call.
const Header = "x-conclave-epoch"

// UncheckedHeader marks the call of a client that has other addresses, and has not asked them for their epoch. A node that has lost
// contact with a site rejects it, with Header as a trailer. The client then asks, and sends the call again without the mark.
const UncheckedHeader = "x-conclave-epoch-unchecked"
