// Package environments has the requests and responses of sys/environments, for the server, the CLI and the web UI.
// docs/guides/environments.md describes the behaviour, and package core/internal/feature/environments/workspace implements it.
//
// Start reading at Resolved, then at Table and Change.
package environments

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// The prefixes of the API paths.
const (
	Path           = "sys/environments/"
	KVPath         = "sys/variables/" // clients of Vault take it for a kv version 2 mount
	RequestsPath   = "sys/change-requests/"
	ReferencesPath = "sys/references/"
)

// MainSecret is the secret in an environment's folder that gets new variables.
const MainSecret = kvapi.MainSecret

// ChangeOperation is the request_operation of a change request among the approval requests.
const ChangeOperation = "change"

// Limits.
const (
	MaxDepth         = 8       // references in a chain
	MaxParents       = 4       // environments in a chain of inheritance
	MaxValueBytes    = 1 << 20 // a value after its references are expanded
	MaxTotalBytes    = 8 << 20 // all values of one response
	MaxSecrets       = 1000    // in one environment
	MaxEdits         = 2000    // in one change
	MaxEditedSecrets = 20      // in one change
	MaxCommentBytes  = 500
)

// A Name names an environment. Its text form is PROJECT/ENVIRONMENT. To select one service, Environment is ENVIRONMENT/SERVICE, here
// and in all requests.
type Name struct{ Project, Environment string }

// ParseName reads the name of a whole environment.
func ParseName(text string) (Name, error) {
	project, environment, _ := strings.Cut(strings.Trim(text, "/"), "/")
	if (projects.Project{Name: project, Environments: []string{environment}}).Check() != nil {
		return Name{}, &projects.InvalidError{Why: "an environment is named PROJECT/ENVIRONMENT, as in shop/development"}
	}
	return Name{project, environment}, nil
}

func (n Name) String() string { return n.Project + "/" + n.Environment }

// Path returns the API path that reads the environment as Resolved, and can be watched. Below it are "/history" and "/rollback".
func (n Name) Path() string {
	return Path + n.Project + "/" + strings.Replace(n.Environment, "/", "/services/", 1)
}

// Shared is the service whose variables all others get too. It also has the secrets that are directly in the environment's folder.
const Shared = "shared"

var serviceName = lazyregexp.New(`^\w[\w.-]{0,63}$`)

// IsService reports whether a folder with this name can be selected as a service.
func IsService(name string) bool { return serviceName.MatchString(name) }

// ParseSelection is ParseName that also accepts PROJECT/ENVIRONMENT/SERVICE.
func ParseSelection(text string) (Name, error) {
	segments := strings.SplitN(strings.Trim(text, "/"), "/", 3)
	if len(segments) < 3 {
		return ParseName(text)
	} else if !IsService(segments[2]) {
		return Name{}, &projects.InvalidError{Why: "a service is one folder of PROJECT/ENVIRONMENT, and its name has up to 64 letters, digits, _, - and ."}
	}
	name, err := ParseName(segments[0] + "/" + segments[1])
	return name.For(segments[2]), err
}

// Service returns the selected service, or "".
func (n Name) Service() string {
	_, service, _ := strings.Cut(n.Environment, "/")
	return service
}

// For selects a service of the same environment, or with "" all of it.
func (n Name) For(service string) Name {
	whole, _, _ := strings.Cut(n.Environment, "/")
	return Name{n.Project, strings.TrimSuffix(whole+"/"+service, "/")}
}

// CoveredBy reports whether a role of a project applies to the environment.
func (n Name) CoveredBy(role projects.Role) bool {
	return n.Project != "" && role.Project == n.Project && (role.Environment == "" || role.Environment == n.Environment)
}

// People has the names of persons, by their logins.
type People map[string]string

// Of returns the name to show for a login.
func (p People) Of(login string) string { return cmp.Or(p[login], login) }

var demand = lazyregexp.New(`(^|, and )(\d+) of `)

// Approvals turns Result.Needs, such as "1 of leads", into "1 approval from leads".
func Approvals(needs string) string {
	return strings.ReplaceAll(" "+demand.ReplaceAllString(needs, "$1$2 approvals from "), " 1 approvals", " 1 approval")[1:]
}

