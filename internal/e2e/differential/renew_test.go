package differential

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/testkit/testvault"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

const certificateTemplate = `{{ with pkiCert "pki/issue/web" "common_name=www.example.com" "ttl=%s" }}` +
	`{{ .Cert }}{{ .CA }}{{ .Data.Key }}{{ len .CAChain }}{{ end }}`

// Both agents' pkiCert, and 'conclave pki renew', keep a certificate fresh.
func TestCertificateRenewal(t *testing.T) {
	t.Parallel()
	p := sharedPair(t, "sys/mounts/pki")
	p.write("sys/mounts/pki", object{"type": "pki"})
	p.write("pki/root/generate/internal", object{"common_name": "Root", "key_type": "ec", "ttl": "720h"})
	p.write("pki/roles/web", object{"allowed_domains": "example.com", "allow_subdomains": true, "key_type": "ec"})
	p.write("pki/roles/rsa", object{"allowed_domains": "example.com", "allow_subdomains": true, "key_type": "rsa"})
	root := certfile.Authorities([]byte(p.conclave.read("pki/cert/ca").text("certificate")))

	t.Run("a restart", func(t *testing.T) {
		t.Parallel()
		p := p.in(t)
		for _, s := range p.both() {
			dir := s.agentFolder("1h")
			run := func() string {
				cmd := p.command(t.Context(), dir, binary, "agent", "--once", "--config", "agent.hcl")
				if s.name == p.vault.name {
					cmd = p.command(t.Context(), dir, "vault", "agent", "-exit-after-auth", "-config", "agent.hcl")
				}
				out, err := cmd.CombinedOutput()
				text, unread := os.ReadFile(filepath.Join(dir, "www.pem"))
				_, unpaired := tls.X509KeyPair(text, text)
				if err := errors.Join(err, unread, unpaired); err != nil || text[len(text)-1] != '1' {
					t.Fatalf("%s: %v, or the chain has not one certificate\n%s", s.name, err, out)
				}
				return string(text)
			}
			if first := run(); run() != first {
				t.Errorf("%s replaces a fresh certificate", s.name)
			}
		}
	})
	renew := []string{"pki", "renew", "--common-name", "www.example.com", "--cert-file", "www.pem", "--key-file", "www.pem", "--ttl", "4s"}
	for name, args := range map[string][]string{
		"agent": {"agent", "--config", "agent.hcl"},
		"renew": append(renew[:len(renew):len(renew)], "web", "--alt-names", "bücher.example.com", "--ip-sans", "192.0.2.1", "--", "echo", "reloaded"),
		"rsa":   append(renew[:len(renew):len(renew)], "rsa", "--", "echo", "reloaded"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p.in(t).awaitRenewal(root, args)
		})
	}
}

// agentFolder returns a folder with an agent's configuration.
func (s server) agentFolder(ttl string) string {
	dir := s.t.TempDir()
	config := fmt.Sprintf(`auto_auth {
		  method "token_file" { config = { token_file_path = "token" } }
		}
		template {
		  contents = %q
		  destination = "www.pem"
		  command = "echo reloaded"
		}`, fmt.Sprintf(certificateTemplate, ttl))
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "agent.hcl"), []byte(config), 0o600),
		os.WriteFile(filepath.Join(dir, "token"), []byte(s.token), 0o600)); err != nil {
		s.t.Fatal(err)
	}
	return dir
}

func (p *pair) command(ctx context.Context, dir, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env = dir, append(testvault.Offline(), "HOME="+dir, "PATH="+os.Getenv("PATH"), "VAULT_ADDR="+p.vault.address, "VAULT_CACERT="+p.vault.caFile,
		"CONCLAVE_ADDR="+p.cluster.Nodes[0].API, "CONCLAVE_CACERT="+p.conclave.caFile, "CONCLAVE_TOKEN="+p.conclave.token)
	return cmd
}

// awaitRenewal runs a command until it has reloaded its server with two different certificates.
func (p *pair) awaitRenewal(root *x509.CertPool, args []string) {
	ctx, cancel := context.WithTimeout(p.t.Context(), testwait.Timeout)
	dir := p.conclave.agentFolder("4s")
	cmd := p.command(ctx, dir, binary, args...)
	out, err := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		p.t.Fatal(err)
	}
	defer func() {
		cancel()
		_ = cmd.Wait() // it was killed
	}()
	serials := map[string]bool{}
	for lines := bufio.NewScanner(out); len(serials) < 2; {
		if !lines.Scan() {
			p.t.Fatalf("the command has ended after %d certificates", len(serials))
		}
		p.t.Log(lines.Text())
		if lines.Text() != "reloaded" {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, "www.pem"))
		pair, unpaired := tls.X509KeyPair(text, text)
		if err := errors.Join(err, unpaired); err != nil {
			p.t.Fatal(err)
		}
		if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: root, DNSName: "www.example.com", CurrentTime: pair.Leaf.NotAfter}); err != nil {
			p.t.Fatal(err)
		}
		serials[pair.Leaf.SerialNumber.String()] = true
	}
}
