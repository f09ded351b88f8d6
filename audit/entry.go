package audit

import (
	"encoding/json"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
)

// Type is the stage of a request at which a record was written.
type Type string

// The types that a caller may append. The log itself writes "header", "cut" and
// "recovery".
const (
	// TypeRequest is durable before the request changes anything.
	TypeRequest Type = "request"
	// TypeResponse is durable before the response to such a request is sent.
	TypeResponse Type = "response"
	// TypeAccess is request and response in one record, for a read. A read changes nothing, so one record before the response is
	// enough.
	TypeAccess Type = "access"
)

const (
	typeHeader   Type = "header"
	typeCut      Type = "cut"
	typeRecovery Type = "recovery"
)

// Outcome is how a request ended. It is empty in a [TypeRequest] record.
type Outcome string

// The outcomes.
const (
	OutcomeOK      Outcome = "ok"
	OutcomeDenied  Outcome = "denied"  // denied by policy or authentication
	OutcomeFailed  Outcome = "failed"  // definitely had no effect
	OutcomeUnknown Outcome = "unknown" // the effect may or may not have happened
)

// Outcomes lists all outcomes, so that a search can reject an unknown one instead of returning no results.
func Outcomes() []Outcome { return []Outcome{OutcomeOK, OutcomeDenied, OutcomeFailed, OutcomeUnknown} }

// Entry describes one stage of a request. Append retains no part of it, so the caller may reuse it. Empty fields are left out of
// the record. Strings are bounded (see the limits in encode.go); a longer one ends in "…(+N bytes)".
type Entry struct {
	Type      Type
	RequestID string
	Auth      Auth

	Operation string
	Path      string
	Mount     string
	MountType string
	// RouteClass says what the route does, such as "reads-secret,issues"; "": that is not declared.
	RouteClass string
	Remote     string // the address of the client
	// Reason is the justification that the client gave. At most 512 bytes are kept.
	Reason string
	// Headers are the request headers that are configured for auditing.
	Headers     []RequestHeader
	Consistency string
	Index       uint64 // the Raft index at which the request was evaluated

	Rule    Rule
	Outcome Outcome
	Error   Failure
	Wrap    Wrap

	// Events say what the request changed, or how a login ended. A request record has those that are about to happen.
	Events []auditevent.Event

	Request  Data
	Response Data

	// Stranger marks an unauthenticated request that had no effect. The field is not recorded; the log rate-limits these entries
	// (anonymous.go).
	Stranger bool
}

// A RequestHeader is recorded in clear text, or as keyed hashes of its values.
type RequestHeader struct {
	Name   string
	Values []string
	Hashed bool
}

// Auth identifies the caller. The accessor is passed in clear text and recorded as a keyed hash.
type Auth struct {
	Accessor    string
	DisplayName string
	Policies    []string
	TokenType   string
	Entity      string
	IssuedBy    string // for a child or orphan token: the display name of the login that it descends from
	Name        string // the name that the rest of the product shows, such as userpass/ann
}

// Rule is the policy rule that allowed or denied the request. The zero Rule means that nothing was decided (a login, a malformed
// request) and is not recorded; None means that no rule matched.
type Rule struct {
	Policy  string
	Pattern string
	None    bool
}

// MarshalJSON writes "none" or the policy and the pattern.
func (r Rule) MarshalJSON() ([]byte, error) { return appendRule(nil, r), nil }

// UnmarshalJSON reads what MarshalJSON wrote.
func (r *Rule) UnmarshalJSON(b []byte) error {
	if string(b) == `"none"` {
		*r = Rule{None: true}
		return nil
	}
	var named struct{ Policy, Pattern string }
	if err := json.Unmarshal(b, &named); err != nil {
		return fmt.Errorf("reading the rule of an audit record: %w", err)
	}
	*r = Rule{Policy: named.Policy, Pattern: named.Pattern}
	return nil
}

// Failure describes why a request failed: a machine-readable class and a message. The message is always Conclave's own, which
// contains no secret, never that of an external system.
type Failure struct {
	Class string `json:"class,omitempty"`
	Text  string `json:"text,omitempty"`
}

// Wrap describes a wrapped response. The accessor is recorded as a keyed hash.
type Wrap struct {
	TTL          time.Duration // recorded in whole seconds
	Accessor     string
	CreationPath string
}

// Data is the payload of a request or response: JSON, fields or both, or a protobuf message. Names are recorded in clear text.
// Strings, numbers and booleans are recorded as a keyed hash of their decoded text, which differs from path to path. A part that
// is nested too deep, too long or malformed is recorded as one hash of its bytes.
type Data struct {
	JSON   []byte
	Fields []Field
	// Message excludes JSON and Fields. Its strings and bytes are hashed. Its numbers, booleans, enumerations
	// and times are in clear text, because the schema uses none of them for secrets.
	Message proto.Message
	// Omit names top-level fields of the message that the record shows elsewhere. They are left out.
	Omit []string
	// Clear names the top-level fields whose whole value is recorded in clear text: the mount's non-HMAC keys.
	Clear []string
}

// Field is a token or accessor that was created for a caller. Its hash is the same at all paths and in Auth.Accessor, which is
// safe because it cannot be guessed.
type Field struct {
	Name  string
	Value []byte
}

func (d *Data) empty() bool { return len(d.JSON) == 0 && len(d.Fields) == 0 && d.Message == nil }

// Record is an entry that was read from a log. Its values are hashes, as in the file.
type Record struct {
	Seq         uint64              `json:"seq"`
	Type        Type                `json:"type"`
	Time        time.Time           `json:"time"`
	Node        string              `json:"node"`
	RequestID   string              `json:"request_id"`
	Auth        RecordAuth          `json:"auth"`
	Operation   string              `json:"operation"`
	Path        string              `json:"path"`
	Mount       string              `json:"mount"`
	MountType   string              `json:"mount_type"`
	RouteClass  string              `json:"route_class,omitempty"`
	Remote      string              `json:"remote"`
	Reason      string              `json:"reason"`
	Headers     map[string][]string `json:"headers"`
	Consistency string              `json:"consistency"`
	Index       uint64              `json:"index"`
	Rule        Rule                `json:"rule"`
	Outcome     Outcome             `json:"outcome"`
	Error       Failure             `json:"error"`
	Wrap        RecordWrap          `json:"wrap"`
	Request     json.RawMessage     `json:"request"`
	Response    json.RawMessage     `json:"response"`
	Events      []auditevent.Event  `json:"events,omitempty"`

	// Line is the record's exact bytes, without the newline. The receiver owns it.
	Line []byte `json:"-"`
	// File is the file that it was read from.
	File string `json:"-"`
}

// RecordAuth is Auth as recorded: the accessor is "hmac-sha256:HEX".
type RecordAuth struct {
	Accessor    string   `json:"accessor"`
	DisplayName string   `json:"display_name"`
	Policies    []string `json:"policies"`
	TokenType   string   `json:"token_type"`
	Entity      string   `json:"entity"`
	IssuedBy    string   `json:"issued_by,omitempty"`
	Name        string   `json:"name,omitempty"`
}

// RecordWrap is Wrap as recorded: the accessor is "hmac-sha256:HEX", the TTL in seconds.
type RecordWrap struct {
	TTL          int64  `json:"ttl"`
	Accessor     string `json:"accessor"`
	CreationPath string `json:"creation_path"`
}
