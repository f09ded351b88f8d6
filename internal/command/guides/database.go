package guides

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// The SQL templates, by plug-in and role. DATABASE and SCHEMA stand for identifiers.
var sqlTemplates = map[string]map[string]string{
	"postgresql": {
		"readonly": postgresUser + `GRANT SELECT ON ALL TABLES IN SCHEMA "SCHEMA" TO "{{name}}";`,
		"readwrite": postgresUser + `GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA "SCHEMA" TO "{{name}}";
GRANT USAGE, SELECT ON ALL SEQUENCES IN SCHEMA "SCHEMA" TO "{{name}}";`,
	},
	"mysql": {
		"readonly":  mysqlUser + "GRANT SELECT ON `DATABASE`.* TO '{{name}}'@'%';",
		"readwrite": mysqlUser + "GRANT SELECT, INSERT, UPDATE, DELETE ON `DATABASE`.* TO '{{name}}'@'%';",
	},
}

const (
	postgresUser = `CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';
GRANT CONNECT ON DATABASE "DATABASE" TO "{{name}}";
GRANT USAGE ON SCHEMA "SCHEMA" TO "{{name}}";
`
	mysqlUser = "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}';\n"
)

// tlsParameters are the queries of connection URLs, by plug-in and the field "tls".
var tlsParameters = map[string]map[string]string{
	"postgresql": {"verify": "sslmode=verify-full", "encrypt": "sslmode=require", "none": "sslmode=disable"},
	"mysql":      {"verify": "tls=true", "encrypt": "tls=skip-verify", "none": "tls=false"},
}

var anIdentifier = matching(regexp.MustCompile(`^\w[\w-]{0,62}$`), "a name of letters, digits, underscores and hyphens")

var database = &Guide{Name: "database", Title: "Database", Task: taskIssue, Page: "/ui/databases/", PageLabel: "Get a database user",
	Summary: "Create short-lived users on demand in PostgreSQL, MySQL or MariaDB, or rotate a password",
	Example: "--host db.example.com --database shop --username conclave --password @password.txt --readers developers",
	Fields: slices.Concat([]Field{
		{Name: "type", Label: "Type", Kind: Choice, Default: "postgresql", options: options("postgresql", "PostgreSQL", "mysql", "MySQL or MariaDB")},
		{Name: "host", Label: "Host", Example: "db.example.com:5432", format: aHost},
		{Name: "database", Label: "Database", format: anIdentifier},
		{Name: "username", Label: "User", Help: "It must be able to create users, and to grant access to the tables. " +
			"For a static role, it must be able to change the passwords of that role's users."},
		{Name: "password", Label: "Password", Kind: Secret},
		{Name: "tls", Label: "TLS", Kind: Choice, Default: "verify",
			options: options("verify", "Verify the server's certificate", "encrypt", "Encrypt, but accept any certificate", "none", "No TLS")},
		{Name: "ca", Label: "CA certificate", Help: "In PEM. By default, the nodes' system CAs.", Kind: Lines, Optional: true, When: when("tls", "verify")},
		{Name: "roles", Label: "Roles to create", Kind: Choice, Default: "both",
			options: options("readonly", "Read-only", "readwrite", "Read-write", "both", "Read-only and read-write", "custom", "One with your own SQL",
				"static", "A static role, which rotates the password of an existing user")},
		{Name: "sql", Label: "SQL", Help: "It creates a user with {{name}} and {{password}}.", Kind: Lines, When: when("roles", "custom")},
		{Name: "readers", Label: "Groups that get read-only users", Kind: Choices, Optional: true, from: groupOptions, When: when("roles", "both", "readonly")},
		{Name: "writers", Label: "Groups that get read-write users", Kind: Choices, Optional: true, from: groupOptions,
			When: when("roles", "both", "readwrite")},
		{Name: "users", Label: "Groups that get users", Kind: Choices, Optional: true, from: groupOptions, When: when("roles", "custom")},
	}, staticRoleFields, []Field{
		{Name: "ttl", Label: "Users expire after", Kind: Choice, Default: "1h", When: when("roles", "readonly", "readwrite", "both", "custom"),
			options: options("15m", "15 minutes", "1h", "1 hour", "8h", "8 hours", "24h", "1 day")},
		{Name: "schema", Label: "Schema", Default: "public", Advanced: true, When: when("type", "postgresql"), format: anIdentifier},
		{Name: "name", Label: "Name of the connection", Help: "By default, that of the database.", Optional: true, Advanced: true, format: aName},
		mountField("database"),
	}),
	Configured: recordsOf("", "database", "roles"), open: openDatabase,
	check: func(r *run) error {
		name, roles := databaseRoles(r)
		exists, err := r.mounted(r.get("path"), "database")
		if err == nil && exists {
			err = r.unused(r.get("path") + "/config/" + name)
		}
		if err != nil {
			return err
		}
		for _, role := range roles {
			if err := r.unused(policyPath + role.policy); err != nil {
				return err
			}
			if !exists {
				continue
			}
			if err := r.unused(r.get("path") + "/roles/" + role.name); err != nil {
				return err
			}
		}
		mount, err := r.scratch("", "database")
		if err != nil {
			return err
		}
		if err := writeDatabase(r, mount, r.Write); err != nil {
			return err
		}
		r.passed("Logged in to %s as %s.", r.get("host"), r.get("username"))
		if r.get("roles") == "static" {
			return checkStaticRole(r, mount, exists)
		}
		for _, role := range roles {
			if err := testDatabaseRole(r, mount, role.name); err != nil {
				return err
			}
		}
		return nil
	},
	apply: func(r *run) error {
		mount := r.get("path")
		if _, err := r.Mount(mount, object{"type": "database"}); err != nil {
			return err
		}
		if err := writeDatabase(r, mount, r.Create); err != nil {
			return err
		}
		name, roles := databaseRoles(r)
		r.changed("Created the connection %s in the mount %s.", name, mount)
		if r.get("roles") == "static" {
			return createStaticRole(r)
		}
		for _, role := range roles {
			if err := r.grant(role.policy, "read", role.groups, mount+"/creds/"+role.name); err != nil {
				return err
			}
			r.snippet("SQL of the role "+role.name, role.sql)
		}
		r.next("To give applications a user, choose one of these policies when you set up Kubernetes or CI/CD.")
		return nil
	},
}

