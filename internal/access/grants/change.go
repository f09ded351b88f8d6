package grants

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/steps"
)

// Prefix starts the name of each generated policy.
const Prefix = "grants/"

// PolicyOf returns the name of the generated policy for a user or role.
func PolicyOf(name string) string { return Prefix + strings.ToLower(name) }

func pathOf(name string) string { return "sys/policies/acl/" + PolicyOf(name) }

// Of reads the rules granted to a user or role, and the policy's version. The version is -1 if there is no policy.
func Of(api steps.Client, name string) (rules []Rule, version int64, err error) {
	var has struct {
		Policy  string `json:"policy"`
		Version int64  `json:"version"`
	}
	if err := api.Read(pathOf(name), &has); api.Missing(err) {
		return nil, -1, nil
	} else if err != nil {
		return nil, 0, err
	}
	rules, err = parse(has.Policy)
	return rules, has.Version, err
}

// Holders returns the paths of the users and roles with this name, in directories such as auth/userpass/users/.
func Holders(api steps.Client, directories []string, name string) (paths []string, err error) {
	for _, directory := range directories {
		path := directory + strings.ToLower(name)
		if _, err := policiesAt(api, path); err == nil {
			paths = append(paths, path)
		} else if !api.Missing(err) {
			return nil, err
		}
	}
	return paths, nil
}

// Preview returns the text that Add would write.
func Preview(api steps.Client, name string, rules []Rule) (text string, err error) {
	before, _, err := Of(api, name)
	return Text(Join(before, rules)), err
}

// Add adds rules to the generated policy for name, attaches it to the given users and roles, and returns its text.
func Add(api steps.Client, name string, rules []Rule, holders []string) (text string, err error) {
	text, err = change(api, name, func(before []Rule) []Rule { return Join(before, rules) })
	for i := 0; err == nil && i < len(holders); i++ {
		err = attach(api, holders[i], PolicyOf(name))
	}
	return text, err
}

// TakeBack removes the rule for a path from the generated policy for name.
func TakeBack(api steps.Client, name, path string) error {
	_, err := change(api, name, func(before []Rule) []Rule {
		return slices.DeleteFunc(before, func(r Rule) bool { return r.Path == path })
	})
	return err
}

// change rewrites the generated policy for name and returns its text. A policy cannot be empty, so removing the last rule deletes
// it.
func change(api steps.Client, name string, edit func([]Rule) []Rule) (text string, err error) {
	err = retryOnConflict(api, func() error {
		before, version, err := Of(api, name)
		if err != nil {
			return err
		}
		send, body := deleter(api), map[string]any{}
		if text = Text(edit(before)); text != "" {
			send, body["policy"] = writer(api, false), text
		}
		if version == 0 { // nodes of earlier releases return no version
			return send(pathOf(name), body)
		}
		return sendIf(api, send, pathOf(name), body, "cas", version)
	})
	return text, err
}

// policiesAt reads the policies of a user or a role.
func policiesAt(api steps.Client, path string) ([]string, error) {
	var has struct {
		Policies []string `json:"token_policies"`
	}
	err := api.Read(path, &has)
	return has.Policies, err
}

// attach attaches a policy to a user or role, keeping its other policies.
func attach(api steps.Client, holder, policy string) error {
	return retryOnConflict(api, func() error {
		now, err := policiesAt(api, holder)
		if err != nil || slices.Contains(now, policy) {
			return err
		}
		// An older node warns about the condition, which the user cannot fix.
		return sendIf(api, writer(api, true), holder, map[string]any{"token_policies": append(slices.Clone(now), policy)},
			"token_policies_before", append([]string{}, now...))
	})
}

// A sender writes or deletes a path, with these fields.
type sender func(path string, fields map[string]any) error

func writer(api steps.Client, quiet bool) sender {
	return func(path string, fields map[string]any) error {
		return api.Using(steps.Options{Once: true, Quiet: quiet}).Write(path, fields, nil)
	}
}

func deleter(api steps.Client) sender {
	return func(path string, fields map[string]any) error {
		query := url.Values{}
		for name, value := range fields {
			query.Set(name, fmt.Sprint(value))
		}
		return api.Using(steps.Options{Once: true, Query: query}).Delete(path)
	}
}

// maxConflicts limits the retries after check-and-set conflicts.
const maxConflicts = 100

// retryOnConflict retries a read-modify-write until it has no check-and-set conflict.
func retryOnConflict(api steps.Client, change func() error) (err error) {
	for range maxConflicts {
		if err = change(); api.Refusal(err) != steps.Overtaken {
			return err
		}
	}
	return err
}

// sendIf writes or deletes with a check-and-set field. Nodes of earlier releases reject or ignore that field, and a policy's
// allowed_parameters may exclude it. In those cases the write is unconditional.
func sendIf(api steps.Client, send sender, path string, body map[string]any, condition string, value any) error {
	careful := maps.Clone(body)
	careful[condition] = value
	if err := send(path, careful); api.Refusal(err) != steps.Invalid && api.Refusal(err) != steps.Denied {
		return err
	}
	return send(path, body)
}
