package pki

import (
	"cmp"
	"encoding/base64"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/pki/internal/challenge"
	origin "github.com/conclave-secrets/conclave/internal/access/issued"
)

type acmeConfig struct {
	Enabled         engine.Bool     `json:"enabled" doc:"serve ACME; it needs path in config/cluster"`
	DefaultPolicy   engine.Text     `json:"default_directory_policy" doc:"role of acme/directory: role:NAME, sign-verbatim for any name, or forbid (default)"`
	AllowedRoles    engine.Strings  `json:"allowed_roles" doc:"roles that have a directory at roles/NAME/acme/directory; default: *"`
	AllowedIssuers  engine.Strings  `json:"allowed_issuers" doc:"issuers that may sign; default: *"`
	EABPolicy       engine.Text     `json:"eab_policy" doc:"external account binding: always-required (default), new-account-required or not-required"`
	RoleExtKeyUsage engine.Bool     `json:"allow_role_ext_key_usage" doc:"use the role's extended key usages instead of only ServerAuth"`
	MaxTTL          engine.Duration `json:"max_ttl" doc:"maximum lifetime of a certificate; default: 90 days"`
	Resolver        engine.Text     `json:"dns_resolver" doc:"DNS server for validation, as IP:PORT; empty: the node's resolver"`
	Permitted       engine.Strings  `json:"challenge_permitted_ip_ranges" doc:"where validation connects; empty: all but loopback and metadata addresses"`
	Excluded        engine.Strings  `json:"challenge_excluded_ip_ranges" doc:"networks that validation never connects to"`
	HTTPPort        engine.Int      `json:"challenge_http_port" doc:"port for http-01; default: 80"`
	TLSPort         engine.Int      `json:"challenge_tls_port" doc:"port for tls-alpn-01; default: 443"`
	MaxAccounts     engine.Int      `json:"max_accounts_per_hour" doc:"new accounts without external account binding, for each client address; default: 100"`
	MaxOrders       engine.Int      `json:"max_orders_per_hour" doc:"new orders, for each account; default: 1000"`
}

const (
	eabAlways   = "always-required"
	eabNew      = "new-account-required"
	eabOptional = "not-required"
)

var acmeSetting = setting[acmeConfig]{name: "acme", what: "the settings of the ACME server", check: checkACMEConfig,
	defaults: acmeConfig{DefaultPolicy: "forbid", AllowedRoles: engine.Strings{"*"}, AllowedIssuers: engine.Strings{"*"}, EABPolicy: eabAlways,
		MaxTTL: engine.Duration(90 * 24 * time.Hour), HTTPPort: 80, TLSPort: 443, MaxAccounts: 100, MaxOrders: 1000}}

func checkACMEConfig(c *engine.Call, r *acmeConfig) error {
	r.DefaultPolicy, r.EABPolicy = cmp.Or(r.DefaultPolicy, "forbid"), cmp.Or(r.EABPolicy, eabAlways)
	name, byRole := strings.CutPrefix(string(r.DefaultPolicy), "role:")
	host, _, _ := net.SplitHostPort(string(r.Resolver))
	switch _, err := r.network(); {
	case err != nil:
		return err
	case !byRole && name != "forbid" && name != "sign-verbatim":
		return engine.Invalid("default_directory_policy must be role:NAME, sign-verbatim or forbid")
	case !slices.Contains([]engine.Text{eabAlways, eabNew, eabOptional}, r.EABPolicy):
		return engine.Invalid("eab_policy must be %s, %s or %s", eabAlways, eabNew, eabOptional)
	case r.Resolver != "" && !isIP(host):
		return engine.Invalid("dns_resolver must be an IP address and a port, such as 10.0.0.2:53")
	case min(r.HTTPPort, r.TLSPort) < 1 || max(r.HTTPPort, r.TLSPort) > 65535:
		return engine.Invalid("challenge_http_port and challenge_tls_port must be between 1 and 65535")
	case r.MaxTTL == 0 || min(r.MaxAccounts, r.MaxOrders) < 1:
		return engine.Invalid("max_ttl, max_accounts_per_hour and max_orders_per_hour must be above 0")
	case !bool(r.Enabled):
		return nil
	}
	if byRole {
		if _, err := needRole(c, name); err != nil {
			return err
		}
	}
	cluster, err := clusterSetting.load(c)
	if err == nil && cluster.Path == "" {
		err = engine.Invalid("ACME needs the mount's public address: first set path at %sconfig/cluster", c.Mount.Path)
	}
	return err
}

func (r *acmeConfig) network() (challenge.Network, error) {
	permitted, errPermitted := parseNetworks("challenge_permitted_ip_ranges", r.Permitted)
	excluded, errExcluded := parseNetworks("challenge_excluded_ip_ranges", r.Excluded)
	return challenge.Network{Resolver: string(r.Resolver), Permitted: permitted, Excluded: excluded, HTTPPort: int(r.HTTPPort), TLSPort: int(r.TLSPort)},
		cmp.Or(errPermitted, errExcluded)
}

// An eabKey lets one ACME account register (RFC 8555, 7.3.4). A key that is used or deleted keeps its record without the secret, so
// that a restore does not bring it back.
type eabKey struct {
	ID        string       `json:"id"`
	Key       []byte       `json:"key,omitempty" secret:"true"`
	Directory string       `json:"directory"`
	Created   time.Time    `json:"created"`
	Creator   string       `json:"creator"`
	Issuers   origin.Chain `json:"issuers,omitempty"`
}

func eabPath(id string) engine.Path { return engine.Path{"acme", "eab", id} }