func whileConnecting(err error) error {
	return during("connecting to the database", err, "Check the host, the TLS settings, the user and the password, and that the nodes can reach the server.")
}

func testDatabaseRole(r *run, mount, role string) error {
	r.passed("Created a user of the role %s, logged in with it, and dropped it.", role)
	return during("testing the role "+role, r.Write(mount+"/roles/"+role+"/test", nil, nil),
		"Check that the schema exists, and that "+r.get("username")+" may create users and grant access.")
}

// hostInURL matches the connection URLs that have no password of their own.
var hostInURL = regexp.MustCompile(`^(.*\{\{password\}\}@(?:tcp\()?)([^/()?]+)(.*)$`)

// openDatabase opens a role with its connection, which other roles may share.
func openDatabase(e *edit) {
	mount, name := e.locate("", "database", "roles")
	role := e.record(mount+"/roles/"+name, partial)
	role.duration("ttl", "default_ttl")
	role.custom("sql", []string{strings.Join(texts(role.stored["creation_statements"]), "\n")}, func(r *run, body object) error {
		body["creation_statements"], role.tested = r.get("sql"), true
		return nil
	})
	e.grants(cmp.Or(map[string]string{"readonly": "readers", "readwrite": "writers"}[name[strings.LastIndex(name, "-")+1:]], "users"), mount+"-"+name)
	config := e.record(mount+"/config/"+role.text("db_name"), partial)
	maps.Copy(config.stored, config.inner("connection_details"))
	config.bind("username", "username", "password", "password", "ca", "tls_ca").tested = true
	if parts := hostInURL.FindStringSubmatch(config.text("connection_url")); parts != nil {
		config.custom("host", parts[2:3], func(r *run, body object) error {
			body["connection_url"] = parts[1] + r.get("host") + parts[3]
			return nil
		})
	}
	e.verify = func(r *run) error { return testDatabaseRole(r, mount, name) }
	e.try = func(r *run) error {
		scratch, err := r.scratch("", "database")
		if err != nil {
			return err
		}
		trial := config.next("connection_details", "plugin_version", "root_credentials_rotate_statements", "former_servers")
		if err := r.Write(scratch+"/config/"+role.text("db_name"), trial, nil); err != nil {
			return whileConnecting(err)
		}
		if err := r.Write(scratch+"/roles/"+name, role.next(), nil); err != nil {
			return err
		}
		return testDatabaseRole(r, scratch, name)
	}
}

type databaseRole struct {
	name, policy, sql string
	groups            []string
}

func connectionName(r *run) string { return cmp.Or(r.get("name"), strings.ToLower(r.get("database"))) }

func databaseRoles(r *run) (connection string, roles []databaseRole) {
	connection = connectionName(r)
	// MySQL takes an underscore in GRANT as a wildcard.
	name := map[string]string{"postgresql": r.get("database"), "mysql": strings.ReplaceAll(r.get("database"), "_", `\_`)}[r.get("type")]
	fill := strings.NewReplacer(`"DATABASE"`, `"`+name+`"`, "`DATABASE`", "`"+name+"`", `"SCHEMA"`, `"`+r.get("schema")+`"`)
	for _, kind := range []struct{ name, groups string }{{"readonly", "readers"}, {"readwrite", "writers"}, {"custom", "users"}} {
		if r.get("roles") == kind.name || r.get("roles") == "both" && kind.name != "custom" {
			role := connection + "-" + kind.name
			roles = append(roles, databaseRole{role, r.get("path") + "-" + role, cmp.Or(r.get("sql"), fill.Replace(sqlTemplates[r.get("type")][kind.name])),
				r.in[kind.groups]})
		}
	}
	return connection, roles
}

// connectionOf returns the configuration that connects to the database as a user.
func connectionOf(r *run, user, password string) object {
	kind := r.get("type")
	address := "postgresql://{{username}}:{{password}}@" + r.get("host") + "/" + r.get("database")
	if kind == "mysql" {
		address = "{{username}}:{{password}}@tcp(" + r.get("host") + ")/"
	}
	return object{"plugin_name": kind, "connection_url": address + "?" + tlsParameters[kind][r.get("tls")], "tls_ca": r.get("ca"),
		"username": user, "password": password, "allowed_roles": connectionName(r) + "-*"}
}

func writeDatabase(r *run, mount string, write func(string, object, any) error) error {
	name, roles := databaseRoles(r)
	if err := write(mount+"/config/"+name, connectionOf(r, r.get("username"), r.get("password")), nil); err != nil {
		return whileConnecting(err)
	}
	for _, role := range roles {
		if err := write(mount+"/roles/"+role.name, object{"db_name": name, "creation_statements": role.sql, "default_ttl": r.get("ttl"), "max_ttl": "24h"},
			nil); err != nil {
			return err
		}
	}
	return nil
}
