// Package server assembles a node: it opens the rooms in order, hands each what
// it needs, and closes them in reverse. It has no behaviour of its own beyond
// the node's life: born (an identity, no cluster), member (founded or joined),
// sealed or unsealed, closed.
//
// The packages below it cannot see the node: certs has its certificates, disk
// guards its disks, logs has the handlers of its log, and host describes its machine.
//
// Start at Start in node.go. Config is what an operator can set.
package server
