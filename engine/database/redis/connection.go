package redis

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// connection implements database.Connection and database.Overlapper.
type connection struct{ pool *redis.Pool }

var _ database.Overlapper = (*connection)(nil)

// Close implements database.Connection. The pool is closed even if it returns an error.
func (c *connection) Close() { _ = c.pool.Close() }

// do runs a command. what is its purpose, for errors.
func (c *connection) do(ctx context.Context, what, command string, args ...any) (any, error) {
	one, err := c.pool.GetContext(ctx)
	if err != nil {
		return nil, unreachable(ctx, err)
	}
	defer one.Close()
	answer, err := redis.DoContext(one, ctx, command, args...)
	return answer, failed(ctx, what, err)
}

// Verify implements database.Connection. A user who may not run PING has still logged in.
func (c *connection) Verify(ctx context.Context) error {
	_, err := c.do(ctx, "pinging the server", "PING")
	if codeOf(err) == notAllowed {
		return nil
	}
	return err
}

// exists checks the name of a user, and reports whether the user exists.
func (c *connection) exists(ctx context.Context, name string) (bool, error) {
	if err := database.CheckUser(name); err != nil {
		return false, err
	}
	if strings.Contains(name, " ") {
		return false, engine.Invalid("the user name has spaces")
	}
	found, err := c.do(ctx, "looking for a user", "ACL", "GETUSER", name)
	return found != nil, err
}

// set changes a user by rules and saves that. If one rule is wrong, none applies.
func (c *connection) set(ctx context.Context, what, name string, rules ...string) error {
	if _, err := c.do(ctx, what, "ACL", redis.Args{"SETUSER", name}.AddFlat(rules)...); err != nil {
		return err
	}
	return c.keep(ctx, false)
}

// Create implements database.Connection. The server would change an existing user, so Create looks for one
// first. Names are random, so no two requests use the same one.
func (c *connection) Create(ctx context.Context, a database.Account) error {
	rules, err := rulesOf(a)
	if err != nil {
		return err
	}
	there, err := c.exists(ctx, a.Name)
	if err != nil {
		return err
	}
	if there {
		return externalError("creating a user failed: the name is taken", nil)
	}
	if err := c.set(ctx, "creation_statements", a.Name, append(slices.Clone(rules), "resetpass", "#"+hash(a.Password), "on")...); err != nil {
		return errors.Join(err, c.Drop(ctx, a.Name, nil))
	}
	return nil
}

// defaultRules are the rules of a role that has none, as in Vault.
var defaultRules = []string{"~*", "+@read"}

// rulesOf returns the rules in creation statements. Each is one rule or, as in Vault, a JSON list of them. Only
// selectors, which are in parentheses, may have spaces.
func rulesOf(a database.Account) (rules []string, err error) {
	if err := database.CheckPlaceholders("creation_statements", a.Statements, "{{name}}", "{{username}}"); err != nil {
		return nil, err
	}
	if len(a.Statements) == 0 {
		return defaultRules, nil
	}
	for _, text := range a.Statements {
		list := []string{text}
		if strings.HasPrefix(text, "[") && json.Unmarshal([]byte(text), &list) != nil {
			return nil, engine.Invalid("creation_statements: one starts with [ but is not a JSON list of ACL rules, such as [\"~cache:*\", \"+@read\"]")
		}
		for _, rule := range list {
			if strings.Contains(rule, " ") && !strings.HasPrefix(rule, "(") {
				return nil, engine.Invalid(`creation_statements have several ACL rules in one text: write a list of them, such as ["~cache:*", "+@read"]`)
			}
			rules = append(rules, strings.NewReplacer("{{name}}", a.Name, "{{username}}", a.Name).Replace(rule))
		}
	}
	return rules, nil
}

// Renew implements database.Connection. Users do not expire in this database, so it only checks that the user exists.
func (c *connection) Renew(ctx context.Context, name string, _ time.Time, _ []string) error {
	return c.existing(ctx, name, "renewing a user", func() error { return nil })
}

