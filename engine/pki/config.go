package pki

import (
	"cmp"
	"crypto/x509"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
)

// A setting is a configuration record of the mount, at config/NAME.
type setting[R any] struct {
	name, what string
	defaults   R
	// check validates a changed record, and stages what depends on it.
	check func(*engine.Call, *R) error
}

func (s setting[R]) load(tx engine.Tx) (*R, error) {
	r, err := load[R](tx, "config", s.name)
	return cmp.Or(r, new(s.defaults)), err
}

func (s setting[R]) put(tx engine.Tx, r *R) error {
	return engine.PutJSON(tx, engine.Path{"config", s.name}, r)
}

func (s setting[R]) routes() []engine.Route {
	path := "config/" + s.name
	return []engine.Route{
		engine.NewRoute(readRoute(path, "Read "+s.what), func(c *engine.Call, _ *none) (*R, error) { return s.load(c) }),
		engine.OnFields(writeRoute(path, "Change "+s.what), func(c *engine.Call, _ string, apply func(*R)) (*R, error) {
			r, err := s.load(c)
			if err != nil {
				return nil, err
			}
			apply(r)
			if err := s.check(c, r); err != nil {
				return nil, err
			}
			return r, s.put(c, r)
		}),
	}
}

// urls tell a certificate's verifiers where to find its issuer and its status.
type urls struct {
	IssuingCertificates engine.Strings `json:"issuing_certificates" doc:"URLs of the issuer's certificate"`
	CRLs                engine.Strings `json:"crl_distribution_points" doc:"URLs of the CRL"`
	OCSPServers         engine.Strings `json:"ocsp_servers" doc:"URLs of the OCSP responder"`
	Templating          engine.Bool    `json:"enable_templating" doc:"replace {{issuer_id}}, {{cluster_path}} and {{cluster_aia_path}} in the URLs"`
}

const maxURLs = 16

func (u urls) all() []string { return slices.Concat(u.IssuingCertificates, u.CRLs, u.OCSPServers) }

func (u urls) expander(issuerID string, cluster *clusterConfig) *strings.Replacer {
	if !u.Templating {
		return strings.NewReplacer()
	}
	return strings.NewReplacer("{{issuer_id}}", issuerID, "{{cluster_path}}", string(cluster.Path), "{{cluster_aia_path}}", string(cluster.AIAPath))
}

func (u urls) check() error {
	if len(u.all()) > maxURLs {
		return engine.Invalid("there are more than %d URLs", maxURLs)
	}
	expand := u.expander("id", &clusterConfig{Path: "https://host", AIAPath: "http://host"})
	if slices.ContainsFunc(u.all(), func(text string) bool { return !absoluteURL(expand.Replace(text)) }) {
		return engine.Invalid("each URL must be absolute and in ASCII, such as http://pki.example.com/v1/pki/crl; templates need enable_templating")
	}
	return nil
}

const maxURLBytes = 1024

func absoluteURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Scheme != "" && len(text) <= maxURLBytes && !strings.Contains(text, "{{") &&
		!strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
}

// addURLs sets the URLs of a certificate that i signs: those of i, or else of the mount.
func (i *issuer) addURLs(c *engine.Call, to *x509.Certificate) (err error) {
	u, cluster := &i.urls, &clusterConfig{}
	if len(u.all()) == 0 {
		if u, err = urlSetting.load(c); err != nil {
			return err
		}
	}
	if u.Templating {
		if cluster, err = clusterSetting.load(c); err != nil {
			return err
		}
	}
	expander := u.expander(i.ID, cluster)
	expand := func(templates []string) (out []string) {
		for _, template := range templates {
			if out = append(out, expander.Replace(template)); !absoluteURL(out[len(out)-1]) {
				err = engine.Invalid("a URL template needs the mount's address: set path and aia_path at %sconfig/cluster", c.Mount.Path)
			}
		}
		return out
	}
	to.IssuingCertificateURL, to.CRLDistributionPoints, to.OCSPServer = expand(u.IssuingCertificates), expand(u.CRLs), expand(u.OCSPServers)
	return err
}

var urlSetting = setting[urls]{name: "urls", what: "the URLs in issued certificates", check: func(_ *engine.Call, u *urls) error { return u.check() }}

