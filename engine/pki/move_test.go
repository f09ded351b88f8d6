package pki

import (
	"fmt"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func TestAMoveRewritesTheURLsThatHaveTheMountsPath(t *testing.T) {
	m := newCheckedMount(t)
	m.write("config/cluster", object{"path": "https://h/v1/pki"})
	m.write("config/urls", object{"enable_templating": true, "issuing_certificates": "{{cluster_path}}/ca", "crl_distribution_points": "http://h/v1/pki/crl",
		"ocsp_servers": "http://h/v1/pki2/ocsp"})
	m.addIntermediate("plain", "root", nil)
	m.patch("issuer/root", object{"ocsp_servers": "http://h/v1/pki/ocsp"})
	var got []string
	m.core.Call(func(c *engine.Call) error {
		found, err := moveURLs(c, manifest.Change{From: "pki/", To: "new ca/"})
		got = nil
		for _, r := range found {
			got = append(got, fmt.Sprintf("%.7s %v %.34s;", r.Path, r.Carried, r.Detail))
			if r.Write != nil && err == nil {
				err = r.Write()
			}
		}
		return err
	}).OK()
	m.equal("[config/ true rewritten to http://h/v1/new%20ca/; config/ false http://h/v1/pki2/ocsp stay as they; "+
		"config/ true rewritten to https://h/v1/new%20ca; issuer/ true rewritten to http://h/v1/new%20ca/;]", got)
	c := m.parse(m.write("issuer/plain/issue/web", object{"common_name": "a.example.com"}).text("certificate"))
	m.equal("[https://h/v1/new%20ca/ca] [http://h/v1/new%20ca/crl] [http://h/v1/pki2/ocsp] [http://h/v1/new%20ca/ocsp]",
		c.IssuingCertificateURL, c.CRLDistributionPoints, c.OCSPServer, m.leaf("a", "1h").OCSPServer)
}

func TestAnACMEClientAtAFormerPathGetsURLsThere(t *testing.T) {
	m := newCheckedClient(t)
	for path, want := range map[string]string{"pki/acme/directory": mountURL, "old/acme/directory": "https://ca.example.com/v1/old/"} {
		c := m.call(m.store.Begin(enginetest.Mount), nil)
		c.Path = path
		if d, err := (directoryRef{}).open(c); err != nil || d.url != want+"acme/" {
			t.Errorf("%s: got %+v, %v", path, d, err)
		}
	}
}
