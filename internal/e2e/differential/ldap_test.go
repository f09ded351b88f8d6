package differential

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testsamba"
)

// Entries of the domain.
const (
	annDN  = "CN=Ann Lee," + testsamba.Staff     // ALee; in Devs and CI/CD, and through Devs in Engineering
	bobDN  = `CN=Meier\, Bob,` + testsamba.Staff // bmeier, whose userPrincipalName is bob.meier; in Ops
	soloDN = "CN=solo," + testsamba.Staff        // in no group
	devsDN = "CN=Devs," + testsamba.Groups
)

func staffMember(name string, lines ...string) string {
	return testsamba.User("CN="+name+","+testsamba.Staff, name, append(lines, "userPrincipalName: "+name+"@"+testsamba.Domain)...)
}

// expiredIn2020 is the line of LDIF that makes an account expire.
const expiredIn2020 = "accountExpires: 132223104000000000"

// A domain is a pair of servers with a domain controller.
type domain struct {
	*pair
	dc *testsamba.Server
}

// mount enables LDAP on both servers, with a service account and the changes. A nil value removes a setting. Each group has a
// policy of its name.
func (d domain) mount(t *testing.T, changes ...object) (p *pair, name string) {
	t.Helper()
	p, name = d.in(t), strings.ToLower(strings.NewReplacer("/", "-", "=", "-", ",", "").Replace(t.Name()))
	config := object{"url": d.dc.URL, "starttls": true, "certificate": d.dc.Authority, "binddn": testsamba.Admin, "bindpass": testsamba.Password,
		"userdn": testsamba.Staff, "userattr": "sAMAccountName", "groupdn": testsamba.Groups, "token_ttl": "20m", "token_policies": "everybody"}
	for _, change := range changes {
		maps.Copy(config, change)
	}
	maps.DeleteFunc(config, func(_ string, value any) bool { return value == nil })
	p.write("sys/auth/"+name, object{"type": "ldap"})
	p.vault.write("auth/"+name+"/config", config)
	config["vault_names"] = true
	p.conclave.write("auth/"+name+"/config", config)
	for _, group := range []string{"Devs", "CI/CD", "Engineering", "ops", "Domain Users", "by-name", "Local", "solo"} {
		p.write("auth/"+name+"/groups/"+group, object{"policies": strings.ToLower(strings.NewReplacer("/", "-", " ", "-").Replace(group))})
	}
	p.write("auth/"+name+"/users/alee", object{"policies": "own", "groups": "Local"})
	p.write("auth/"+name+"/users/bob.meier", object{"policies": "own"})
	return p, name
}

var password = object{"password": testsamba.Password}

// Settings that several cases share.
var (
	withUPN       = object{"upndomain": testsamba.Domain}
	withoutSearch = object{"binddn": nil, "bindpass": nil}
	withSAM       = object{"upndomain": testsamba.Domain, "enable_samaccountname_login": true}
	byMemberOf    = object{"groupdn": testsamba.Staff, "groupattr": "memberOf", "groupfilter": "(&(objectClass=user)(sAMAccountName={{.Username}}))"}
)

func TestActiveDirectory(t *testing.T) {
	t.Parallel()
	d := domain{newPair(t), testsamba.Start(t)}
	d.dc.Change(t, testsamba.User(annDN, "ALee", "userPrincipalName: ALee@corp.test", "mail: Ann.Lee@example.org", "otherMailbox: ann", "otherMailbox: lee")+
		testsamba.User(bobDN, "bmeier", "userPrincipalName: bob.meier@corp.test")+testsamba.User("CN=No UPN,"+testsamba.Staff, "noupn")+
		testsamba.User("CN=Jörg Groß,"+testsamba.Staff, "Jörg", "userPrincipalName: joerg@corp.test")+
		testsamba.User("CN=outsider,CN=Users,"+testsamba.Base, "outsider", "userPrincipalName: outsider@corp.test")+
		staffMember("solo")+staffMember("expired", expiredIn2020)+strings.Replace(staffMember("disabled"), ": 512", ": 514", 1)+
		testsamba.Group("Devs", annDN)+testsamba.Group("Engineering", devsDN)+testsamba.Group("Ops", bobDN)+
		strings.Replace(testsamba.Group("CI/CD", annDN), "\n", "\nsAMAccountName: cicd\n", 1)+
		"dn: CN=by-name,"+testsamba.Groups+"\nobjectClass: group\nmemberUid: alee\nmemberUid: bob.meier\n")
	t.Run("migration", d.migration) // first, while Vault has no other mounts
	t.Run("logins", d.logins)
	t.Run("stricter", d.stricter)
	t.Run("settings", d.settings)
	t.Run("aliases", d.aliases)
	t.Run("metadata", d.metadata)
	t.Run("renewals", d.renewals)
	t.Run("secrets engine", d.secretsEngine)
}