type clusterConfig struct {
	Path    engine.Text `json:"path" doc:"URL of the mount as clients reach it, such as https://conclave.example.com/v1/pki; ACME needs it"`
	AIAPath engine.Text `json:"aia_path" doc:"URL of the mount for CRLs and OCSP, usually over plain HTTP"`
}

var clusterSetting = setting[clusterConfig]{name: "cluster", what: "the mount's public address", check: func(_ *engine.Call, r *clusterConfig) error {
	for _, path := range []*engine.Text{&r.Path, &r.AIAPath} {
		*path = engine.Text(strings.TrimRight(string(*path), "/"))
		if text := string(*path); text != "" && (!absoluteURL(text) || !strings.HasPrefix(text, "http")) {
			return engine.Invalid("path and aia_path must be URLs such as https://conclave.example.com/v1/pki")
		}
	}
	return nil
}}

type defaultIssuerRequest struct {
	Default      engine.Text  `json:"default" doc:"id or name of the issuer"`
	FollowLatest *engine.Bool `json:"default_follows_latest_issuer" doc:"make each new issuer with a key the default"`
}

type defaultIssuer struct {
	Default      string `json:"default" doc:"id of the default issuer"`
	FollowLatest bool   `json:"default_follows_latest_issuer" doc:"whether each new issuer with a key becomes the default"`
}

type defaultKey struct {
	Default engine.Text `json:"default" doc:"id or name of the default key"`
}

func configRoutes() []engine.Route {
	return slices.Concat(urlSetting.routes(), clusterSetting.routes(), []engine.Route{
		engine.NewRoute(readRoute("config/issuers", "Read which issuer is the default"), func(c *engine.Call, _ *none) (*defaultIssuer, error) {
			d, err := loadDefaults(c)
			return &defaultIssuer{d.Issuer, d.FollowLatest}, err
		}),
		engine.NewRoute(writeRoute("config/issuers", "Choose the default issuer"), setDefaultIssuer),
		engine.NewRoute(writeRoute("root/replace", "Choose the default issuer; by default the one named next"),
			func(c *engine.Call, q *defaultIssuerRequest) (*defaultIssuer, error) {
				return setDefaultIssuer(c, &defaultIssuerRequest{cmp.Or(q.Default, nextIssuer), q.FollowLatest})
			}),
		engine.NewRoute(readRoute("config/keys", "Read which key is the default"), func(c *engine.Call, _ *none) (*defaultKey, error) {
			d, err := loadDefaults(c)
			return &defaultKey{engine.Text(d.Key)}, err
		}),
		engine.NewRoute(writeRoute("config/keys", "Choose the default key"), setDefaultKey),
	})
}

func setDefaultIssuer(c *engine.Call, q *defaultIssuerRequest) (*defaultIssuer, error) {
	if q.Default == defaultRef || q.Default == "" && q.FollowLatest == nil {
		return nil, engine.Invalid("default must be the id or name of an issuer")
	}
	i, err := needIssuer(c, string(q.Default))
	if err != nil {
		return nil, err
	}
	d, err := loadDefaults(c)
	if err != nil {
		return nil, err
	}
	d.Issuer = i.ID
	if q.FollowLatest != nil {
		d.FollowLatest = bool(*q.FollowLatest)
	}
	if !i.can(usageIssue) {
		c.Warn("This issuer has no key, or its usage lacks %s. Roles that use the default issuer cannot issue.", usageIssue)
	}
	return &defaultIssuer{d.Issuer, d.FollowLatest}, engine.PutJSON(c, defaultsPath, d)
}

func setDefaultKey(c *engine.Call, q *defaultKey) (*defaultKey, error) {
	if cmp.Or(q.Default, defaultRef) == defaultRef {
		return nil, engine.Invalid("default must be the id or name of a key")
	}
	k, err := needKey(c, string(q.Default))
	if err != nil {
		return nil, err
	}
	d, err := loadDefaults(c)
	if err != nil {
		return nil, err
	}
	d.Key = k.ID
	return &defaultKey{engine.Text(k.ID)}, engine.PutJSON(c, defaultsPath, d)
}
