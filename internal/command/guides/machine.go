package guides

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

var machine = &Guide{Name: "machine", Title: "Machine identity", Task: taskMachines, Page: "/ui/users/machines", PageLabel: "See the machines",
	Summary: "Let a server or a job read one environment, with a credential that expires",
	Example: "--name web --environment shop/production",
	Fields: []Field{
		{Name: "name", Label: "Name of the machine", Example: "web", format: aName},
		{Name: "environment", Label: "Environment", Help: "The machine can also read what this inherits or refers to.", Kind: Choice, from: environmentOptions},
		{Name: "ttl", Label: "Its secret ID expires after", Kind: Choice, Default: "30d",
			options: options("24h", "1 day", "7d", "7 days", "30d", "30 days", "90d", "90 days")},
		{Name: "url", Label: "Address at which the machine reaches the cluster", Help: "By default, that of the web UI.", Optional: true, Advanced: true,
			format: format{lazyregexp.New(`^https?://[\w.:\[\]-]+/?$`), "an address that starts with https://, without a path"}},
		mountField("approle"),
	},
	Configured: machineNames,
	check: func(r *run) error {
		exists, err := r.mounted("auth/"+r.get("path"), "approle")
		if err == nil && exists {
			err = r.unused(machinePath(r))
		}
		if err != nil {
			return err
		}
		if err := r.unused(policyPath + referencePolicy(r)); err != nil {
			return err
		}
		return checkMachine(r)
	},
	apply: func(r *run) error {
		if created, err := r.Mount("auth/"+r.get("path"), object{"type": "approle"}); err != nil {
			return err
		} else if created {
			r.changed("Enabled the auth method auth/%s.", r.get("path"))
		}
		if err := r.Create(machinePath(r), object{"secret_id_ttl": r.get("ttl"), "token_ttl": "1h", "token_max_ttl": "24h"}, nil); err != nil {
			return err
		}
		r.changed("Created the machine %s.", r.get("name"))
		return connectMachine(r)
	},
	open: func(e *edit) {
		mount, name := e.locate("auth/", "approle", "role")
		e.fixed.Set("path", strings.TrimPrefix(mount, "auth/"))
		e.fixed.Set("name", name)
		e.record(mount+"/role/"+name, partial).duration("ttl", "secret_id_ttl")
		e.ask("url")
		e.ask("environment").Help = "Choose one to get a new secret ID and the command. The machine is given what the environment needs now, " +
			"and keeps its other roles and secret IDs."
		e.step("environment", connectMachine)
		e.previews, e.try = true, func(r *run) error {
			if !r.in.Has("environment") {
				return nil
			}
			return checkMachine(r)
		}
	},
}

var machineNames = recordsOf("auth/", "approle", "role")

func machinePath(r *run) string { return "auth/" + r.get("path") + "/role/" + r.get("name") }

// referencePolicy names the policy for the secrets that an environment refers to. Each machine has its own.
func referencePolicy(r *run) string {
	return "machines/" + r.get("path") + "/" + r.get("name") + "/" + r.get("environment")
}

func checkMachine(r *run) error {
	n, err := needsOf(r, r.get("environment"))
	if err != nil {
		return err
	}
	r.passed("All references of %s resolve. Variables: %d.", r.get("environment"), len(n.variables))
	n.warn(r)
	return nil
}

func (n needs) warn(r *run) {
	if service := n.selected.Service(); service != "" {
		r.warn("It has several services, and the machine can read all. The example selects %s.", service)
	}
	if len(n.chain) > 1 {
		r.warn("It inherits variables, so the machine also gets the role viewer in %s.", listed(n.chain[1:]))
	}
	if len(n.secrets) > 0 {
		r.warn("It refers to other secrets, so the machine can also read all fields of %s.", listed(n.secrets))
	}
}

// connectMachine grants an environment, issues a secret ID, and proves that the two work.
func connectMachine(r *run) error {
	var role struct {
		ID string `json:"role_id"`
	}
	n, err := needsOf(r, r.get("environment"))
	if err != nil {
		return err
	}
	if err := grantEnvironment(r, n, machinePath(r), referencePolicy(r)); err != nil {
		return err
	}
	if err := r.Read(machinePath(r)+"/role-id", &role); err != nil {
		return err
	}
	secretID, expires, err := issueSecretID(r)
	if err != nil {
		return err
	}
	if err := readAsMachine(r, n.selected, role.ID, secretID); err != nil {
		return during("reading "+r.get("environment")+" as the machine", err, "Check the policies and rules that apply to this environment's secrets.")
	}
	name := r.get("name")
	if all, err := machineNames(r); err != nil {
		return err
	} else if !slices.Contains(all, name) { // another mount has this name too
		name = "auth/" + r.get("path") + "/" + name
	}
	again := fmt.Sprintf("conclave setup machine --edit %s --environment %s", name, r.get("environment"))
	r.next("On the machine, save the secret ID as the file secret-id, readable only by the application's user. It is shown only once.")
	r.next("It expires at %s. Before then, replace the file with a new one: open this machine in this guide, or run '%s'. "+
		"Do the same when the environment refers to further secrets.", expires.UTC().Format(time.RFC3339), again)
	r.out.Snippets = append(r.out.Snippets, Snippet{Title: "secret-id", Text: secretID, Secret: true})
	return machineCommand(r, n.selected, role.ID)
}

