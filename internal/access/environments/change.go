package environments

import (
	"time"
)

// A Change is written to Path + PROJECT, which returns a Result. It takes effect completely or not at all.
type Change struct {
	Edits []Edit `json:"edits" limit:"8MiB" secret:"true" doc:"the variables to set, unset or comment; all edits take effect, or none"`
	// Inherit has PROJECT/ENVIRONMENT, or "" to stop inheriting, by the name of an environment.
	Inherit map[string]string `json:"inherit,omitempty" doc:"by environment: the PROJECT/ENVIRONMENT to inherit from; empty: none"`
	// Revisions has Environment.Revision by name.
	Revisions map[string]string `json:"revisions,omitempty" doc:"by environment: fail unless it still has this revision"`
	Rename    *Rename           `json:"rename,omitempty" doc:"instead of edits: rename a variable, with its references"`
	Copy      *Copy             `json:"copy,omitempty" doc:"instead of edits: copy variables to another environment"`
	Options
}

// A Rename also applies to the environments that inherit from those named.
type Rename struct {
	Environments []string `json:"environments" doc:"the environments to rename it in; those that inherit from them follow"`
	From         string   `json:"from" doc:"the variable's current name"`
	To           string   `json:"to" doc:"the variable's new name"`
}

// A Copy stays within a project, and keeps the secrets' names, comments and references.
type Copy struct {
	From    string   `json:"from" doc:"the environment to copy from"`
	To      string   `json:"to" doc:"the environment of the same project to copy to"`
	Names   []string `json:"names,omitempty" doc:"default: the variables that the applications of the target do not get yet"`
	Replace bool     `json:"replace,omitempty" doc:"the empty target takes the place of the source: it gets its parent, its heirs and all references to it"`
}

// Options are those of a Change and a Rollback.
type Options struct {
	DryRun bool   `json:"dry_run,omitempty" doc:"only check it, and return the differences"`
	Values bool   `json:"values,omitempty" doc:"return the differences with their values, which counts as reading them"`
	Reason string `json:"reason,omitempty" doc:"for the approvers, if it becomes a change request"`
}

// An Edit changes one variable. It has Value, Unset or only Comment and Public.
type Edit struct {
	Environment string  `json:"environment" doc:"name of the environment, or ENVIRONMENT/SERVICE"`
	Name        string  `json:"name" doc:"name of the variable"`
	Value       *Value  `json:"value,omitempty" doc:"the new value; omit it with unset, or to change only comment or not_secret"`
	Literal     bool    `json:"literal,omitempty" doc:"the value is text, even if it looks like a reference"`
	Unset       bool    `json:"unset,omitempty" doc:"remove the variable"`
	Comment     *string `json:"comment,omitempty" doc:"empty removes it"`
	Public      *bool   `json:"not_secret,omitempty" doc:"show the value without masking it, and omit it from incidents"`
	Imported    bool    `json:"imported,omitempty" doc:"skip it if the value is what an export makes of a reference or a personal override"`
	Personal    bool    `json:"personal,omitempty" doc:"set or unset the caller's personal override instead, which is always text"`
}

// A Result describes a Change or a Rollback.
type Result struct {
	Differences []Difference `json:"differences"`
	Effects     []Effect     `json:"effects,omitempty" doc:"what applications get afterwards; notes describe the harmful ones"`
	// Revisions are those before the change. After a dry run, send them with the real one.
	Revisions map[string]string `json:"revisions" doc:"by environment: its revision before the change; after a dry run, send them with the real one"`
	Needs     string            `json:"needs,omitempty" doc:"the approvals that it needs, in words"`
	Request   string            `json:"request,omitempty" doc:"the id of the change request; nothing has changed yet"`
	Applied   bool              `json:"applied" doc:"false after a dry run, for a change request, and without differences"`
	Notes     []string          `json:"notes,omitempty" doc:"what to know before applying it"`
}

// An Action says what happens to a variable.
type Action string

// The actions.
const (
	Added     Action = "added"
	Changed   Action = "changed"
	Removed   Action = "removed"
	Commented Action = "commented" // only its comment changes, or whether it is secret
	Inherits  Action = "inherits"  // the environment's parent changes: Name is empty, and Before and After always have the parents
)

// A Difference is the change of one variable.
type Difference struct {
	Environment string  `json:"environment"`
	Name        string  `json:"name"`
	Action      Action  `json:"action" doc:"added, changed, removed, commented or inherits"`
	Personal    bool    `json:"personal,omitempty"`
	Comment     *string `json:"comment,omitempty" doc:"the new comment, if it changes"`
	Public      *bool   `json:"not_secret,omitempty" doc:"the new mark, if it changes"`
	Service     string  `json:"service,omitempty" doc:"the one that has it, if environment selects none"`
	UsedBy      Uses    `json:"used_by,omitzero"`
	// Before and After are as they are stored, without expanding references. They are absent unless values were requested, and
	// the caller may read them.
	Before *Value `json:"before,omitempty" doc:"the old value as it is stored, if values were requested and the caller may read it"`
	After  *Value `json:"after,omitempty" doc:"the new value, on the same conditions"`
}

