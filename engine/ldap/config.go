package ldap

import (
	"cmp"
	"crypto/tls"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth/ldap/wire"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/rotation"
)

// destination is the settings that determine who receives passwords.
type destination struct {
	URL         string `json:"url" doc:"ldap:// or ldaps:// addresses, separated by commas; they are tried in this order"`
	StartTLS    bool   `json:"starttls" doc:"upgrade ldap:// connections with StartTLS, or fail"`
	Certificate string `json:"certificate" doc:"CA certificates of the servers, in PEM; the default is the system roots"`
	Insecure    bool   `json:"insecure_tls" doc:"accept any certificate of a server"`
}

// settings are the readable fields of the configuration.
type settings struct {
	destination
	Schema         string          `json:"schema" doc:"openldap, the default, or ad for Active Directory"`
	BindDN         string          `json:"binddn" doc:"account that changes passwords"`
	UPNDomain      string          `json:"upndomain" doc:"domain of a binddn that is only a name, as in Active Directory"`
	UserDN         string          `json:"userdn" doc:"base DN below which accounts are searched"`
	UserAttr       string          `json:"userattr" doc:"attribute with an account's username; the default is cn, or userPrincipalName for ad"`
	PasswordPolicy string          `json:"password_policy" doc:"password policy of new passwords; empty: the default"`
	SkipImport     bool            `json:"skip_static_role_import_rotation" doc:"default of skip_import_rotation for new static roles"`
	TLSMin         string          `json:"tls_min_version" doc:"tls12, the default, or tls13; tls10 and tls11 count as tls12"`
	ConnectWithin  engine.Duration `json:"connection_timeout" doc:"time to connect to the last server; the default is 30s, and others get at most 2s"`
	AnswerWithin   engine.Duration `json:"request_timeout" doc:"timeout for all responses of one server; the default is 90s"`
	CredentialType string          `json:"credential_type" doc:"only password is supported"`

	// Vault's engine shares these fields with its auth method, and ignores them too.
	_ struct{} `accept:"anonymous_group_search,case_sensitive_names,deny_null_bind,dereference_aliases,discoverdn,enable_samaccountname_login"`
	_ struct{} `accept:"groupattr,groupdn,groupfilter,max_page_size,use_pre111_group_cn_behavior,use_token_groups,userfilter,username_as_alias"`
	_ struct{} `accept:"disable_automated_rotation,tls_max_version"`
}

// writable are the fields that a request may set.
type writable struct {
	settings
	BindPass   engine.Secret `json:"bindpass,omitzero" secret:"true" doc:"password of binddn"`
	ClientCert string        `json:"client_tls_cert" doc:"client certificate for the servers, in PEM"`
	ClientKey  engine.Secret `json:"client_tls_key,omitzero" secret:"true" doc:"its key, in PEM"`
}

// config is the record.
//
// Invariant: the directory accepts BindPass or NextPass.
type config struct {
	writable
	NextPass engine.Secret `json:"next_bindpass,omitzero"` // of an unfinished rotation
	Rotated  time.Time     `json:"last_bind_password_rotation,omitzero"`
}

const (
	schemaOpenLDAP = "openldap"
	schemaAD       = "ad"

	maxServers = 16
)

var configPath = engine.Path{"config", "directory"}

// needConfig returns a configuration that can bind.
func needConfig(c *engine.Call) (*config, error) {
	f := &config{}
	_, err := engine.GetJSON(c, configPath, f)
	if err == nil && f.BindPass == "" {
		err = errNoCredential
	}
	return f, err
}

var errNoCredential = engine.Invalid("the mount has no credential: write config with url, binddn and bindpass")

type configResponse struct {
	settings
	Rotated time.Time `json:"last_bind_password_rotation,omitzero"`
}

func readConfig(c *engine.Call, _ *struct{}) (*configResponse, error) {
	var f config
	found, err := engine.GetJSON(c, configPath, &f)
	if err == nil && !found {
		err = &engine.NotFoundError{What: "configuration"}
	}
	return &configResponse{f.settings, f.Rotated}, err
}

func writeConfig(c *engine.Call, _ string, apply func(*writable)) (*struct{}, error) {
	var f, sent config
	if _, err := engine.GetJSON(c, configPath, &f); err != nil {
		return nil, err
	}
	before := f
	apply(&f.writable)
	apply(&sent.writable)
	f.complete()
	if err := f.check(c); err != nil {
		return nil, err
	}
	if f.destination != before.destination {
		if err := mayMove(c, f.BindPass != "" && sent.BindPass == ""); err != nil {
			return nil, err
		}
		if sent.BindPass != "" {
			f.NextPass = "" // it would be tried at the new server
		}
	}
	if f.BindPass == "" { // it may be written later
		f.NextPass = ""
		c.Warn("%s", errNoCredential)
	}
	if f.exposed() {
		c.Warn("others on the network can read the passwords: use ldaps:// or starttls=true, without insecure_tls")
	}
	return nil, engine.PutJSON(c, configPath, f)
}

