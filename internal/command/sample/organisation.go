package sample

import (
	"crypto/rand"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
)

// organisation has the projects, and the fields of their secrets. In a value, {env} is the environment and {random} a password.
var organisation = []struct {
	name, owner, author string
	secrets             map[string]string
}{
	{"shop", "web team", "bob", map[string]string{
		"app":      "SESSION_SECRET={random} LOG_LEVEL=info PUBLIC_URL=https://{env}.shop.example.com",
		"database": "DB_PASSWORD={random}",
		"redis":    "REDIS_PASSWORD=shop2024",
		"shipping": "SHIPPING_API_KEY={random}",
		"mail":     "SMTP_PASSWORD={shared}",
	}},
	{"payments", "payments team", "cat", map[string]string{
		"gateway":  "API_KEY={random} WEBHOOK_SECRET={random}",
		"database": "host=ledger.{env}.example.com username=ledger password={random}",
		"bank":     "sftp_user=acme sftp_password=Winter2025!",
	}},
	{"analytics", "data team", "ann", map[string]string{
		"warehouse": "account=acme username=loader password={random}",
		"dashboard": "admin_password=admin123 secret_key={random}",
	}},
}

var teams = []struct {
	group          string
	members, roles []string
}{
	{"platform", []string{"ann", "pat"}, []string{"admin"}},
	{"leads", []string{"bob", "cat"}, []string{"shop/maintainer", "payments/maintainer"}},
	{"web", []string{"dan", "fay", "gus", stillInvited}, []string{"shop/development/developer", "shop/staging/developer", "shop/shared/viewer"}},
	{"payments", []string{"ivy", "jon"}, []string{"payments/development/developer", "payments/staging/developer", "shop/staging/viewer", "shop/shared/viewer"}},
	{"data", []string{"kim", "lee"}, []string{"analytics/developer"}},
	{"security", []string{"sam"}, []string{"auditor"}},
}

const (
	stillInvited = "hal"
	honeytoken   = "secret/analytics/production/aws-admin"
)

func dataPath(secret string) string { return "secret/data/" + secret }

func (l *loader) secrets() {
	shared := rand.Text()
	for _, p := range organisation {
		for _, environment := range projects.DefaultEnvironments() {
			for name, fields := range p.secrets {
				data := object{}
				for field := range strings.FieldsSeq(fields) {
					name, value, _ := strings.Cut(field, "=")
					data[name] = strings.NewReplacer("{env}", environment, "{random}", rand.Text(), "{shared}", shared).Replace(value)
				}
				l.write(p.author, dataPath(p.name+"/"+environment+"/"+name), object{"data": data}, nil)
			}
		}
	}
	// A change that has not reached production yet.
	l.write("dan", dataPath("shop/staging/app"), object{"data": object{"SESSION_SECRET": rand.Text(), "LOG_LEVEL": "debug",
		"PUBLIC_URL": "https://staging.shop.example.com", "SEARCH_API_KEY": rand.Text()}}, nil)
}

// variables gives the shop a shared environment, references, a protected production, and a change request for it.
func (l *loader) variables() {
	set := func(environment, name, value, comment string) environments.Edit {
		edit := environments.Edit{Environment: environment, Name: name, Value: &environments.Value{Text: value}}
		if comment != "" {
			edit.Comment = &comment
		}
		return edit
	}
	const shop = environments.Path + "shop"
	edits, parents := []environments.Edit{set("shared", "SMTP_HOST", "mail.example.com", "The company's relay")}, map[string]string{}
	for _, e := range projects.DefaultEnvironments() {
		url := "postgres://shop:{{conclave:DB_PASSWORD}}@db." + e + ".example.com/shop"
		edits, parents[e] = append(edits, set(e, "DATABASE_URL", url, "Primary database")), "shop/shared"
	}
	edits[0].Public = new(true)
	for _, e := range projects.DefaultEnvironments() {
		edits = append(edits, environments.Edit{Environment: e, Name: "LOG_LEVEL", Public: new(true)})
	}
	l.write("bob", shop, object{"edits": edits, "inherit": parents}, nil)
	l.write("dan", shop, object{"edits": []environments.Edit{
		{Environment: "development", Name: "LOG_LEVEL", Value: &environments.Value{Text: "trace"}, Personal: true}}}, nil)
	for _, e := range []string{"shared", "production"} {
		l.write("ann", environments.Name{Project: "shop", Environment: e}.ProtectionPath(), object{"approvers": []string{"leads"}, "approvals": 1}, nil)
	}
	l.write("cat", shop, object{"edits": []environments.Edit{set("production", "SEARCH_API_KEY", rand.Text(), "")}, "reason": "The new search goes live"}, nil)
}

// machines gives each project an AppRole that reads production, as its deployment would.
func (l *loader) machines() {
	l.write("ann", "sys/auth/approle", object{"type": "approle"}, nil)
	for _, p := range organisation {
		role := "auth/approle/role/" + p.name + "-deploy"
		l.write("ann", role, object{"token_ttl": "8h"}, nil)
		l.assign(p.name+"/production/viewer", projects.Member{Kind: projects.Machine, Name: role})
		if p.name == "shop" {
			l.assign("shop/shared/viewer", projects.Member{Kind: projects.Machine, Name: role})
		}
		var ids struct {
			Role   string `json:"role_id"`
			Secret string `json:"secret_id"`
		}
		l.write("ann", role+"/secret-id", nil, &ids)
		l.check("reading a role ID", l.as("ann").Read(role+"/role-id", &ids))
		l.logIn(p.name, "auth/approle/login", object{"role_id": ids.Role, "secret_id": ids.Secret})
		for name := range p.secrets {
			l.read(p.name, p.name+"/production/"+name, 8)
		}
	}
}
