package process_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/aws/awstest"
	"github.com/conclave-secrets/conclave/auth/cert/certtest"
	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// The agent logs in with each machine credential. When its token expires, it logs in again with the files' current contents.
func TestAgentLogins(t *testing.T) {
	t.Parallel()
	type object = map[string]any
	m, signer, machines := newMachine(t, 1, ""), josetest.NewSigner("ES256", "one"), certtest.Holder{}.Authority("machines")
	m.nobody = m.nobody.with("AWS_ACCESS_KEY_ID=ASIAWEB", "AWS_SECRET_ACCESS_KEY="+awstest.Secret, "AWS_SESSION_TOKEN="+awstest.Session,
		"AWS_EC2_METADATA_DISABLED=true")
	key := josetest.PEM(signer.Key.Public())
	signed := func(name string) {
		m.file("proof", signer.Token(t, object{"iss": "cluster", "sub": "system:serviceaccount:shop:" + name, "aud": "conclave", "iat": time.Now().Unix(),
			"exp": time.Now().Add(time.Hour).Unix(), "kubernetes.io": object{"namespace": "shop",
				"serviceaccount": object{"name": name, "uid": "uid-" + name}}})+"\n")
	}
	for _, c := range []struct {
		method, words string
		flags         []string
		writes        [][2]any          // paths in the mount, and their bodies
		prove         func(name string) // puts the proof of a name into the files
		second        string            // shows in the token of the second login
	}{
		{method: "jwt", words: "role=web jwt=@proof", prove: signed, second: "shop:second", writes: [][2]any{
			{"config", object{"jwt_validation_pubkeys": []string{key}}},
			{"role/web", object{"role_type": "jwt", "user_claim": "sub", "bound_audiences": "conclave", "token_policies": "web"}}}},
		{method: "kubernetes", words: "role=web token_path=proof", prove: signed, second: "uid-second", writes: [][2]any{
			{"config", object{"disable_token_review": true, "pem_keys": key, "issuer": "cluster", "disable_local_ca_jwt": true}},
			{"role/web",
				object{"bound_service_account_names": "*", "bound_service_account_namespaces": "shop", "audience": "conclave", "token_policies": "web"}}}},
		{method: "cert", words: "name=web", flags: []string{"--client-cert", "client.pem", "--client-key", "client.key"}, second: `"second"`,
			prove:  func(name string) { machines.Issue(certtest.Named(name)).Files(m.dir) },
			writes: [][2]any{{"certs/web", object{"certificate": machines.PEM(), "token_policies": "web"}}}},
		{method: "aws", words: "role=web header_value=conclave.test", prove: func(string) {}, second: "AROAWEB", writes: [][2]any{
			{"config/client", object{"sts_endpoint": awstest.Start(t).URL, "iam_server_id_header_value": "conclave.test"}},
			{"role/web", object{"bound_iam_principal_arn": "arn:aws:iam::123456789012:role/web", "token_policies": "web"}}}},
	} {
		m.root.shows("auth enable " + c.method)
		for _, w := range c.writes {
			body, err := json.Marshal(w[1])
			if err != nil {
				t.Fatal(err)
			}
			m.root.input(string(body)).shows(fmt.Sprintf("write auth/%s/%s -", c.method, w[0]))
		}
		c.prove("first")
		db, sink := c.method+".db", c.method+".token"
		agent := m.start(append(c.flags, "--login", c.method+" "+c.words, "--template", "db.tmpl:"+db, "--sink", sink, "--listen", m.path("api"))...)
		m.awaits(db, "^s3cret-")
		first := m.awaits(sink, ".")
		m.answers("", "/v1/auth/token/lookup-self", 200, "auth/"+c.method+"/login")

		c.prove("second")
		m.nobody.with("CONCLAVE_TOKEN=" + first).shows("write -f auth/token/revoke-self")
		testwait.For(t, "the next login by "+c.method, func(context.Context) error {
			if code, text := m.ask("", "GET", "/v1/auth/token/lookup-self", ""); code != 200 || !strings.Contains(text, c.second) {
				return fmt.Errorf("%d %s", code, text)
			}
			return nil
		})
		m.awaits(sink, ".", first)
		m.root.shows("kv put app/db password=s3cret-" + c.method)
		m.awaits(db, "^s3cret-"+c.method+"$")
		if text := m.awaits("log", ""); strings.Contains(text, "s3cret") || strings.Contains(text, "eyJ") {
			t.Errorf("the log must have no secret:\n%s", text)
		}
		kill(agent)
		if err := os.Remove(m.path("api")); err != nil {
			t.Fatal(err)
		}
	}
}
