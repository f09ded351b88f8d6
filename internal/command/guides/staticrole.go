package guides

import (
	"net/url"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/rotation"
)

// This file has the choice "static" of the database guide: a static role whose two users alternate, and whose rotations wait for the consumers.

var staticRoleFields = []Field{
	{Name: "static-user", Label: "Application's user", Help: "The existing user whose password is rotated.", When: when("roles", "static"), format: aDatabaseUser},
	{Name: "second-user", Label: "Second user", Help: "An unused user with the same privileges. The two alternate, and its password is replaced at once.",
		When: when("roles", "static"), format: aDatabaseUser},
	{Name: "current", Label: "Current password", Kind: Choice, Default: "enter", When: when("roles", "static"),
		options: options("enter", "Enter it, and keep it until the first rotation", "variable", "Take it from a variable, which then follows the rotations",
			"replace", "Replace it at once")},
	{Name: "current-password", Label: "Password of the application's user", Kind: Secret, When: when("current", "enter")},
	{Name: "environment", Label: "Environment", Kind: Choice, from: environmentOptions, When: when("current", "variable")},
	{Name: "variable", Label: "Variable", Help: "It has the password, or a URL with the user and the password.", Example: "DATABASE_URL",
		When: when("current", "variable"), format: aVariable},
	{Name: "user-variable", Label: "Variable for the user name", Help: "It is needed unless the first variable is a URL.", Optional: true,
		When: when("current", "variable"), format: aVariable},
	{Name: "period", Label: "Rotate every", Kind: Choice, Default: "720h", options: rotationPeriods, When: when("roles", "static")},
	{Name: "consumers", Label: "Groups that get the password", Kind: Choices, Optional: true, from: groupOptions, When: when("roles", "static")},
}

var rotationPeriods = options("24h", "day", "168h", "week", "720h", "30 days", "2160h", "90 days")

var (
	aDatabaseUser = format{lazyregexp.New(`^\w[\w.@-]{0,62}$`), "a user name of letters, digits, underscores, dots, @ and hyphens"}
	aVariable     = format{lazyregexp.New(`^[A-Za-z_]\w{0,254}$`), "the name of a variable"}
)

// A staticRole is what the guide creates.
type staticRole struct {
	*run
	mount, connection, name string
	// current is the password that the role takes over; "": none. variable is where that is from, or nil.
	current  string
	variable *passwordVariable
}

func newStaticRole(r *run) (*staticRole, error) {
	connection := connectionName(r)
	s := &staticRole{run: r, mount: r.get("path"), connection: connection, name: connection + "-app", current: r.get("current-password")}
	if r.get("static-user") == r.get("second-user") || r.get("static-user") == r.get("username") || r.get("second-user") == r.get("username") {
		return nil, reject("Create the missing user in the database.", "Conclave's user, the application's user and the second user must all differ")
	}
	if r.get("current") != "variable" {
		return s, nil
	}
	variable, err := readPasswordVariable(r)
	if err != nil {
		return nil, err
	}
	s.variable, s.current = variable, variable.password
	return s, nil
}

func (s *staticRole) policy() string { return s.mount + "-" + s.name }
func (s *staticRole) path() string   { return s.mount + "/static-roles/" + s.name }
func (s *staticRole) creds() string  { return s.mount + "/static-creds/" + s.name }

// checkStaticRole changes no password. scratch is a temporary mount, and exists says whether the real one does.
func checkStaticRole(r *run, scratch string, exists bool) error {
	s, err := newStaticRole(r)
	if err != nil {
		return err
	}
	paths := []string{policyPath + s.policy()}
	if exists {
		paths = append(paths, s.path())
	}
	if err := r.unused(paths...); err != nil {
		return err
	}
	user := r.get("static-user")
	if s.current == "" {
		r.warn("The password of %s is replaced at once, so applications that have the old one can no longer log in.", user)
	} else {
		if err := r.Write(scratch+"/config/application", connectionOf(r, user, s.current), nil); err != nil {
			return during("logging in as "+user, err, "Check the user and its current password.")
		}
		r.passed("Logged in as %s with its current password.", user)
	}
	r.warn("The test changes no password, so it cannot show that %s may do that. If it may not, rotations fail and %s keeps its password.",
		r.get("username"), user)
	return nil
}

// waitingRule returns the default grace period and wait for consumers that fit a rotation period.
func waitingRule(period string) (rotation.Rule, error) {
	var rule rotation.Rule
	every, err := engine.ParseDuration(period)
	if err != nil {
		return rule, err
	}
	rotation.Changes{Period: new(engine.Duration(every))}.Apply(&rule, true)
	rule.WaitForReaders()
	return rule, nil
}

// createStaticRole needs the connection.
func createStaticRole(r *run) error {
	s, err := newStaticRole(r)
	if err != nil {
		return err
	}
	rule, err := waitingRule(r.get("period"))
	if err != nil {
		return err
	}
	if err := r.grant(s.policy(), "read", r.in["consumers"], s.creds()); err != nil {
		return err
	}
	grace, wait := time.Duration(rule.Grace), time.Duration(rule.Patience)
	body := object{"db_name": s.connection, "username": r.get("static-user"), "second_username": r.get("second-user"),
		"rotation_period": r.get("period"), "grace_period": grace.String(), "wait_for_readers": wait.String()}
	if s.current != "" {
		body["password"], body["skip_import_rotation"] = s.current, true
	}
	// A role whose first rotation fails is stored nevertheless, and would keep the connection from being removed.
	r.Undo(s.path(), func(steps.API) error { return s.remove() })
	if err := r.Write(s.path(), body, nil); err != nil {
		return during("creating the static role", err, "Check that both users exist, and that "+r.get("username")+" may change their passwords.")
	}
	r.changed("Created the static role %s. After a rotation, the old password stays valid for %s, and up to %s longer for consumers that still need it.",
		s.name, humanize.Age(grace), humanize.Age(wait))
	if s.variable == nil {
		r.snippet("Run an application with it", "conclave run --watch /"+s.creds()+" -- ./server")
	} else if err := s.variable.referTo(r, s); err != nil {
		return err
	}
	r.next("To rotate it now, run 'conclave rotation rotate %s --mount %s'.", s.name, s.mount)
	return nil
}

// remove undoes the creation of the role. It does not contact the database, which may be the cause of the failure.
func (s *staticRole) remove() error {
	return s.cluster.Using(steps.Options{Query: url.Values{"force": {"true"}}}).Detached().Delete(s.path())
}
