// Package flows has the browser tests of the web UI: user journeys in Chromium against three real nodes. Requests go to the nodes
// round-robin, and most flows kill the leader. A flow that needs an empty cluster and depends on no other node has one node.
package flows
