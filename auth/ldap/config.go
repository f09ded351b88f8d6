package ldap

import (
	"cmp"
	"crypto/tls"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/ldap/wire"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// route is the settings that determine which server receives a password.
type route struct {
	URL         engine.Text `json:"url"`
	StartTLS    engine.Bool `json:"starttls"`
	Certificate engine.Text `json:"certificate"`
	Insecure    engine.Bool `json:"insecure_tls"`
}

// settings are the readable part of the configuration. configRequest documents each field.
type settings struct {
	route
	engine.TokenSettings
	TLSMin          engine.Text     `json:"tls_min_version"`
	TLSMax          engine.Text     `json:"tls_max_version"`
	BindDN          engine.Text     `json:"binddn"`
	UserDN          engine.Text     `json:"userdn"`
	UserAttr        engine.Text     `json:"userattr"`
	UserFilter      engine.Text     `json:"userfilter"`
	UPNDomain       engine.Text     `json:"upndomain"`
	Discover        engine.Bool     `json:"discoverdn"`
	TypedAlias      engine.Bool     `json:"username_as_alias"`
	GroupDN         engine.Text     `json:"groupdn"`
	GroupFilter     engine.Text     `json:"groupfilter"`
	GroupAttr       engine.Text     `json:"groupattr"`
	Nested          engine.Int      `json:"nested_groups"`
	AnonymousGroups engine.Bool     `json:"anonymous_group_search"`
	Deref           engine.Text     `json:"dereference_aliases"`
	ConnectWithin   engine.Duration `json:"connection_timeout"`
	AnswerWithin    engine.Duration `json:"request_timeout"`
	PageSize        engine.Int      `json:"max_page_size"`
	DenyNullBind    engine.Bool     `json:"deny_null_bind"`
	CaseSensitive   engine.Bool     `json:"case_sensitive_names"`
	TokenGroups     engine.Bool     `json:"use_token_groups"`
	SAMLogin        engine.Bool     `json:"enable_samaccountname_login,omitempty"`
	UpperCN         engine.Bool     `json:"use_pre111_group_cn_behavior,omitempty"`
	VaultNames      engine.Bool     `json:"vault_names,omitempty"`
}

// config is the record.
type config struct {
	settings
	BindPass   engine.Secret `json:"bindpass"`
	ClientCert engine.Text   `json:"client_tls_cert"`
	ClientKey  engine.Secret `json:"client_tls_key"`
	// NewValues marks values that earlier releases store but would misread, so that they wait for the feature level.
	NewValues bool `json:"new_values,omitempty"`
	// LoginNames is set in mounts that were first configured at feature level 9 or later. See namesUsersByLogin.
	LoginNames bool `json:"login_names,omitempty"`
}

// configResponse also has the settings that the record omits while they are false.
type configResponse struct {
	settings
	SAMLogin   engine.Bool `json:"enable_samaccountname_login"`
	UpperCN    engine.Bool `json:"use_pre111_group_cn_behavior"`
	VaultNames engine.Bool `json:"vault_names"`
}

// configRequest has the fields that change the configuration; nil: not sent.
type configRequest struct {
	auth.TokenFields
	URL             *engine.Text     `json:"url" doc:"ldap:// or ldaps:// addresses, separated by commas; they are tried in this order"`
	StartTLS        *engine.Bool     `json:"starttls" doc:"upgrade ldap:// connections with StartTLS, or fail"`
	Certificate     *engine.Text     `json:"certificate" limit:"1MiB" doc:"CA certificates of the servers, in PEM; the default is the system roots"`
	Insecure        *engine.Bool     `json:"insecure_tls" doc:"accept any certificate of a server"`
	TLSMin          *engine.Text     `json:"tls_min_version" doc:"tls12, the default, or tls13; tls10 and tls11 count as tls12"`
	TLSMax          *engine.Text     `json:"tls_max_version" doc:"tls12, or tls13, the default"`
	ClientCert      *engine.Text     `json:"client_tls_cert" doc:"client certificate for the servers, in PEM"`
	ClientKey       *engine.Text     `json:"client_tls_key" secret:"true" doc:"its key, in PEM"`
	BindDN          *engine.Text     `json:"binddn" doc:"account that searches for users and groups"`
	BindPass        *engine.Text     `json:"bindpass" secret:"true" doc:"the password of binddn"`
	UserDN          *engine.Text     `json:"userdn" doc:"base DN of the users"`
	UserAttr        *engine.Text     `json:"userattr" doc:"attribute with the name of a user; the default is cn"`
	UserFilter      *engine.Text     `json:"userfilter" doc:"filter that finds a user; the default is ({{.UserAttr}}={{.Username}})"`
	UPNDomain       *engine.Text     `json:"upndomain" doc:"bind users as NAME@DOMAIN (userPrincipalName), as in Active Directory"`
	Discover        *engine.Bool     `json:"discoverdn" doc:"search for users anonymously, if there is no binddn"`
	TypedAlias      *engine.Bool     `json:"username_as_alias" doc:"use the typed name as the alias, instead of the name in the user's entry"`
	GroupDN         *engine.Text     `json:"groupdn" doc:"base DN of the groups; without it, groups are not searched"`
	GroupFilter     *engine.Text     `json:"groupfilter" doc:"filter that finds the groups of {{.UserDN}} or {{.Username}}; the default asks memberUid, member and uniqueMember"`
	GroupAttr       *engine.Text     `json:"groupattr" doc:"attribute that names the groups in what groupfilter finds; the default is cn"`
	Nested          *engine.Int      `json:"nested_groups" doc:"how many levels of nested groups to resolve: 0, the default, to 16"`
	AnonymousGroups *engine.Bool     `json:"anonymous_group_search" doc:"search for groups anonymously"`
	Deref           *engine.Text     `json:"dereference_aliases" doc:"never, the default, searching, finding or always"`
	ConnectWithin   *engine.Duration `json:"connection_timeout" doc:"time to connect to the last server; the default is 30s, and others get at most 2s"`
	AnswerWithin    *engine.Duration `json:"request_timeout" doc:"timeout for all responses of one server; the default is 90s"`
	PageSize        *engine.Int      `json:"max_page_size" doc:"entries in each page of a group search; with 0, the default, pages are used only if the server truncates the result"`
	DenyNullBind    *engine.Bool     `json:"deny_null_bind" doc:"stored but ignored: empty passwords are always rejected"`
	CaseSensitive   *engine.Bool     `json:"case_sensitive_names" doc:"distinguish capitals in the names of users/ and groups/"`
	TokenGroups     *engine.Bool     `json:"use_token_groups" doc:"take all security groups, including nested ones, from Active Directory's tokenGroups instead of groupfilter"`
	SAMLogin        *engine.Bool     `json:"enable_samaccountname_login" doc:"with upndomain, also accept a user's sAMAccountName"`
	UpperCN         *engine.Bool     `json:"use_pre111_group_cn_behavior" doc:"with vault_names, reduce a group's DN to its name only if it has CN in capitals"`
	VaultNames      *engine.Bool     `json:"vault_names" doc:"choose the names of users, aliases and groups as Vault does; changing it can change the users' entities"`
	_               struct{}         `accept:"disable_automated_rotation,password_policy,rotation_url,schema"`
}

var configPath = engine.Path{"config"}

// stored returns the configuration; nil: there is none.
func stored(tx engine.Tx) (*config, error) {
	f := &config{}
	if found, err := engine.GetJSON(tx, configPath, f); err != nil || !found {
		return nil, err
	}
	return f, nil
}

func readConfig(c *engine.Call, _ *struct{}) (*configResponse, error) {
	f, err := stored(c)
	if err != nil {
		return nil, err
	}
	if f == nil {
		return nil, &engine.NotFoundError{What: "configuration"}
	}
	f.TokenSettings = auth.Shown(f.TokenSettings)
	f.UserAttr = engine.Text(strings.ToLower(string(f.UserAttr))) // as in Vault, or Terraform would see a change
	return &configResponse{f.settings, f.SAMLogin, f.UpperCN, f.VaultNames}, nil
}

func writeConfig(c *engine.Call, q *configRequest) (*struct{}, error) {
	f, err := stored(c)
	if err != nil {
		return nil, err
	}
	if f == nil {
		f = &config{DenyNullBind: true, UserFilter: defaultUserFilter, GroupFilter: defaultGroupFilter}
		if q.expectsVaultNames() && checkLevel(c) == nil {
			f.VaultNames = true
			c.Warn("vault_names is on, because upndomain and userattr are both set: aliases are the values of userattr")
		}
		_, errLevel := engine.EncodeRecord(c, &config{LoginNames: true})
		f.LoginNames = errLevel == nil
	}
	before := f.route
	if err := q.apply(f); err != nil {
		return nil, err
	}
	if f.route != before && f.BindPass != "" && q.BindPass == nil {
		if err := c.KeepsSecret("bindpass"); err != nil {
			return nil, err
		}
	}
	if f.exposed() {
		c.Warn("others on the network can read the passwords: use ldaps:// or starttls=true, without insecure_tls")
	}
	if f.BindDN != "" && f.BindPass == "" {
		c.Warn("logins fail until you write bindpass, or an empty binddn")
	}
	f.warnOfUserNames(c)
	if f.oldTLS() {
		c.Warn("tls_min_version is below tls12, but connections still need TLS 1.2")
	}
	f.NewValues = bool(f.CaseSensitive || f.TokenGroups) || f.oldTLS()
	return nil, engine.PutJSON(c, configPath, f)
}

// expectsVaultNames reports whether a request was written for Vault: without vault_names, upndomain leaves userattr unused. Clients
// such as Terraform cannot send the setting, and the aliases that they write would match no login.
func (q *configRequest) expectsVaultNames() bool {
	return q.VaultNames == nil && q.UPNDomain != nil && *q.UPNDomain != "" &&
		q.UserAttr != nil && *q.UserAttr != "" && !strings.EqualFold(string(*q.UserAttr), upnAttribute)
}

// checkLevel returns an InvalidError while the cluster has nodes that predate vault_names and slashes in group names.
func checkLevel(tx engine.Tx) error {
	_, err := engine.EncodeRecord(tx, &config{NewValues: true})
	return err
}

func (q *configRequest) apply(f *config) error {
	for to, sent := range map[*engine.Text]*engine.Text{&f.URL: q.URL, &f.Certificate: q.Certificate, &f.TLSMin: q.TLSMin, &f.TLSMax: q.TLSMax,
		&f.ClientCert: q.ClientCert, (*engine.Text)(&f.ClientKey): q.ClientKey, &f.BindDN: q.BindDN, (*engine.Text)(&f.BindPass): q.BindPass,
		&f.UserDN: q.UserDN, &f.UserAttr: q.UserAttr, &f.UserFilter: q.UserFilter, &f.UPNDomain: q.UPNDomain,
		&f.GroupDN: q.GroupDN, &f.GroupFilter: q.GroupFilter, &f.GroupAttr: q.GroupAttr, &f.Deref: q.Deref} {
		engine.Set(to, sent)
		if len(*to) > 64<<10 {
			return engine.Invalid("a field has more than 64 KiB")
		}
	}
	for to, sent := range map[*engine.Bool]*engine.Bool{&f.StartTLS: q.StartTLS, &f.Insecure: q.Insecure, &f.Discover: q.Discover,
		&f.TypedAlias: q.TypedAlias, &f.AnonymousGroups: q.AnonymousGroups, &f.DenyNullBind: q.DenyNullBind,
		&f.CaseSensitive: q.CaseSensitive, &f.TokenGroups: q.TokenGroups, &f.SAMLogin: q.SAMLogin, &f.UpperCN: q.UpperCN,
		&f.VaultNames: q.VaultNames} {
		engine.Set(to, sent)
	}
	engine.Set(&f.Nested, q.Nested)
	engine.Set(&f.PageSize, q.PageSize)
	engine.Set(&f.ConnectWithin, q.ConnectWithin)
	engine.Set(&f.AnswerWithin, q.AnswerWithin)
	f.complete()
	if err := q.Apply(&f.TokenSettings); err != nil {
		return err
	}
	return f.check()
}

// complete fills in the defaults.
func (f *config) complete() {
	f.BindPass = engine.Secret(textfile.Line(string(f.BindPass)))
	f.TLSMin, f.TLSMax = cmp.Or(f.TLSMin, "tls12"), cmp.Or(f.TLSMax, "tls13")
	f.UserAttr, f.GroupAttr, f.Deref = cmp.Or(f.UserAttr, "cn"), cmp.Or(f.GroupAttr, "cn"), cmp.Or(f.Deref, "never")
	if !f.VaultNames { // Vault also uses the default for an empty filter, but reads it back empty
		f.UserFilter, f.GroupFilter = cmp.Or(f.UserFilter, defaultUserFilter), cmp.Or(f.GroupFilter, defaultGroupFilter)
	}
	f.ConnectWithin, f.AnswerWithin = cmp.Or(f.ConnectWithin, engine.Duration(30*time.Second)), cmp.Or(f.AnswerWithin, engine.Duration(90*time.Second))
}

// derefs are the values of dereference_aliases, at their numbers in the protocol.
var derefs = []engine.Text{"never", "searching", "finding", "always"}

func (f *config) check() error {
	if _, err := f.addresses(); err != nil {
		return err
	}
	if _, err := f.tls(""); err != nil {
		return err
	}
	_, userErr := wire.Filter(f.userFilterBy("a", "a"))
	_, groupErr := wire.Filter(f.groupFilter("a", "a"))
	switch {
	case f.UserDN == "" && !bool(f.VaultNames):
		return engine.Invalid("missing userdn")
	case (f.BindDN == "") != (f.BindPass == "") && !bool(f.VaultNames): // Vault does not export bindpass, so it is written later
		return engine.Invalid("binddn and bindpass need each other: without a password, a bind is anonymous")
	case !wire.IsAttribute(string(f.UserAttr)) || !wire.IsAttribute(string(f.GroupAttr)):
		return engine.Invalid("userattr and groupattr must be names of attributes")
	case userErr != nil || f.userFilterBy("a", "a") == f.userFilterBy("a", "b"):
		return engine.Invalid("userfilter must be an LDAP filter in parentheses with {{.Username}} in it; it may also have {{.UserAttr}}")
	case groupErr != nil:
		return engine.Invalid("groupfilter must be an LDAP filter in parentheses; it may have {{.Username}} and {{.UserDN}}")
	case f.Nested < 0 || f.Nested > 16:
		return engine.Invalid("nested_groups must be a number from 0 to 16")
	case f.Nested > 0 && f.groupFilter("a", "a") == f.groupFilter("a", "b"):
		return engine.Invalid("nested_groups needs a groupfilter with {{.UserDN}}, which then stands for each group")
	case !slices.Contains(derefs, f.Deref):
		return engine.Invalid("dereference_aliases must be never, searching, finding or always")
	}
	return nil
}

func (f *config) addresses() (all []*url.URL, _ error) {
	for text := range strings.SplitSeq(string(f.URL), ",") {
		u, err := url.Parse(strings.TrimSpace(text))
		if err != nil || u.Scheme != "ldap" && u.Scheme != "ldaps" || u.Hostname() == "" || u.User != nil || len(all) == 16 {
			return nil, engine.Invalid("url must have 1 to 16 addresses such as ldaps://HOST or ldap://HOST:PORT, separated by commas")
		}
		all = append(all, u)
	}
	return all, nil
}

// exposed reports whether passwords would leave this machine without protection.
func (f *config) exposed() bool {
	all, err := f.addresses()
	return err == nil && slices.ContainsFunc(all, func(u *url.URL) bool {
		return !reach.Loopback(u.Hostname()) && (bool(f.Insecure) || u.Scheme == "ldap" && !bool(f.StartTLS))
	})
}

var versions = map[engine.Text]uint16{"tls12": tls.VersionTLS12, "tls13": tls.VersionTLS13}

// oldTLS reports whether tls_min_version is one that Vault allows, and that counts as tls12.
func (f *config) oldTLS() bool { return f.TLSMin == "tls10" || f.TLSMin == "tls11" }

func (f *config) tls(host string) (*tls.Config, error) {
	out := &tls.Config{ServerName: host, MinVersion: versions[f.TLSMin], MaxVersion: versions[f.TLSMax], InsecureSkipVerify: bool(f.Insecure)}
	if f.oldTLS() {
		out.MinVersion = tls.VersionTLS12
	}
	if out.MinVersion == 0 || out.MaxVersion < out.MinVersion {
		return nil, engine.Invalid("invalid 'tls_min_version' or 'tls_max_version': each must be tls12 or tls13, the first not above the second")
	}
	if f.Certificate != "" {
		if out.RootCAs = certfile.Authorities([]byte(f.Certificate)); out.RootCAs == nil {
			return nil, engine.Invalid("the field \"certificate\" holds no certificate in PEM")
		}
	}
	if f.ClientCert != "" || f.ClientKey != "" {
		own, err := tls.X509KeyPair(certfile.PEM([]byte(f.ClientCert)), certfile.PEM([]byte(f.ClientKey)))
		if err != nil {
			return nil, engine.Invalid("both client_tls_cert and client_tls_key must be set, to a certificate and its key in PEM")
		}
		out.Certificates = []tls.Certificate{own}
	}
	return out, nil
}

// searches reports whether a user's entry is looked for before the password is tried.
func (f *config) searches() bool { return f.BindDN != "" || bool(f.Discover) }

// principal returns the name to bind as when there is no search.
func (f *config) principal(name string) string {
	if f.UPNDomain != "" {
		return name + "@" + string(f.UPNDomain)
	}
	return string(f.UserAttr) + "=" + wire.Escape(name) + "," + string(f.UserDN)
}

// nameAttribute returns the attribute that holds the alias.
func (f *config) nameAttribute() string {
	if f.UPNDomain != "" && !f.VaultNames {
		return upnAttribute
	}
	return string(f.UserAttr)
}

// recordName returns a name as it is in users/ and groups/.
func (f *config) recordName(name string) string {
	if f != nil && f.CaseSensitive {
		return name
	}
	return lowerName(name)
}