// A Value is the value of a variable.
type Value struct {
	Text   string `json:"text" secret:"true" doc:"the value itself"`
	Base64 bool   `json:"base64,omitempty" doc:"the value is binary, and text is its base64 encoding"`
}

// Bytes returns the value as a command gets it.
func (v Value) Bytes() ([]byte, error) {
	if v.Base64 {
		return base64.StdEncoding.DecodeString(v.Text)
	}
	return []byte(v.Text), nil
}

// Resolved is what an application gets from Name.Path: all variables, or an error. The parameter overrides=false omits the caller's
// personal overrides.
type Resolved struct {
	Variables   map[string]Value `json:"variables"`
	Overridden  []string         `json:"overridden,omitempty" doc:"the variables that have the caller's personal override"`
	Unconfirmed []string         `json:"unconfirmed,omitempty" doc:"the variables that look like references, and were saved neither as such nor as literal text"`
	Public      []string         `json:"not_secret,omitempty" doc:"the variables that need no masking"`
	Referenced  []Value          `json:"referenced,omitempty" doc:"the values that references have inserted, for masking"`
	NoSecrets   bool             `json:"no_secrets,omitempty" doc:"it is new, or has lost all its secrets; a running application should keep its values"`
	Parts       []Part           `json:"parts" doc:"the secrets that were read"`
	Folders     []Part           `json:"folders" doc:"those of the environment and its ancestors, in which a new secret would be read too"`
	StaticRoles []Part           `json:"static_roles,omitempty" doc:"the credentials of static roles that were read; version counts the rotations"`
}

// A Part is a secret that an environment's variables depend on.
type Part struct {
	Mount   string `json:"mount"`
	Secret  string `json:"secret"`
	Version uint64 `json:"version,omitempty"`
}

// A Table is the response to a read of Path + PROJECT: the project's variables in each environment. A problem fails only the variable or
// environment that has it. The parameters are
//
//	environments   a comma-separated selection
//	service        select this service in each
//	variables      a comma-separated selection
//	values=true    also return the values. Only then do their secrets count as read.
type Table struct {
	Project      string        `json:"project"`
	Mount        string        `json:"mount"`
	Environments []Environment `json:"environments"`
	Services     []string      `json:"services,omitempty" doc:"the folders of these environments"`
	People       People        `json:"people,omitempty" doc:"the names of the authors"`
}

// An Environment is one column of a Table.
type Environment struct {
	Name     string `json:"name"`
	Closed   bool   `json:"closed,omitempty" doc:"the caller may not read it"`
	Writable bool   `json:"writable" doc:"the caller may change it, perhaps after an approval"`
	// Revision is for Change.Revisions.
	Revision   string      `json:"revision,omitempty" doc:"changes whenever one of its own secrets does"`
	Inherits   string      `json:"inherits,omitempty" doc:"PROJECT/ENVIRONMENT"`
	Heirs      []string    `json:"heirs,omitempty" doc:"the environments that inherit from it, as far as the caller may read them"`
	Protection *Protection `json:"protection,omitempty"`
	Problems   []Problem   `json:"problems,omitempty" doc:"those that belong to no variable, such as a denied secret"`
	Variables  []Variable  `json:"variables" doc:"by name"`
}

// Protection says who must approve the changes of an environment. It is written to, and deleted at, ProtectionPath.
type Protection struct {
	Approvers []string `json:"approvers" doc:"names of groups"`
	Approvals int      `json:"approvals"`
}

// ProtectionPath returns the API path of an environment's Protection.
func (n Name) ProtectionPath() string {
	return "sys/projects/" + n.Project + "/protection/" + n.Environment
}