// After a migration, a disabled entity stays disabled and a templated policy grants the same path.
func (d domain) migration(t *testing.T) {
	p := d.in(t)
	p.vault.write("sys/auth/corp", object{"type": "ldap"})
	p.vault.write("auth/corp/config", object{"url": d.dc.URL, "starttls": true, "certificate": d.dc.Authority, "binddn": testsamba.Admin,
		"bindpass": testsamba.Password, "upndomain": testsamba.Domain, "userdn": testsamba.Staff, "groupdn": testsamba.Groups, "token_ttl": "20m",
		"case_sensitive_names": true})
	p.vault.write("auth/corp/groups/CI/CD", object{"policies": "home"})
	p.vault.write("sys/policies/acl/home",
		object{"policy": `path "home/{{identity.entity.aliases.` + p.vault.accessor("corp") + `.name}}" { capabilities = ["read"] }`})
	p.vault.write("auth/corp/login/alee", password)
	p.vault.write("identity/entity/id/"+p.vault.write("auth/corp/login/bob.meier", password).Auth.EntityID, object{"disabled": true})
	if r := p.run("migrate", "--from", "vault"); !strings.Contains(r.stdout, "bindpass") || strings.Contains(r.stdout, "wider") {
		t.Errorf("want a report only of the missing bindpass, got %+v", r)
	}
	p.conclave.write("auth/corp/config", object{"bindpass": testsamba.Password})
	if p.sameLogin("auth/corp/login/bob.meier", password).Accepted || !p.sameLogin("auth/corp/login/alee", password).Accepted {
		t.Fatal("the disabled entity logs in, or the other does not")
	}
	for _, s := range p.both() {
		_, token := s.login("auth/corp/login/alee", password)
		if !s.mayRead(token, "home/Ann Lee") || s.mayRead(token, "home/ann lee") {
			t.Errorf("%s: the template does not have the alias's capitals", s.name)
		}
	}
}

func (s server) mayRead(token, path string) bool {
	s.t.Helper()
	return reflect.DeepEqual(s.write("sys/capabilities", object{"token": token, "path": path}).Data["capabilities"], []any{"read"})
}

