// Package sample loads a fictional organisation into an empty cluster, for "conclave dev --sample" and for screenshots.
//
// Invariant: everything is done by ordinary requests of the sample's users, so the audit log, alerts and reports are real. Its secrets
// are random, and it configures no external system.
package sample

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/access/users"
	"github.com/conclave-secrets/conclave/internal/command/guides"
)

// Logins says who can sign in, for the user.
const Logins = "ann (admin), bob (maintainer), dan (developer) or sam (auditor)"

type object = map[string]any

// A loader stops at its first error.
type loader struct {
	ctx      context.Context
	config   client.Config
	url      string
	password string
	clients  map[string]*client.Client // by login; "" is the administrator
	err      error
}

// Load fills a cluster, and returns the password of its users. config has a root token, and apiURL is the address of the HTTP API.
func Load(ctx context.Context, config client.Config, apiURL string) (password string, _ error) {
	l := &loader{ctx: ctx, config: config, url: apiURL, password: strings.ToLower(rand.Text()[:16]), clients: map[string]*client.Client{}}
	root, err := client.New(config)
	if err != nil {
		return "", err
	}
	l.clients[""] = root
	for _, part := range []func(){l.projects, l.people, l.controls, l.secrets, l.machines, l.certificates, l.variables, l.leaks, l.activity, l.incident} {
		if l.err == nil {
			part()
		}
	}
	for _, c := range l.clients {
		l.err = errors.Join(l.err, c.Close())
	}
	return l.password, l.err
}

func (l *loader) check(what string, err error) {
	if l.err == nil && err != nil {
		l.err = fmt.Errorf("%s: %w", what, err)
	}
}

// as returns the API of a user. Warnings are dropped: the sample has weak secrets on purpose.
func (l *loader) as(login string) steps.Client {
	if l.clients[login] == nil {
		l.logIn(login, "auth/userpass/login/"+login, object{"password": l.password})
	}
	return cli.Client(l.ctx, &cli.Invocation{Err: io.Discard}, l.clients[login])
}

func (l *loader) logIn(name, path string, body object) {
	answer, err := l.clients[""].Paths.Write(l.ctx, path, body, client.PathOptions{})
	config := l.config
	l.check("logging in as "+name, err)
	if err == nil {
		config.Token = answer.Auth.Token
	}
	l.clients[name], err = client.New(config)
	l.check("connecting", err)
}

func (l *loader) write(login, path string, body object, out any) {
	api := l.as(login)
	if l.err == nil {
		l.check("writing "+path, api.Write(path, body, out))
	}
}

// guide applies a guided set-up, from alternating field names and values.
func (l *loader) guide(name string, pairs ...string) {
	input := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		input.Add(pairs[i], pairs[i+1])
	}
	c := guides.Cluster{Client: l.as("ann"), UI: l.url, URL: l.url, Nodes: l.config.Addresses,
		Send: func(path string, body object) (string, error) {
			answer, err := l.clients["ann"].Paths.Write(l.ctx, path, body, client.PathOptions{})
			if err != nil || answer.Auth == nil {
				return "", err
			}
			return answer.Auth.Token.Reveal(), nil
		}}
	if l.err == nil {
		_, err := guides.Named(name).Run(c, input, true)
		l.check("setting up "+name, err)
	}
}

func (l *loader) assign(role string, member projects.Member) {
	parsed, err := projects.ParseRole(role)
	if err == nil && l.err == nil {
		err = projects.Assign(l.as(""), parsed, member)
	}
	l.check("assigning "+role, err)
}

func (l *loader) projects() {
	for _, p := range organisation {
		l.check("creating "+p.name, projects.Create(l.as(""), projects.Project{Name: p.name}))
		l.write("", "sys/insight/owners/secret/"+p.name, object{"owner": p.owner}, nil)
	}
	l.check("adding an environment", projects.AddEnvironment(l.as(""), "shop", "shared"))
}

func (l *loader) people() {
	for _, team := range teams {
		in := users.Invitation{Origin: l.url, Groups: []string{team.group}}
		for _, login := range team.members {
			in.Invitees = append(in.Invitees, users.Invitee{Login: login, Name: strings.ToUpper(login[:1]) + login[1:], Email: login + "@example.com"})
		}
		_, err := users.Invite(l.as(""), in)
		l.check("inviting "+team.group, err)
		for _, login := range team.members {
			if login != stillInvited {
				l.write("", "auth/userpass/users/"+login+"/password", object{"password": l.password}, nil)
			}
		}
		for _, role := range team.roles {
			l.assign(role, projects.Member{Kind: projects.Group, Name: team.group})
		}
	}
}

func (l *loader) controls() {
	l.guide("rules", "folder", "secret/", "preset", "baseline")
	for _, p := range organisation[:2] {
		l.guide("rules", "folder", "secret/"+p.name+"/production/", "preset", "production", "name", p.name+"-production")
		l.guide("approvals", "role", p.name+"/production/viewer", "approvers", "leads", "approvers", "platform")
	}
	l.guide("honeytoken", "secret", honeytoken, "like", "aws")
}

func (l *loader) certificates() {
	l.guide("pki", "domains", "corp.example.com", "issuers", "platform")
	for name, ttl := range map[string]string{"api": "120h", "shop": "480h", "grafana": "700h", "vpn": "36h"} {
		l.write("ann", "pki/issue/web", object{"common_name": name + ".corp.example.com", "ttl": ttl}, nil)
	}
	l.guide("partner", "name", "parcel-service", "secret", "secret/shop/production/shipping", "purpose", "Label printing", "sponsor", "bob")
}