// A Variable is one cell of a Table. It describes what everyone gets; the caller's own override is apart.
type Variable struct {
	Name string `json:"name"`
	// Secret is empty if the variable exists only as an override.
	Secret     string    `json:"secret,omitempty" doc:"the secret that stores it, with its mount"`
	Field      string    `json:"field,omitempty"`
	Inherited  string    `json:"inherited_from,omitempty" doc:"PROJECT/ENVIRONMENT"`
	Shadows    bool      `json:"shadows,omitempty" doc:"it replaces an inherited variable"`
	Refers     []string  `json:"references,omitempty" doc:"the fields that it refers to, as PATH#FIELD, and the variables, as NAME"`
	Inactive   bool      `json:"inactive_reference,omitempty" doc:"it looks like a reference, but was written as text"`
	Public     bool      `json:"not_secret,omitempty" doc:"it is marked as not secret; value is then set unless it refers to a secret"`
	PerService bool      `json:"per_service,omitempty" doc:"its conflict ends when a service is selected"`
	Rotated    bool      `json:"rotated,omitempty" doc:"a rotator manages it"`
	Comment    string    `json:"comment,omitempty"`
	Author     string    `json:"author,omitempty"`
	Changed    time.Time `json:"changed,omitzero"`
	Empty      bool      `json:"empty,omitempty"`
	Group      string    `json:"group,omitempty" doc:"a letter that the environments with an equal value share; empty with a problem"`
	UsedBy     Uses      `json:"used_by,omitzero"`
	Problem    *Problem  `json:"problem,omitempty"`
	Personal   bool      `json:"overridden,omitempty" doc:"the caller has a personal override"`

	// With values=true:
	Value    *Value `json:"value,omitempty" doc:"with its references expanded; absent with a problem"`
	Stored   *Value `json:"stored,omitempty" doc:"as it was written, which is what to edit"`
	Override *Value `json:"override,omitempty" doc:"the caller's own value, also if it only refers to an override"`
}

// A ProblemKind classifies a Problem.
type ProblemKind string

// The kinds of problems.
const (
	Denied   ProblemKind = "denied"
	Dangling ProblemKind = "dangling"
	Cycle    ProblemKind = "cycle"
	TooLarge ProblemKind = "too-large" // in depth, size or number
	Conflict ProblemKind = "conflict"  // two fields set one variable
	Invalid  ProblemKind = "invalid"
)

// A Problem keeps an environment from being resolved.
type Problem struct {
	Kind    ProblemKind `json:"kind"`
	Message string      `json:"message" doc:"the cause and the next step"`
	Path    string      `json:"path,omitempty" doc:"if it is denied: the API path to request access to"`
}

// Dependents is the response to a read of ReferencesPath + MOUNT/SECRET: what to know before changing that secret.
type Dependents struct {
	Uses
	Protected        bool           `json:"protected,omitempty" doc:"the caller's changes need the approvals of a protected environment"`
	Deletion         string         `json:"deletion,omitempty" doc:"what its deletion does to its environment, in general"`
	DeletionWarnings []string       `json:"deletion_warnings,omitempty" doc:"those that deleting its current version would give"`
	DeletionRejected string         `json:"deletion_rejected,omitempty" doc:"why the strict profile would reject that deletion"`
	Rename           *RenamePreview `json:"rename,omitempty" doc:"with rename_to"`
	Value            *Value         `json:"value,omitempty" doc:"of the requested field, with its references expanded"`
}

// A RenamePreview says what renaming a secret does to applications.
type RenamePreview struct {
	Warnings []string `json:"warnings,omitempty"`
	Rejected string   `json:"rejected,omitempty" doc:"why the strict profile would reject deleting the old path"`
}

// Uses are the variables that refer to something.
type Uses struct {
	Uses   []Use `json:"uses,omitempty"`
	Hidden int   `json:"hidden,omitempty" doc:"how many more there are in secrets that the caller may not read"`
}

// A Use is a variable that refers to a field.
type Use struct {
	Field       string `json:"field" doc:"the field that is referred to"`
	Environment string `json:"environment" doc:"PROJECT/ENVIRONMENT"`
	Variable    string `json:"variable"`
}

// String lists the uses in words, or returns "" if there are none.
func (u Uses) String() string {
	const most = 10
	var all []string
	for _, use := range sliceops.First(u.Uses, most) {
		all = append(all, use.Variable+" in "+use.Environment)
	}
	if len(u.Uses) > most {
		all = append(all, fmt.Sprintf("%d more", len(u.Uses)-most))
	}
	if u.Hidden > 0 {
		all = append(all, fmt.Sprintf("%d that you may not read", u.Hidden))
	}
	return strings.Join(all, ", ")
}
