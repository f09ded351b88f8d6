package views

import (
	"strings"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/ui"
)

// usage has the commands that give an application the variables of an environment.
type usage struct {
	Environment                      string
	Allowed                          string // the variables that control which code runs, separated by commas
	Terminal, Docker, Kubernetes, CI []usageCommands
}

type usageCommands struct{ ID, Why, Text string }

func usageOf(v *ui.Visit, project string, e environments.Environment) *usage {
	name, login := project+"/"+e.Name, v.LoginCommand()
	var (
		passed   strings.Builder
		steering []string
	)
	for _, variable := range e.Variables {
		passed.WriteString("--env " + show.ShellWord(variable.Name) + " ")
		if reference.NeedsAllow(variable.Name) {
			steering = append(steering, variable.Name)
		}
	}
	allow := ""
	if steering != nil {
		allow = " --allow " + show.ShellWord(strings.Join(steering, ","))
	}
	secret := strings.ToLower(strings.NewReplacer("_", "-", "/", "-").Replace(name))
	return &usage{Environment: e.Name, Allowed: strings.Join(steering, ", "),
		Terminal: []usageCommands{
			{"use-run", "In your application's folder, with your own command in place of COMMAND:",
				login + "\nconclave init " + name + "\nconclave run" + allow + " -- COMMAND"},
			{"use-export", "For a tool that needs a .env file, this prints one:", "conclave env export --env " + name + allow},
		},
		Docker: []usageCommands{{"use-docker", "After the login, Docker takes the values from its own environment, so they are in no file and no argument:",
			"conclave run --env " + name + allow + " -- docker run " + passed.String() + "IMAGE"}},
		Kubernetes: []usageCommands{
			{"use-sync", "A sync keeps a Kubernetes Secret current. An administrator creates it, with a connection to the cluster:",
				"conclave sync write " + secret + " --source environment:" + name + " --connection CONNECTION --target NAMESPACE --rename " + secret +
					" --owner project:" + project},
			{"use-pod", "The container then takes its variables from that Secret:", "envFrom:\n  - secretRef:\n      name: " + secret},
			{"use-kv", "External Secrets and other clients of Vault read it as a kv version 2 secret:", "mount: sys/variables\nkey: " + name},
		},
		CI: []usageCommands{{"use-ci", "A job logs in as a machine that has the role viewer in " + name + ". FILE has its secret ID, and " +
			"CONCLAVE_ADDR and CONCLAVE_CACERT name the cluster:",
			"conclave run --login 'approle role_id=ROLE_ID secret_id=@FILE' --env " + name + allow + " -- COMMAND"}},
	}
}

func showUsage(v *ui.Visit) error {
	c, err := chooseEnvironment(v, "use")
	if err != nil {
		return err
	}
	data := map[string]any{"Choice": c}
	if c.Chosen != nil {
		data["Use"] = usageOf(v, c.Name, *c.Chosen)
	}
	return v.Show("usage", "Use "+c.Name, data)
}

const usageTemplates = `
{{define "usage-commands"}}<p class="quiet">{{.Why}}</p>
<div class="commands"><pre id="{{.ID}}" tabindex="0" data-origin>{{.Text}}</pre>
  <button type="button" class="small" data-copy-of="{{.ID}}" data-script hidden>Copy</button></div>{{end}}

{{define "usage-allowed"}}{{with .Allowed}}<p class="note warn">With <code>--allow</code>, this environment controls which code runs, through {{text .}}.
  Use it only if you trust everyone who may change {{$.Environment}}.</p>{{end}}{{end}}

{{define "usage"}}{{$d := .Data}}{{$admin := .CanOpen "/ui/setup/"}}
{{template "environment-choice" $d.Choice}}
{{with $d.Use}}{{template "usage-allowed" .}}
<section class="card usage"><h2>Terminal</h2>{{range .Terminal}}{{template "usage-commands" .}}{{end}}</section>
<section class="card usage"><h2>Docker</h2>{{range .Docker}}{{template "usage-commands" .}}{{end}}</section>
<section class="card usage"><h2>Kubernetes</h2>{{range .Kubernetes}}{{template "usage-commands" .}}{{end}}
  {{if $admin}}<p><a href="/ui/setup/connection">Connect a Kubernetes cluster</a></p>{{end}}</section>
<section class="card usage"><h2>CI and servers</h2>{{range .CI}}{{template "usage-commands" .}}{{end}}
  {{if $admin}}<p class="row">
    <a class="button" href="/ui/setup/machine?environment={{$d.Choice.Name}}/{{.Environment}}">Create a machine identity</a>
    <a class="button" href="/ui/setup/">Connect a CI service without a stored secret</a></p>
  {{else}}<p>An administrator creates the machine identity.</p>{{end}}</section>
{{end}}
{{end}}
`