// In each list of names, "!" marks those that both servers must reject.
func (d domain) logins(t *testing.T) {
	count := 0
	for name, c := range map[string]struct {
		config []object
		typed  string
		ann    string // a policy that the first name must get
	}{
		"search": {nil,
			"alee|ALEE|bmeier|Jörg|solo|noupn|!bob.meier|!disabled|!expired|!outsider|!nobody|!a*|!alee@corp.test", "ci-cd"},
		"by cn":            {[]object{{"userattr": nil}}, "Ann Lee|ann lee|Meier, Bob|!alee", "devs"},
		"direct by cn":     {[]object{withoutSearch, {"userattr": "cn"}}, "Ann Lee|ann lee|Meier, Bob|!disabled", "devs"},
		"by mail":          {[]object{{"userfilter": "(|({{.UserAttr}}={{.Username}})(mail={{.Username}}))"}}, "ann.lee@example.org|alee", "devs"},
		"by UPN":           {[]object{{"userattr": "userPrincipalName"}}, "alee@corp.test|bob.meier@corp.test|!alee", "devs"},
		"multi-valued":     {[]object{{"userattr": "otherMailbox"}}, "ann|lee", "devs"},
		"restricted":       {[]object{{"userfilter": "(&({{.UserAttr}}={{.Username}})(memberOf=" + devsDN + "))"}}, "alee|!bmeier", "devs"},
		"upndomain":        {[]object{withUPN}, "alee|ALee|bob.meier|joerg|!bmeier|!noupn|!disabled|!expired|!alee@corp.test", "devs"},
		"upndomain direct": {[]object{withUPN, withoutSearch}, "alee|bob.meier|!bmeier|!noupn|!disabled|!expired|!outsider", "devs"},
		"upndomain cn":     {[]object{withUPN, withoutSearch, {"userattr": nil}}, "alee|bob.meier", "devs"},
		"upndomain filter": {[]object{withUPN, {"userfilter": "(&(objectClass=user)({{.UserAttr}}={{.Username}}))"}},
			"alee|bob.meier|!bmeier", "devs"},
		"upndomain own filter":  {[]object{withUPN, {"userfilter": "(userPrincipalName={{.Username}})"}}, "alee|bob.meier", "devs"},
		"sAMAccountName":        {[]object{withSAM}, "alee|bob.meier|!bmeier|!noupn", "devs"},
		"sAMAccountName direct": {[]object{withSAM, withoutSearch}, "alee|bob.meier|bmeier|noupn|!disabled", "devs"},
		"typed alias":           {[]object{{"username_as_alias": true}}, "ALEE|alee|bmeier", "devs"},
		"typed alias cn":        {[]object{{"username_as_alias": true, "userattr": "cn"}}, "ANN LEE|ann lee", "devs"},
		"typed alias UPN":       {[]object{withUPN, withoutSearch, {"username_as_alias": true}}, "ALee|bob.meier", "devs"},
		"typed alias UPN cn":    {[]object{withUPN, {"username_as_alias": true, "userattr": nil}}, "ALee|bob.meier", "devs"},
		"case-sensitive":        {[]object{{"case_sensitive_names": true}}, "alee|ALee|bmeier", "local"},
		"case-sensitive typed":  {[]object{{"case_sensitive_names": true, "username_as_alias": true}}, "ALee|alee", "devs"},
		"token groups":          {[]object{{"use_token_groups": true}}, "alee|bmeier|solo", "engineering"},
		"token groups direct":   {[]object{withUPN, withoutSearch, {"use_token_groups": true, "groupdn": nil}}, "alee", "domain-users"},
		"in chain": {[]object{{"groupfilter": "(&(objectClass=group)(member:1.2.840.113556.1.4.1941:={{.UserDN}}))"}},
			"alee|bmeier", "engineering"},
		"memberOf of users":           {[]object{byMemberOf}, "alee|bmeier", "ci-cd"},
		"memberOf of groups":          {[]object{{"groupattr": "memberOf"}}, "alee|bmeier", "engineering"},
		"memberOf upndomain":          {[]object{byMemberOf, withUPN}, "alee|bob.meier", "devs"},
		"groupattr dn":                {[]object{{"groupattr": "dn"}}, "alee|bmeier", "devs"},
		"groupattr distinguishedName": {[]object{{"groupattr": "distinguishedName"}}, "alee", "devs"},
		"groupattr in lower case":     {[]object{{"groupattr": "samaccountname"}}, "alee", "ci-cd"},
		"groups by name":              {[]object{withUPN, {"groupfilter": "(memberUid={{.Username}})"}}, "alee|bob.meier", "by-name"},
		"no groupdn":                  {[]object{{"groupdn": nil}}, "alee", "own"},
		"missing groupdn":             {[]object{{"groupdn": "OU=Gone," + testsamba.Base}}, "alee", "own"},
		"empty filters":               {[]object{{"groupfilter": "", "userfilter": ""}}, "alee", "own"},
		"pages":                       {[]object{{"max_page_size": 1}}, "alee", "ci-cd"},
		"token settings":              {[]object{{"token_no_default_policy": true, "token_max_ttl": "30m"}}, "alee", "devs"},
	} {
		t.Run(name, func(t *testing.T) {
			p, mount := d.mount(t, c.config...)
			for i, typed := range strings.Split(c.typed, "|") {
				typed, rejected := strings.CutPrefix(typed, "!")
				count++
				if got := p.sameLogin("auth/"+mount+"/login/"+typed, password); got.Accepted == rejected || i == 0 && !slices.Contains(got.Policies, c.ann) {
					t.Errorf("%s at Vault: %+v", typed, got)
				}
			}
			first, _, _ := strings.Cut(c.typed, "|")
			if p.sameLogin("auth/"+mount+"/login/"+first, object{"password": "wrong"}).Accepted {
				t.Error("a wrong password logs in")
			}
		})
	}
	t.Logf("%d paired logins with the right password", count)
}