// An Effect is the difference between what the readers of an environment or a service get before a change, and after it. A Difference
// describes what is stored.
type Effect struct {
	Environment string   `json:"environment,omitempty" doc:"PROJECT/ENVIRONMENT or PROJECT/ENVIRONMENT/SERVICE; absent if the caller may not see the project"`
	Added       []string `json:"added,omitempty"`
	Changed     []string `json:"changed,omitempty" doc:"the variables that get another value, with references expanded"`
	Lost        []string `json:"lost,omitempty"`
	Stops       *Problem `json:"stops,omitempty" doc:"why it can no longer be read"`
	Resumes     bool     `json:"resumes,omitempty" doc:"it could not be read before, and can afterwards"`
	LockedOut   []string `json:"locked_out,omitempty" doc:"the machines whose policies allow reading it before, and not afterwards"`
	Hidden      bool     `json:"hidden,omitempty" doc:"the caller may not read it; it loses variables, stops, or locks out a machine"`
}

// Harmful reports whether an application loses a variable, or can no longer start.
func (e Effect) Harmful() bool {
	return e.Lost != nil || e.Stops != nil || e.LockedOut != nil || e.Hidden
}

// A Request is the response to a read of RequestsPath + ID, which takes values=true. The requester applies it, once it is approved, by
// writing to RequestsPath + ID + "/apply", which returns a Result. The routes of sys/control-group list, approve, reject and withdraw it.
type Request struct {
	ID          string       `json:"id"`
	Project     string       `json:"project"`
	Differences []Difference `json:"differences"`
	Effects     []Effect     `json:"effects,omitempty" doc:"what applications would get if it were applied now"`
	People      People       `json:"people,omitempty" doc:"the names of the requester and the approvers"`
	Outdated    bool         `json:"outdated" doc:"a variable that it changes has changed since, so it can no longer be applied"`
	Notes       []string     `json:"notes,omitempty"`
}

// History is the response to a read of Name.Path + "/history". It has no values. The parameter variable selects one.
type History struct {
	Events []Event `json:"events" doc:"the newest first"`
	Gone   []Gone  `json:"gone,omitempty"`
	People People  `json:"people,omitempty" doc:"the names of authors and approvers"`
}

// An Event is one version of one of an environment's secrets, or its deletion.
type Event struct {
	Time        time.Time    `json:"time" doc:"a rollback to this time returns to the state just after the event"`
	Author      string       `json:"author,omitempty"`
	Reason      string       `json:"reason,omitempty"`
	Approvers   []string     `json:"approvers,omitempty" doc:"of its change request"`
	Secret      string       `json:"secret" doc:"with its mount"`
	Version     uint64       `json:"version"`
	Differences []Difference `json:"differences"`
	Effects     []string     `json:"effects,omitempty" doc:"what else it has changed for applications, through parents and references"`
	Inherited   string       `json:"inherited_from,omitempty" doc:"the parent in which it happened; a rollback here does not undo it"`
	Incomplete  bool         `json:"incomplete,omitempty" doc:"the previous version is gone, so the differences are unknown"`
}

// Gone names versions that can no longer be read.
type Gone struct {
	Secret   string `json:"secret" doc:"with its mount"`
	Versions string `json:"versions" doc:"such as 4 or 1-7"`
	Why      string `json:"why" doc:"deleted, destroyed, denied, or removed by the limit of versions"`
}

// A Rollback is written to Name.Path + "/rollback", which returns a RollbackResult.
type Rollback struct {
	To       time.Time `json:"to" doc:"the time whose values to restore, in RFC 3339"`
	Revision string    `json:"revision,omitempty" doc:"fail unless the environment still has this revision"`
	Partial  bool      `json:"partial,omitempty" doc:"if versions are gone, roll back the other secrets; otherwise only a dry run succeeds"`
	// Credentials are kept by default, because one that was replaced or removed has probably been revoked.
	Credentials []string `json:"credentials,omitempty" doc:"the passwords and keys to bring back too, by variable; * for all that are neither rotated nor leaked"`
	Options
}

// A RollbackResult also says what a rollback leaves as it is.
type RollbackResult struct {
	Result
	Kept []Kept `json:"kept,omitempty"`
	Gone []Gone `json:"gone,omitempty"`
}

// Kept is a variable that a rollback does not change.
type Kept struct {
	Name     string `json:"name"`
	Why      string `json:"why"`
	Optional bool   `json:"optional,omitempty" doc:"naming it in credentials would bring it back"`
}