func (k *eabKey) spend(tx engine.Tx) error {
	k.Key = nil
	return engine.PutJSON(tx, eabPath(k.ID), k)
}

type eabInfo struct {
	KeyType   string    `json:"key_type" doc:"hs"`
	Directory string    `json:"acme_directory" doc:"the one directory at which it is valid"`
	Created   time.Time `json:"created_on" doc:"when it was created"`
}

func (k *eabKey) info() eabInfo { return eabInfo{"hs", k.Directory + "directory", k.Created} }

type newEAB struct {
	ID  string `json:"id" doc:"key id for the ACME client"`
	Key string `json:"key" secret:"true" doc:"HMAC key for the ACME client"`
	eabInfo
}

type idRef struct {
	ID string `path:"id" doc:"its id"`
}

type accountStatusRequest struct {
	idRef
	Status engine.Text `json:"status" doc:"valid or revoked"`
}

type accountInfo struct {
	ID        string    `json:"key_id" doc:"id of the account"`
	Status    string    `json:"status" doc:"valid, deactivated or revoked"`
	Contacts  []string  `json:"contacts" doc:"contact addresses, as the client gave them"`
	Directory string    `json:"directory" doc:"its ACME directory"`
	Created   time.Time `json:"created_time" doc:"when it was created"`
	Owner     string    `json:"owner" doc:"owner of its certificates: who created its external account binding, or else its id"`
}

const accountsPath = "acme/mgmt/account/keyid"

func acmeAdminRoutes() []engine.Route {
	all := append(acmeSetting.routes(),
		engine.NewRoute(listRoute("eab", "List the unused keys for external account binding"), listEAB),
		engine.NewRoute(deleteRoute("eab/{id}", "Delete an unused key for external account binding"), func(c *engine.Call, q *idRef) (*none, error) {
			k, err := loadByID[eabKey](c, eabPath, q.ID)
			if err != nil || k == nil {
				return nil, err
			}
			return nil, k.spend(c)
		}),
		engine.NewRoute(listRoute(accountsPath, "List the ACME accounts"), func(c *engine.Call, q *engine.PageRequest) (*engine.ListAnswer, error) {
			return q.List(c, accountPath("")[:2], "ACME account")
		}),
		engine.NewRoute(readRoute(accountsPath+"/{id}", "Read an ACME account"), func(c *engine.Call, q *idRef) (*accountInfo, error) {
			a, err := q.account(c)
			if err != nil {
				return nil, err
			}
			return &accountInfo{a.ID, a.Status, a.Contact, a.Directory, a.Created, a.Owner}, nil
		}),
		engine.NewRoute(writeRoute(accountsPath+"/{id}", "Revoke an ACME account, or make it valid again; its certificates stay valid"), setAccountStatus))
	for _, prefix := range directoryPrefixes {
		route := writeRoute(prefix+"acme/new-eab", "Create a key with which one ACME account can register at this directory")
		route.Parallel = true
		all = append(all, engine.NewRoute(route, createEAB))
	}
	return all
}

// loadByID reads a record by an id that a client has sent; nil: there is none.
func loadByID[R any](tx engine.Tx, path func(id string) engine.Path, id string) (*R, error) {
	if engine.CheckName("id", id) != nil {
		return nil, nil
	}
	return load[R](tx, path(id)...)
}

func (q idRef) account(tx engine.Tx) (*account, error) {
	a, err := loadByID[account](tx, accountPath, q.ID)
	if err == nil && a == nil {
		err = &engine.NotFoundError{What: "ACME account"}
	}
	return a, err
}

func setAccountStatus(c *engine.Call, q *accountStatusRequest) (*none, error) {
	a, err := q.account(c)
	switch {
	case err != nil:
		return nil, err
	case q.Status != statusValid && q.Status != statusRevoked:
		return nil, engine.Invalid("status must be valid or revoked")
	case a.Status == statusDeactivated:
		return nil, engine.Invalid("its client has deactivated the account, which is permanent")
	}
	if a.Status == statusRevoked && q.Status == statusValid { // an earlier revocation of its issuers must no longer cover it
		if a.Issuers, err = origin.ByService(c); err != nil {
			return nil, err
		}
	}
	a.Status = string(q.Status)
	return nil, a.put(c)
}

func createEAB(c *engine.Call, q *directoryRef) (*newEAB, error) {
	if _, err := q.open(c); err != nil {
		if p, ok := err.(*problem); ok {
			return nil, engine.Invalid("%s; or run 'conclave pki acme enable'", p.Detail)
		}
		return nil, err
	}
	k := &eabKey{Directory: q.path(), Created: wall(c), Creator: c.Caller.DisplayName}
	var err error
	if k.ID, err = newID(c); err != nil {
		return nil, err
	}
	if k.Issuers, err = origin.ByService(c); err != nil {
		return nil, err
	}
	if k.Key, err = random(c, 33); err != nil {
		return nil, err
	}
	k.Key[0] &= 0x7f // otherwise its text could start with a hyphen, which command lines take for a flag
	return &newEAB{k.ID, base64.RawURLEncoding.EncodeToString(k.Key), k.info()}, engine.PutJSON(c, eabPath(k.ID), k)
}

func listEAB(c *engine.Call, _ *none) (*listing[eabInfo], error) {
	all, err := loadAll[eabKey](c, eabPath("")[:2]...)
	if err != nil {
		return nil, err
	}
	unused := slices.DeleteFunc(all, func(k *eabKey) bool { return k.Key == nil })
	return listingOf("unused key", unused, func(k *eabKey) (string, eabInfo) { return k.ID, k.info() })
}
