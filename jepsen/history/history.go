// Package history records what a cluster's clients saw: every request with its call and return times, and its result. Workloads
// record it, and jepsen/model and jepsen/check check it. Start reading at Op.
package history

import (
	"fmt"
	"sync"
	"time"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Kind is a request's type.
type Kind string

// The requests that workloads send.
const (
	Put      Kind = "put"
	Get      Kind = "get"
	Delete   Kind = "delete" // of the current version
	Undelete Kind = "undelete"
	Destroy  Kind = "destroy"
	Grant    Kind = "grant"
	Renew    Kind = "renew"
	Revoke   Kind = "revoke"
	Lookup   Kind = "lookup"
	Transfer Kind = "transfer" // between two accounts of a bank
	Balances Kind = "balances" // of all accounts of a bank

	// Dynamic database credentials, each identified by its lease.
	IssueCredential  Kind = "issue-credential"
	RenewCredential  Kind = "renew-credential"
	RevokeCredential Kind = "revoke-credential"
	LogIn            Kind = "log-in" // to the database

	// Passwords of static roles, each identified by its role and time instead of a key.
	ReadPassword Kind = "read-password"
	UsePassword  Kind = "use-password" // to log in
)

// OfCredentials reports whether the request concerns a dynamic database credential.
func (k Kind) OfCredentials() bool {
	return k == IssueCredential || k == RenewCredential || k == RevokeCredential || k == LogIn || k == ReadPassword || k == UsePassword
}

// Writes reports whether the request may change something.
func (k Kind) Writes() bool {
	return k != Get && k != Lookup && k != Balances && k != LogIn && k != ReadPassword && k != UsePassword
}

// Outcome is how a request ended.
type Outcome uint8

const (
	// Done means that the request succeeded.
	Done Outcome = iota + 1
	// Refused means that the state did not permit the request, as Reason explains. That is a definite result.
	Refused
	// NotDone means that the request had no effect, for a reason that says nothing about the state.
	NotDone
	// Unknown means that the request may still take effect at any time, or never.
	Unknown
)

func (o Outcome) String() string {
	switch o {
	case Done:
		return "done"
	case Refused:
		return "refused"
	case NotDone:
		return "not done"
	case Unknown:
		return "unknown"
	}
	return fmt.Sprintf("outcome %d", uint8(o))
}

// An Op is one request and its result. A request that was retried under one idempotency key is one Op, from its first call to its
// first response.
type Op struct {
	Client, Node int
	Life         int // identifies the process that responded
	Kind         Kind
	Key          string // path of the secret, or id of the lease
	Called       time.Duration
	Returned     time.Duration
	Sent         int  // how often it was sent, under one idempotency key
	Faulty       bool // a fault was active between call and return

	Value   string        // for a put, the unique value; for passwords, the role or the password's name
	CAS     *uint64       // put
	Version uint64        // get (0: the current one), undelete, destroy
	TTL     time.Duration // grant and renew

	Level   conclavev1.Consistency // reads; 0: linearizable
	AtLeast uint64
	MaxAge  time.Duration

	Outcome Outcome
	Reason  conclavev1.Reason
	Number  uint64 // the version written or read, a lease's generation, or the current version after a failed check-and-set
	Read    string // the value read, a new credential's user name, or a password's name
	Index   uint64
	Expires time.Time // of a lease
	LogTime time.Time // the highest cluster time on any node when the op returned
	Epoch   *uint64   // of the state of the node that responded; nil: not known
}

// Linearizable reports whether the op claims linearizability.
func (o *Op) Linearizable() bool {
	return o.Level == conclavev1.Consistency_CONSISTENCY_UNSPECIFIED || o.Level == conclavev1.Consistency_CONSISTENCY_LINEARIZABLE
}

// String describes the op in one line.
func (o *Op) String() string {
	s := fmt.Sprintf("%v..%v client %d n%d.%d %s %s", o.Called, o.Returned, o.Client, o.Node, o.Life, o.Kind, o.Key)
	if o.Value != "" {
		s += " value " + o.Value
	}
	if o.CAS != nil {
		s += fmt.Sprintf(" cas %d", *o.CAS)
	}
	if o.Version != 0 {
		s += fmt.Sprintf(" version %d", o.Version)
	}
	if !o.Linearizable() {
		s += fmt.Sprintf(" (%v, at least %d, max age %v)", o.Level, o.AtLeast, o.MaxAge)
	}
	s += " -> " + o.Outcome.String()
	if o.Reason != 0 {
		s += " " + o.Reason.String()
	}
	s += fmt.Sprintf(" number %d", o.Number)
	if o.Read != "" {
		s += " read " + o.Read
	}
	if !o.Expires.IsZero() {
		s += fmt.Sprintf(" expires %d", o.Expires.UnixNano())
	}
	return s + fmt.Sprintf(" index %d", o.Index)
}

// Log collects ops from several clients. The zero value is empty.
type Log struct {
	mu  sync.Mutex
	ops []*Op
}

// Add records a finished op, which must not be changed afterwards.
func (l *Log) Add(o *Op) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ops = append(l.ops, o)
}

// Ops returns the ops in order of return.
func (l *Log) Ops() []*Op {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ops
}