// mayMove checks a change of the destination, where the caller could capture passwords.
func mayMove(c *engine.Call, keepsBindPass bool) error {
	used, err := statics.Exist(c)
	switch {
	case err != nil:
		return err
	case used && !c.MaySudo():
		return &engine.DeniedError{Why: "the passwords of static roles would be sent to another server: use a token with the capability sudo on this path"}
	case keepsBindPass:
		return c.KeepsSecret("bindpass")
	}
	return nil
}

func deleteConfig(c *engine.Call, _ *struct{}) (*struct{}, error) {
	used, err := statics.Exist(c)
	if err != nil {
		return nil, err
	}
	if used {
		c.Warn("The static roles are not rotated until the mount is configured again, which requires the capability sudo.")
	}
	return nil, c.DeleteRecord(configPath)
}

func (f *config) complete() {
	f.BindPass = engine.Secret(textfile.Line(string(f.BindPass)))
	f.URL, f.Schema, f.TLSMin = cmp.Or(f.URL, "ldap://127.0.0.1"), cmp.Or(f.Schema, schemaOpenLDAP), cmp.Or(f.TLSMin, "tls12")
	f.CredentialType = cmp.Or(f.CredentialType, "password")
	if f.Schema == schemaAD {
		f.UserAttr = cmp.Or(f.UserAttr, "userPrincipalName")
	}
	f.UserAttr = cmp.Or(f.UserAttr, "cn")
	f.ConnectWithin, f.AnswerWithin = cmp.Or(f.ConnectWithin, engine.Duration(30*time.Second)), cmp.Or(f.AnswerWithin, engine.Duration(90*time.Second))
}

func (f *config) check(c *engine.Call) error {
	switch {
	case f.Schema != schemaOpenLDAP && f.Schema != schemaAD:
		return engine.Invalid("schema must be openldap or ad")
	case f.CredentialType != "password":
		return engine.Invalid("credential_type must be password")
	case f.BindDN == "":
		return engine.Invalid("binddn is missing")
	case !wire.IsAttribute(f.UserAttr):
		return engine.Invalid("userattr must be the name of an attribute")
	}
	_, addressErr := f.addresses()
	_, tlsErr := f.tls("")
	_, policyErr := rotation.PasswordPolicy(c, f.PasswordPolicy)
	return cmp.Or(policyErr, addressErr, tlsErr)
}

func (f *config) addresses() (all []*url.URL, _ error) {
	for text := range strings.SplitSeq(f.URL, ",") {
		u, err := url.Parse(strings.TrimSpace(text))
		if err != nil || u.Scheme != "ldap" && u.Scheme != "ldaps" || u.Hostname() == "" || u.User != nil || len(all) == maxServers {
			return nil, engine.Invalid("url must have 1 to %d addresses such as ldaps://HOST or ldap://HOST:PORT, separated by commas", maxServers)
		}
		all = append(all, u)
	}
	return all, nil
}

// exposed reports whether passwords would leave this machine without protection.
func (f *config) exposed() bool {
	all, err := f.addresses()
	return err == nil && slices.ContainsFunc(all, func(u *url.URL) bool {
		return !reach.Loopback(u.Hostname()) && (f.Insecure || u.Scheme == "ldap" && !f.StartTLS)
	})
}

func (f *config) tls(host string) (*tls.Config, error) {
	out := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12, InsecureSkipVerify: f.Insecure}
	if f.TLSMin == "tls13" {
		out.MinVersion = tls.VersionTLS13
	} else if !slices.Contains([]string{"tls10", "tls11", "tls12"}, f.TLSMin) {
		return nil, engine.Invalid("tls_min_version must be tls12 or tls13")
	}
	if f.Certificate != "" {
		if out.RootCAs = certfile.Authorities([]byte(f.Certificate)); out.RootCAs == nil {
			return nil, engine.Invalid("the field certificate holds no certificate in PEM")
		}
	}
	if f.ClientCert != "" || f.ClientKey != "" {
		own, err := tls.X509KeyPair(certfile.PEM([]byte(f.ClientCert)), certfile.PEM([]byte(f.ClientKey)))
		if err != nil {
			return nil, engine.Invalid("client_tls_cert and client_tls_key must be a certificate and its key, in PEM")
		}
		out.Certificates = []tls.Certificate{own}
	}
	return out, nil
}

// bindName returns the name with which the engine binds.
func (f *config) bindName() string {
	if f.UPNDomain != "" && !strings.ContainsAny(f.BindDN, `=@\`) {
		return f.BindDN + "@" + f.UPNDomain
	}
	return f.BindDN
}
