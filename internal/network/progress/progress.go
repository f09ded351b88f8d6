// Package progress has the times from which the guarantee of watches follows: a client has each change within ten seconds, or
// reports that its value may be stale.
//
// A node sends a notification only if it was current at most MaxLag earlier. So a client that reports after Stale without one
// has missed no change that is older than MaxLag plus Stale.
package progress

import (
	"time"
)

const (
	// Interval is the time between two progress notifications.
	Interval = 3 * time.Second
	// MaxLag is how long a node serves watches without knowing that it is current. It is longer than a normal election.
	MaxLag = 3 * time.Second
	// Timeout is how long a client waits for an event before it tries another node.
	Timeout = 5 * time.Second
	// Stale leaves time for that attempt.
	Stale = 7 * time.Second
)

// Header is in the response headers of a watch if its node can send progress notifications. Those of release 0.5.0 cannot.
const Header = "x-conclave-progress"