// grantEnvironment gives the role of an auth method all that an environment needs. policy gets the secrets that it refers to.
func grantEnvironment(r *run, n needs, machine, policy string) error {
	for _, name := range n.chain {
		role, err := projects.ParseRole(name + "/" + string(projects.Viewer))
		if err != nil {
			return err
		}
		if err := projects.Assign(r.Tx, role, projects.Member{Kind: projects.Machine, Name: machine}); err != nil {
			return err
		}
		r.changed("It has the role %s.", role.Label())
	}
	var old struct{ Policy string }
	undo := func(api steps.API) error { return api.Write(policyPath+policy, object{"policy": old.Policy}, nil) }
	switch err := r.Read(policyPath+policy, &old); {
	case r.Missing(err) && len(n.secrets) == 0:
		return nil
	case r.Missing(err):
		undo = func(api steps.API) error { return api.Delete(policyPath + policy) }
	case err != nil:
		return err
	}
	text := "# The secrets that the environment refers to. The guide for machines overwrites this policy.\n" + policyText("read", n.secrets...)
	if err := r.Change(policyPath+policy, object{"policy": text}, nil, undo); err != nil {
		return err
	}
	r.changed("It has the policy %s, which reads the secrets that are referred to: %s.", policy, listed(n.secrets))
	return r.changeList(machine, "token_policies", []string{policy}, nil)
}

func issueSecretID(r *run) (id string, expires time.Time, _ error) {
	var issued struct {
		ID       string `json:"secret_id"`
		Accessor string `json:"secret_id_accessor"`
	}
	var about struct {
		Expires time.Time `json:"expiration_time"`
	}
	if ttl, err := engine.ParseDuration(r.get("ttl")); err != nil || ttl == 0 {
		return "", expires, reject("Choose when it expires.", "this machine's secret IDs never expire")
	}
	if err := r.Write(machinePath(r)+"/secret-id", nil, &issued); err != nil {
		return "", expires, err
	}
	at, which := machinePath(r)+"/secret-id-accessor/", object{"secret_id_accessor": issued.Accessor}
	r.Undo(at+"destroy", func(api steps.API) error { return api.Write(at+"destroy", which, nil) })
	err := r.Write(at+"lookup", which, &about)
	return issued.ID, about.Expires, err
}

func readAsMachine(r *run, name environments.Name, roleID, secretID string) error {
	token, err := r.cluster.Send("auth/"+r.get("path")+"/login", object{"role_id": roleID, "secret_id": secretID})
	if err != nil {
		return err
	}
	var found struct{ Variables map[string]struct{} }
	err = r.cluster.As(token, func(api steps.API) error {
		return errors.Join(api.Read(name.Path(), &found), api.Detached().Write("auth/token/revoke-self", nil, nil))
	})
	if err != nil { // not the error itself: a denial is the machine's, and must not be explained as the user's
		return rejection(err.Error())
	}
	r.passed("Logged in as the machine, read the environment, and revoked that token. Variables: %d.", len(found.Variables))
	return nil
}

func machineCommand(r *run, name environments.Name, roleID string) error {
	address := cmp.Or(r.address("url"), r.cluster.UI)
	if !r.in.Has("url") && (address == "" || r.cluster.Addresses.OneNode(address) != "") {
		address = r.cliAddress()
	}
	command := "conclave run --address " + humanize.ShellWord(address)
	ca, err := r.cluster.CA()
	if err != nil {
		return err
	}
	if len(ca) > 0 && !strings.HasPrefix(address, "http://") { // without TLS, the CLI accepts only loopback, and finds the CA there
		command += " --cacert ca.pem"
		r.next("Save the cluster's CA certificate beside it as ca.pem. That is not secret.")
		r.snippet("ca.pem", string(ca))
	}
	login := "approle role_id=" + roleID + " secret_id=@secret-id"
	if r.get("path") != "approle" {
		login += " path=" + r.get("path")
	}
	r.next("Then run this command in that folder, with your application instead of ./server.")
	r.snippet("Command", fmt.Sprintf("%s \\\n  --login %s \\\n  --env %s -- ./server", command, humanize.ShellWord(login), name))
	return nil
}

func environmentOptions(api steps.API) (all []Option, _ error) {
	list, err := projects.List(api)
	for _, p := range list {
		for _, environment := range p.Environments {
			all = append(all, Option{p.Name + "/" + environment, p.Name + "/" + environment})
		}
	}
	return all, err
}
