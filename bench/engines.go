package main

import "context"

// An engineWorkload repeats one write to a mount of its own. All keys are elliptic, except that of encrypt.
type engineWorkload struct {
	part, name string
	kind       string      // of the mount
	setup      [][2]string // writes: path and body
	path       string
	body       []byte
}

// benchInput is 96 bytes in base64.
const benchInput = "eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4" + "eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4eHh4"

var engineWorkloads = []engineWorkload{
	{"encrypt", "transit encrypt", "transit", [][2]string{{"keys/k", `{}`}}, "encrypt/k", []byte(`{"plaintext": "` + benchInput + `"}`)},
	{"sign", "transit sign, P-256", "transit", [][2]string{{"keys/k", `{"type": "ecdsa-p256"}`}}, "sign/k", []byte(`{"input": "` + benchInput + `"}`)},
	{"pki", "PKI issue, P-256", "pki", [][2]string{
		{"root/generate/internal", `{"common_name": "Bench CA", "key_type": "ec", "key_bits": 256, "ttl": "720h"}`},
		{"roles/web", `{"allowed_domains": "example.com", "allow_subdomains": true, "key_type": "ec", "key_bits": 256, "ttl": "1h"}`},
	}, "issue/web", []byte(`{"common_name": "www.example.com"}`)},
	sshWorkload("ssh", "SSH sign, Ed25519", ""),
	sshWorkload("ssh-no-store", "SSH sign with no_store", `"no_store": true, `), // Vault ignores the field, and never stores a certificate
}

func sshWorkload(part, name, moreOfRole string) engineWorkload {
	return engineWorkload{part, name, "ssh", [][2]string{
		{"config/ca", `{"generate_signing_key": true, "key_type": "ssh-ed25519"}`},
		{"roles/user", `{` + moreOfRole + `"key_type": "ca", "allow_user_certificates": true, "allowed_users": "deploy", "default_user": "deploy", "ttl": "1h"}`},
	}, "sign/user", []byte(`{"public_key": "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILaUzP4D21J68oifFhQeqmHkx9wguF5XJt86EiBK//2x"}`)}
}

func (e engineWorkload) mount(h *vaultAPI) string { return h.policy + "-" + e.part }

func (e engineWorkload) populate(ctx context.Context, h *vaultAPI, root string) error {
	return h.adminSession(ctx, root, func(s *adminSession) {
		s.do("POST", "sys/mounts/"+e.mount(h), `{"type": "`+e.kind+`"}`, nil)
		for _, write := range e.setup {
			s.do("POST", e.mount(h)+"/"+write[0], write[1], nil)
		}
	})
}

func (e engineWorkload) clear(ctx context.Context, h *vaultAPI, root string) error {
	return h.adminSession(ctx, root, func(s *adminSession) { s.do("DELETE", "sys/mounts/"+e.mount(h), "", nil) })
}

func (e engineWorkload) request(h *vaultAPI, w *httpConn, _, _ int) (int, error) {
	code, _, err := w.exchange("POST", e.mount(h)+"/"+e.path, h.token, e.body)
	return code, err
}
