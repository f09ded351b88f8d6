package main

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/iam"

	"github.com/conclave-secrets/conclave/internal/testkit/testacme"
	"github.com/conclave-secrets/conclave/internal/testkit/testkubernetes"
	"github.com/conclave-secrets/conclave/internal/testkit/testmail"
	"github.com/conclave-secrets/conclave/internal/testkit/testmoto"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/tests3"
	"github.com/conclave-secrets/conclave/internal/testkit/testsamba"
	"github.com/conclave-secrets/conclave/internal/testkit/testvault"
)

// awsAccount has an administrator's key, the role deploy, and the user mailer.
func awsAccount(t *testing.T) []string {
	s := testmoto.Start(t)
	api := iam.NewFromConfig(s.Config(s.Admin))
	trust := `{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}]}`
	if _, err := api.CreateRole(t.Context(), &iam.CreateRoleInput{RoleName: aws.String("deploy"), AssumeRolePolicyDocument: &trust}); err != nil {
		t.Fatal(err)
	}
	mailer := s.User(t, "mailer")
	if _, err := api.DeleteAccessKey(t.Context(), &iam.DeleteAccessKeyInput{UserName: aws.String("mailer"), AccessKeyId: &mailer.ID}); err != nil {
		t.Fatal(err)
	}
	return []string{"MOTO_URL=" + s.URL, "MOTO_KEY_ID=" + s.Admin.ID, "MOTO_SECRET=" + s.Admin.Secret}
}

// kubernetesCluster has the namespace shop, and a service account that may do everything.
func kubernetesCluster(t *testing.T) []string {
	s := testkubernetes.Start(t)
	s.Must(t, http.MethodPost, "/api/v1/namespaces", `{"metadata":{"name":"shop"}}`)
	token := s.Account(t, "shop", "conclave", "cluster-admin")
	s.AwaitRight(t, "shop", "conclave", "create", "secrets")
	return []string{"KUBECONFIG=" + s.Config, "K8S_URL=https://" + s.Address(), "K8S_CA=" + s.Authority, "K8S_TOKEN=" + token}
}

// activeDirectory has the accounts svc-backup, shop-a and shop-b.
func activeDirectory(t *testing.T) []string {
	s := testsamba.Start(t)
	for _, name := range []string{"svc-backup", "shop-a", "shop-b"} {
		s.Change(t, testsamba.User("CN="+name+","+testsamba.Staff, name))
	}
	return []string{"AD_URL=" + s.URL, "AD_BASE=" + testsamba.Base, "AD_ADMIN=" + testsamba.Admin, "AD_PASSWORD=" + testsamba.Password, trusting(t, s.Authority)}
}

// publicCA is an ACME CA that validates challenges at a name server for example.com.
func publicCA(t *testing.T) []string {
	nameserver := testacme.StartBIND(t)
	ca, err := testacme.StartCA("127.0.0.1:0", nameserver)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(ca.Stop)
	return []string{"ACME_DIRECTORY=" + ca.Directory, "EAB_ID=" + testacme.EABKeyID, "EAB_KEY=" + testacme.EABKey,
		"NAMESERVER=" + nameserver, "TSIG_SECRET=" + testacme.TSIGSecret, trusting(t, ca.TrustedCA)}
}

// oldVault is the source of a migration. Its variables have other names than those of Vault's clients, which "conclave dev" sets.
func oldVault(t *testing.T) []string {
	s := testvault.Start(t, testvault.Options{Program: "vault"})
	return []string{"SOURCE_ADDR=" + s.Address, "SOURCE_TOKEN=" + testvault.Token}
}

func bucket(t *testing.T) []string { return []string{"S3_URL=" + tests3.New(t).URL} }

func mailServer(t *testing.T) []string { return []string{"SMTP_ADDRESS=" + testmail.Start(t).Address} }

// freeAddresses are for the servers that a page starts itself.
func freeAddresses(t *testing.T) []string {
	var all []string
	for range 8 {
		all = append(all, testport.One(t))
	}
	return []string{"ADDRESSES=" + strings.Join(all, " ")}
}

// trusting returns the variable that makes a CA one of the system's.
func trusting(t *testing.T, ca string) string {
	path := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(path, []byte(ca), 0o600); err != nil {
		t.Fatal(err)
	}
	return "SSL_CERT_FILE=" + path
}
