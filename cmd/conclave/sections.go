package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// sections group the top-level commands in the help by task. A command that is not named here is listed last, under "Additional Commands".
var sections = []struct{ title, commands string }{
	{"Common commands:", "dev login logout whoami init run env kv ui status"},
	{"Secret commands:", "secrets database pki pki-external-ca ssh transit totp rotation sync connection lease import export inject agent share unwrap"},
	{"Access control commands:", "project role team policy token user group identity invite accept password mfa approval partner access quota"},
	{"Auth method commands:", "auth userpass oidc jwt approle ldap github cert kubernetes aws gcp azure"},
	{"Security and compliance commands:", "dashboard audit insight expiry rule review report scan findings alert honeytoken incident"},
	{"Cluster commands:", "server setup operator backup migrate ca"},
	{"API path commands:", "read write patch list delete path-help"},
}

func addSections(root *cobra.Command) {
	for _, s := range sections {
		root.AddGroup(&cobra.Group{ID: s.title, Title: s.title})
		for _, cmd := range root.Commands() {
			if slices.Contains(strings.Fields(s.commands), cmd.Name()) {
				cmd.GroupID = s.title
			}
		}
	}
}