// The differences that remain on purpose.
func (d domain) stricter(t *testing.T) {
	t.Run("a user is no group", func(t *testing.T) {
		p, mount := d.mount(t, byMemberOf)
		for _, s := range p.both() {
			if l, _ := s.login("auth/"+mount+"/login/solo", password); !l.Accepted || slices.Contains(l.Policies, "solo") != (s.name == "Vault") {
				t.Errorf("%s: %+v", s.name, l)
			}
		}
	})
	t.Run("typed capitals", func(t *testing.T) {
		p, mount := d.mount(t, object{"case_sensitive_names": true, "username_as_alias": true})
		for s, want := range map[server]string{p.vault: "aLEE", p.conclave: "ALee"} {
			if l, _ := s.login("auth/"+mount+"/login/aLEE", password); !slices.Equal(l.Aliases, []string{want}) {
				t.Errorf("%s: %+v", s.name, l)
			}
		}
	})
	t.Run("userfilter applies to direct binds", func(t *testing.T) {
		p, mount := d.mount(t, withUPN, withoutSearch, object{"userfilter": "(&({{.UserAttr}}={{.Username}})(memberOf=" + devsDN + "))"})
		for _, s := range p.both() {
			if l, _ := s.login("auth/"+mount+"/login/solo", password); l.Accepted != (s.name == "Vault") {
				t.Errorf("%s: %+v", s.name, l)
			}
		}
	})
}

// Terraform compares what it reads with what it wrote.
func (d domain) settings(t *testing.T) {
	for name, config := range map[string]object{"defaults": nil, "all": {"userattr": "userPrincipalName", "upndomain": "Corp.Test", "groupattr": "memberOf",
		"case_sensitive_names": true, "use_token_groups": true, "enable_samaccountname_login": true, "userfilter": "",
		"groupfilter": "", "tls_max_version": "tls12", "request_timeout": 5, "max_page_size": -1, "dereference_aliases": "always"}} {
		t.Run(name, func(t *testing.T) {
			p, mount := d.mount(t, config)
			// Conclave does not rotate bindpass, omits empty alias_metadata, and allows TLS 1.3 by default.
			fields := slices.DeleteFunc(slices.Collect(maps.Keys(p.vault.read("auth/"+mount+"/config").Data)), func(field string) bool {
				return strings.Contains(field, "rotation") || slices.Contains([]string{"password_policy", "schema", "alias_metadata"}, field) ||
					field == "tls_max_version" && config[field] == nil
			})
			p.same("GET", "auth/"+mount+"/config", nil, fields...)
			vault, conclave := p.same("LIST", "auth/"+mount+"/groups", nil)
			sorted := vault.Data["keys"].([]any) // Vault lists names with a slash last
			slices.SortFunc(sorted, func(a, b any) int { return strings.Compare(a.(string), b.(string)) })
			if !reflect.DeepEqual(sorted, conclave.Data["keys"]) {
				t.Errorf("the groups are %v at Vault, %v at Conclave", sorted, conclave.Data["keys"])
			}
			p.same("GET", "auth/"+mount+"/users/alee", nil, "groups", "policies")
			p.same("GET", "auth/"+mount+"/groups/CI/CD", nil, "policies")
			if r := p.run("ldap", "group", "read", "CI/CD", "--mount", mount); !strings.Contains(r.stdout, "ci-cd") {
				t.Errorf("conclave auth ldap group read: %+v", r)
			}
			p.same("DELETE", "auth/"+mount+"/groups/CI/CD", nil)
			p.same("GET", "auth/"+mount+"/groups/CI/CD", nil)
		})
	}
}

func (d domain) aliases(t *testing.T) {
	// The directory's spelling is ALee.
	for name, written := range map[string]string{"from the login": "", "as Vault exports it": "ALee", "in other capitals": "aLEE"} {
		t.Run(name, func(t *testing.T) {
			p, mount := d.mount(t, withUPN)
			path, seen := "auth/"+mount+"/login/alee", map[string][]string{}
			for _, s := range p.both() {
				accessor := s.accessor(mount)
				s.write("sys/policies/acl/own", object{"policy": `path "auth/token/create" { capabilities = ["update"] }
					path "name/{{identity.entity.aliases.` + accessor + `.name}}" { capabilities = ["read"] }`})
				group := s.write("identity/group", object{"type": "external", "policies": "by-alias"}).text("id")
				id := s.write("identity/group-alias", object{"name": "CI/CD", "mount_accessor": accessor, "canonical_id": group}).text("id")
				seen[s.name] = append(seen[s.name], s.read("identity/group-alias/id/"+id).text("name"))
				if written != "" {
					entity := s.write("identity/entity", object{"policies": "by-entity"}).text("id")
					s.write("identity/entity-alias", object{"name": written, "mount_accessor": accessor, "canonical_id": entity})
				}
				_, token := s.login(path, password)
				s.as(token).write("auth/token/renew-self", nil)
				child := func(kind string) string {
					return s.as(token).write("auth/token/create", object{"type": kind}).Auth.Token
				}
				for _, token := range []string{token, child("service"), child("batch")} {
					for _, path := range []string{"name/ALee", "name/alee", "name/aLEE"} {
						if s.mayRead(token, path) {
							seen[s.name] = append(seen[s.name], path)
						}
					}
				}
			}
			if !slices.Equal(seen["Vault"], seen["Conclave"]) || len(seen["Vault"]) < 3 {
				t.Errorf("the group alias and the readable paths: %q", seen)
			}
			if got := p.sameLogin(path, password); !slices.Contains(got.Policies, "by-alias") {
				t.Errorf("got %+v", got)
			}
			for _, s := range p.both() {
				s.write("identity/entity/id/"+s.write(path, password).Auth.EntityID, object{"disabled": true})
			}
			if p.sameLogin(path, password).Accepted {
				t.Error("a disabled entity logs in")
			}
		})
	}
}

