// Package certs has the certificates of a node: the one with which it proves that it is a member (Credentials), its
// renewal (Renewal), and those that an operator gives it in files (Files).
//
// It never sees the node, the ledger or the keys of the seal. The server hands it functions that sign and ask.
package certs
