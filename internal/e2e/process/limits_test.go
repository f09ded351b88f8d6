package process_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/auth/cert/certtest"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A limitProbe sends requests to a real node, because only that checks the size of a batch.
type limitProbe struct {
	*testing.T
	root *client.Client
	node *testprocess.Node
}

type limitBody = map[string]any

func (p limitProbe) write(path string, body limitBody) error {
	_, err := p.root.Paths.Write(testwait.Context(p.T), path, body, client.PathOptions{})
	return err
}

func (p limitProbe) read(path string, out any) {
	p.Helper()
	answer, err := p.root.Paths.Read(testwait.Context(p.T), path, client.PathOptions{})
	p.must(err)
	p.must(answer.Decode(out))
}

func (p limitProbe) delete(path string) {
	p.Helper()
	_, err := p.root.Paths.Delete(testwait.Context(p.T), path, client.PathOptions{})
	p.must(err)
}

func (p limitProbe) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

// size checks that a request of the limit's size works, and that a larger one gets an error with the limit.
func (p limitProbe) size(limit int, send func(n int) error) {
	p.Helper()
	p.must(send(limit))
	if err := send(limit + 1); err == nil || !strings.Contains(strings.ReplaceAll(err.Error(), ",", ""), fmt.Sprint(limit)) {
		p.Fatalf("above the limit of %d: %v", limit, err)
	}
}

// count is size for things that are added one by one.
func (p limitProbe) count(limit int, add func(n int) error) {
	p.Helper()
	for n := 1; n < limit; n++ {
		p.must(add(n))
	}
	p.size(limit, add)
}

func manyNames(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint(prefix, i+1))
	}
	return names
}

// The manual's limits on stored data can be reached, and what is at its limit can still be used and removed.
func TestDocumentedLimits(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	for name, check := range map[string]func(limitProbe){"members": limitProbe.members, "oversized": limitProbe.oversized, "aliases": limitProbe.aliases,
		"mfa": limitProbe.mfa, "partners": limitProbe.partners, "certificates": limitProbe.certificates, "engines": limitProbe.engines,
		"system": limitProbe.system} {
		t.Run(name, func(t *testing.T) {
			c := startCluster(t, testprocess.Options{Nodes: 1})
			root, err := c.Nodes[0].ClientWith(client.Config{Token: c.RootToken, Timeout: testwait.Timeout})
			p := limitProbe{t, root, c.Nodes[0]}
			p.must(err)
			defer func() { p.must(root.Close()) }()
			awaitFeatureLevel(t, p.root)
			p.must(p.write("sys/auth/userpass", limitBody{"type": "userpass"}))
			check(p)
		})
	}
}

func awaitFeatureLevel(t *testing.T, c *client.Client) {
	testwait.For(t, "the cluster has this release's feature level", func(ctx context.Context) error {
		status, err := c.Status(ctx)
		if err == nil && status.FeatureLevel < fsm.FeatureLevel {
			err = fmt.Errorf("it has %d", status.FeatureLevel)
		}
		return err
	})
}

func (p limitProbe) members() {
	add := func(n int) error {
		return p.write(fmt.Sprint("identity/group/name/g", n), limitBody{"add_entities": manyNames(fmt.Sprintf("userpass/u%d-", n), n)})
	}
	var group struct {
		IDs []string `json:"member_entity_ids"`
	}
	for _, n := range []int{48, 49, 63, 97, 10_000} {
		p.must(add(n))
		p.read(fmt.Sprint("identity/group/name/g", n), &group)
		if len(group.IDs) != n {
			p.Errorf("the group has %d members, want %d", len(group.IDs), n)
		}
	}
	p.size(10_000, add)
	p.must(p.write("identity/entity/batch-delete", limitBody{"entity_ids": group.IDs[:1000]}))
	p.delete("identity/group/name/g10000")
}

func (p limitProbe) oversized() {
	for _, name := range manyNames("g", 300) {
		p.must(p.write("identity/group/name/"+name, limitBody{"add_entities": "userpass/ann"}))
	}
	var group struct {
		IDs []string `json:"member_entity_ids"`
	}
	p.read("identity/group/name/g1", &group)
	err := p.write("identity/entity/merge", limitBody{"from_entity_ids": group.IDs[0], "to_entity_id": p.entity("other")})
	if err == nil || !strings.Contains(err.Error(), "too large for one transaction") {
		p.Errorf("a merge that changes 300 groups: %v", err)
	}
}

func (p limitProbe) entity(name string) string {
	var entity struct{ ID string }
	p.must(p.write("identity/entity/name/"+name, limitBody{}))
	p.read("identity/entity/name/"+name, &entity)
	return entity.ID
}

func (p limitProbe) aliases() {
	ann := p.entity("ann")
	p.count(32, func(n int) error {
		p.must(p.write(fmt.Sprint("sys/auth/m", n), limitBody{"type": "userpass"}))
		return p.write("identity/entity-alias", limitBody{"canonical_id": ann, "mount_accessor": fmt.Sprint("m", n), "name": fmt.Sprint("ann", n)})
	})
	p.must(p.write("auth/m1/users/ann1", limitBody{"password": "a-long-password"}))
	p.must(p.write("auth/m1/login/ann1", limitBody{"password": "a-long-password"}))
	p.must(p.write("identity/entity/merge", limitBody{"from_entity_ids": ann, "to_entity_id": p.entity("anna")}))
	p.must(p.write("sys/identity/off/anna", limitBody{}))
	p.delete("sys/identity/off/anna")
	p.delete("identity/entity/name/anna")
}

