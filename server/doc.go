// Package server assembles a node: it opens the components in order, wires them together, and closes them in reverse order. A node is
// new (it has an identity but no cluster), a member (initialised or joined; sealed or unsealed), or closed.
//
// Begin reading at Start in node.go. Config holds the operator's settings. A Node serves the API in every state, and passes each call
// to a component of its member. member.go has the order in which those start and stop, and assemble.go their dependencies:
//
//	admission   peeradmission.go says who may connect; changes.go adds and removes other members
//	removal     removal.go handles this node's own removal; leave.go requests it
//	addresses   addressbook.go, discover.go, gossipkeys.go
//	trust       trust.go follows the CA; renewal.go renews this node's certificate
//	unsealing   keykeeper.go holds the keys; shares.go takes key shares; unsealing.go uses auto-unseal and peer unseal
//	sites       sites.go reports them; promotion.go, drill.go and fence.go handle the loss of the active one
//	audit       audit.go, anchors.go, auditfiles.go
//	storage     raftstores.go, scrub.go, snapshots.go, restore.go
//	health      readiness.go, nodemetrics.go
//
// The subpackages do not depend on the node: certs manages certificates, disk monitors free space, logs has log handlers, and
// host describes the machine.
package server