func (c *connection) existing(ctx context.Context, name, what string, f func() error) error {
	there, err := c.exists(ctx, name)
	if err == nil && !there {
		err = externalError(what+" failed: there is no user of that name", nil)
	}
	if err != nil {
		return err
	}
	return f()
}

// Drop implements database.Connection. The server ends the sessions of a user that it removes.
func (c *connection) Drop(ctx context.Context, name string, _ []string) error {
	there, err := c.exists(ctx, name)
	if err != nil {
		return err
	}
	if there {
		if _, err := c.do(ctx, "removing a user", "ACL", "DELUSER", name); err != nil {
			return err
		}
	}
	return c.keep(ctx, false) // even if the user is gone: an earlier removal may not have been saved
}

// SetPassword implements database.Connection.
func (c *connection) SetPassword(ctx context.Context, name string, next redact.Bytes, _ []string) error {
	return c.change(ctx, "changing a password", name, "resetpass", "#"+hash(next))
}

// Overlaps implements database.Overlapper.
func (*connection) Overlaps(context.Context) (bool, error) { return true, nil }

// AddPassword implements database.Overlapper.
func (c *connection) AddPassword(ctx context.Context, name string, current, next redact.Bytes) error {
	return c.change(ctx, "adding a password", name, "resetpass", "#"+hash(current), "#"+hash(next))
}

// change changes an existing user by rules. A restart must not bring the old password back, so change checks
// first whether the server can save its users, and fails if saving fails afterwards.
func (c *connection) change(ctx context.Context, what, name string, rules ...string) error {
	return c.existing(ctx, name, what, func() error {
		if err := c.keep(ctx, true); err != nil {
			return err
		}
		if err := c.set(ctx, what, name, rules...); err != nil {
			return err
		}
		return c.keep(ctx, true)
	})
}

// Names implements database.Connection.
func (c *connection) Names(ctx context.Context, prefix string, visit func(string) error) error {
	names, err := redis.Strings(c.do(ctx, "listing users", "ACL", "USERS"))
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasPrefix(name, prefix) {
			if err := visit(name); err != nil {
				return err
			}
		}
	}
	return nil
}

// replace changes the password of the user that logs in, if it is still the old one.
func (c *connection) replace(ctx context.Context, old, next redact.Bytes) error {
	if err := c.keep(ctx, true); err != nil { // fail before the password is changed
		return err
	}
	user, err := redis.String(c.do(ctx, "querying the current user", "ACL", "WHOAMI"))
	if err != nil {
		return err
	}
	return c.set(ctx, "changing the password", user, "!"+hash(old), "resetpass", "#"+hash(next))
}

// Probe implements database.Prober. It deletes a nonexistent user, because some clouds forbid that command and manage users
// through their own service.
func (c *connection) Probe(ctx context.Context) error {
	if _, err := c.do(ctx, "checking whether users can be changed", "ACL", "DELUSER", "conclave-nobody"); err != nil {
		return err
	}
	return c.keep(ctx, false)
}

// keep makes the server persist its users, in its ACL file or else its configuration file. Some servers have neither, or no
// CONFIG command, and lose their users at a restart. That is an error only if must is set.
func (c *connection) keep(ctx context.Context, must bool) error {
	const what = "saving its users"
	_, err := c.do(ctx, what, "ACL", "SAVE")
	if !answered(err) {
		return err
	}
	file, lookErr := redis.Strings(c.do(ctx, "looking for its ACL file", "CONFIG", "GET", "aclfile"))
	switch {
	case lookErr != nil && !answered(lookErr):
		return lookErr
	case len(file) == 2 && file[1] != "":
		return err // it has the file, and cannot write it
	case lookErr == nil:
		_, err = c.do(ctx, what, "CONFIG", "REWRITE")
	}
	if answered(err) && !must {
		return nil
	}
	return err
}

// answered reports whether the server rejected a command for a reason other than missing permissions.
func answered(err error) bool {
	code := codeOf(err)
	return code != "" && code != notAllowed
}

// hash returns what the server stores of a password.
func hash(password redact.Bytes) string {
	sum := sha256.Sum256(password.Expose())
	return hex.EncodeToString(sum[:])
}