func (p limitProbe) mfa() {
	p.count(16, func(n int) error {
		return p.write("identity/mfa/method/totp", limitBody{"method_name": fmt.Sprint("m", n)})
	})
	p.count(64, func(n int) error {
		return p.write(fmt.Sprint("identity/mfa/login-enforcement/e", n), limitBody{"mfa_method_ids": manyNames("m", 16), "auth_method_types": "userpass"})
	})
	p.must(p.write("auth/userpass/users/ann", limitBody{"password": "a-long-password"}))
	p.must(p.write("auth/userpass/login/ann", limitBody{"password": "a-long-password"}))
}

func (p limitProbe) partners() {
	add := func(n, paths int) error {
		return p.write(fmt.Sprint("sys/partners/p", n),
			limitBody{"paths": manyNames("secret/data/s", paths), "until": "24h", "purpose": "audit", "sponsor": "ann"})
	}
	p.count(1000, func(n int) error {
		if n == 1 {
			p.size(100, func(paths int) error { return add(-paths, paths) })
			return nil
		}
		return add(n, 1)
	})
	var access struct{ Holders struct{ Total int } }
	p.read("sys/insight/access/secret/s1", &access)
	if access.Holders.Total < 1000 {
		p.Errorf("%d can read a secret that all partners can", access.Holders.Total)
	}
}

func (p limitProbe) certificates() {
	ca := certtest.Holder{}.Authority("ca")
	p.must(p.write("sys/auth/cert", limitBody{"type": "cert"}))
	p.count(256, func(n int) error {
		return p.write(fmt.Sprint("auth/cert/certs/r", n), limitBody{"certificate": ca.PEM(), "allowed_common_names": fmt.Sprint("c", n)})
	})
	revoke := func(n, serials int) error {
		list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: ca.Chain[0].NotBefore, NextUpdate: ca.Chain[0].NotAfter}
		for i := range serials {
			list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
				x509.RevocationListEntry{SerialNumber: new(big.Int).Lsh(big.NewInt(int64(i+1)), 140), RevocationTime: list.ThisUpdate})
		}
		der, err := x509.CreateRevocationList(rand.Reader, list, ca.Chain[0], ca.Key)
		p.must(err)
		return p.write(fmt.Sprint("auth/cert/crls/l", n), limitBody{"crl": string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der}))})
	}
	p.count(256, func(n int) error { return revoke(n, 1) })
	p.size(10_000, func(serials int) error { return revoke(1, serials) })
	trust, err := p.root.TLS()
	p.must(err)
	last := ca.Issue(certtest.Named("c99")) // its role is the last by name
	trust.Certificates = []tls.Certificate{{Certificate: [][]byte{last.Chain[0].Raw}, PrivateKey: last.Key}}
	web := http.Client{Transport: &http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}}
	response, err := web.Post("https://"+p.node.HTTP+"/v1/auth/cert/login", "application/json", nil)
	p.must(err)
	p.must(response.Body.Close())
	if response.StatusCode != http.StatusOK {
		p.Errorf("a login that reads all roles and lists: %s", response.Status)
	}
	p.delete("auth/cert/certs/r1")
	p.delete("auth/cert/crls/l1")
}

func (p limitProbe) engines() {
	p.must(p.write("sys/mounts/transit", limitBody{"type": "transit"}))
	p.must(p.write("transit/keys/k", limitBody{}))
	p.must(p.write("transit/encrypt/k", limitBody{"plaintext": base64.StdEncoding.EncodeToString(make([]byte, 1<<20))}))
	p.size(1000, func(n int) error {
		return p.write("transit/encrypt/k", limitBody{"batch_input": slices.Repeat([]limitBody{{"plaintext": "YQ=="}}, n)})
	})
	p.size(100, func(n int) error {
		return p.write("secret/data/series", limitBody{"data": limitBody{"k": "v"}, "later": slices.Repeat([]limitBody{{"k": "v"}}, n)})
	})
	p.must(p.write("sys/mounts/leaks", limitBody{"type": "findings"}))
	p.size(1000, func(n int) error {
		var all []limitBody
		for i := range n {
			all = append(all,
				limitBody{"id": fmt.Sprintf("%016x", i), "fingerprint": fmt.Sprintf("%016x", i), "rule": "github-pat", "place": limitBody{"path": "a.env"},
					"risk": limitBody{"score": 87}, "store": limitBody{"state": "current", "path": fmt.Sprint("secret/s", i), "field": "token", "version": 1}})
		}
		return p.write("leaks/report/repo", limitBody{"findings": all})
	})
}

func (p limitProbe) system() {
	p.count(32, func(n int) error {
		return p.write(fmt.Sprint("sys/config/auditing/request-headers/x-", n), limitBody{})
	})
	p.count(1000, func(n int) error {
		return p.write("sys/alerts/honey", limitBody{"secret_path": fmt.Sprint("secret/h", n)})
	})
	for _, name := range manyNames("p", 256) {
		p.must(p.write("sys/policies/acl/"+name, limitBody{"policy": `path "secret/*" { capabilities = ["create", "update"] }`}))
	}
	p.size(256, func(n int) error {
		return p.write("auth/userpass/users/ann", limitBody{"password": "a-long-password", "token_policies": manyNames("p", n)})
	})
	p.must(p.write("auth/userpass/login/ann", limitBody{"password": "a-long-password"}))
}