// The metadata of the token and of the alias have the typed name.
func (d domain) metadata(t *testing.T) {
	for name, config := range map[string]object{"default": nil, "case-sensitive": {"case_sensitive_names": true}} {
		t.Run(name, func(t *testing.T) {
			p, mount := d.mount(t, withUPN, config)
			seen := map[string][]string{}
			for _, s := range p.both() {
				s.write("sys/policies/acl/everybody",
					object{"policy": `path "{{identity.entity.aliases.` + s.accessor(mount) + `.metadata.name}}" { capabilities = ["read"] }`})
				auth := s.write("auth/"+mount+"/login/Bob.MEIER", password).Auth
				seen[s.name] = []string{auth.Metadata["username"], s.as(auth.Token).read("auth/token/lookup-self").text("display_name")}
				for _, path := range []string{"Bob.MEIER", "bob.meier", "bmeier"} {
					if s.mayRead(auth.Token, path) {
						seen[s.name] = append(seen[s.name], path)
					}
				}
			}
			if !slices.Equal(seen["Vault"], seen["Conclave"]) || len(seen["Vault"]) != 3 {
				t.Errorf("the user name, the display name and the readable path: %q", seen)
			}
		})
	}
}

func (d domain) renewals(t *testing.T) {
	for mode, config := range map[string][]object{"search": nil, "upndomain": {withUPN}, "direct": {withUPN, withoutSearch}} {
		t.Run(mode, func(t *testing.T) {
			p, mount := d.mount(t, config...)
			dn := func(name string) string { return "CN=" + mode + "-" + name + "," + testsamba.Staff }
			changes := map[string]string{
				"same":     "",
				"expired":  testsamba.Replace(dn("expired"), expiredIn2020),
				"reset":    testsamba.Replace(dn("reset"), testsamba.PasswordLine("Another-password-2")),
				"must-set": testsamba.Replace(dn("must-set"), "pwdLastSet: 0"),
				"disabled": testsamba.Replace(dn("disabled"), "userAccountControl: 514"),
				"deleted":  "dn: " + dn("deleted") + "\nchangetype: delete\n\n",
				"left":     "dn: CN=" + mode + "," + testsamba.Groups + "\nchangetype: delete\n\n",
			}
			var users, all strings.Builder
			for name, change := range changes {
				users.WriteString(staffMember(mode + "-" + name))
				all.WriteString(change)
			}
			d.dc.Change(t, users.String()+testsamba.Group(mode, dn("left")))
			p.write("auth/"+mount+"/groups/"+mode, object{"policies": "member"})
			sessions := map[string][]server{}
			for name := range changes {
				for _, s := range p.both() {
					sessions[name] = append(sessions[name], s.as(s.write("auth/"+mount+"/login/"+mode+"-"+name, password).Auth.Token))
				}
			}
			d.dc.Change(t, all.String())
			for name, both := range sessions {
				for _, s := range both {
					// Vault binds with the stored password. Conclave stores none, and the domain allows no anonymous search.
					want := name == "same" && (mode != "direct" || s.name == "Vault")
					if r := s.try("POST", "auth/token/renew-self", nil); r.ok() != want {
						t.Errorf("%s: %s renews with status %d %v", name, s.name, r.Status, r.Errors)
					}
				}
			}
		})
	}
}
