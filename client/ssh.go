package client

import (
	"context"
	"time"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// SSH issues and revokes OpenSSH certificates.
type SSH struct {
	c     *Client
	mount string
}

// At returns the same calls for another mount than "ssh".
func (s SSH) At(mount string) SSH { return SSH{s.c, mount} }

// An SSHRequest describes a certificate. The zero value is a user certificate with the role's defaults.
type SSHRequest struct {
	Host            bool     // a host certificate
	Principals      []string // user or host names
	TTL             time.Duration
	KeyID           string // what sshd logs, if the role allows choosing it
	CriticalOptions map[string]string
	Extensions      map[string]string
	WriteOptions
}

func (r SSHRequest) certType() string {
	if r.Host {
		return "host"
	}
	return "user"
}

// An SSHCertificate is a certificate in OpenSSH's format.
type SSHCertificate struct {
	Certificate  string
	SerialNumber string
	PrivateKey   Value // zero after Sign
}

// Sign issues a certificate for a public key in the format of authorized_keys.
func (s SSH) Sign(ctx context.Context, role, publicKey string, r SSHRequest) (SSHCertificate, error) {
	got, err := invokeStub(ctx, s.c, activity("signing an SSH key for", role), r.WriteOptions, conclavev1.NewSSHClient, conclavev1.SSHClient.Sign,
		&conclavev1.SignSSHKeyRequest{Mount: s.mount, Role: role, PublicKey: publicKey, CertType: r.certType(), ValidPrincipals: r.Principals,
			Ttl: optionalDuration(r.TTL), KeyId: r.KeyID, CriticalOptions: r.CriticalOptions, Extensions: r.Extensions})
	return SSHCertificate{Certificate: got.GetSignedKey(), SerialNumber: got.GetSerialNumber()}, err
}

// Issue generates an Ed25519 key and a certificate for it. The cluster does not store the key.
func (s SSH) Issue(ctx context.Context, role string, r SSHRequest) (SSHCertificate, error) {
	got, err := invokeStub(ctx, s.c, activity("issuing an SSH key for", role), r.WriteOptions, conclavev1.NewSSHClient, conclavev1.SSHClient.Issue,
		&conclavev1.IssueSSHKeyRequest{Mount: s.mount, Role: role, KeyType: "ed25519", CertType: r.certType(), ValidPrincipals: r.Principals,
			Ttl: optionalDuration(r.TTL), KeyId: r.KeyID, CriticalOptions: r.CriticalOptions, Extensions: r.Extensions})
	return SSHCertificate{got.GetSignedKey(), got.GetSerialNumber(), optionalText(got.GetPrivateKey())}, err
}

// Revoke adds a certificate to the key revocation list.
func (s SSH) Revoke(ctx context.Context, serialNumber string) error {
	_, err := invokeStub(ctx, s.c, activity("revoking the SSH certificate", serialNumber), WriteOptions{}, conclavev1.NewSSHClient,
		conclavev1.SSHClient.Revoke, &conclavev1.RevokeSSHRequest{Mount: s.mount, SerialNumber: serialNumber})
	return err
}

// CA returns the public key of the CA, in the format of authorized_keys.
func (s SSH) CA(ctx context.Context) (string, error) {
	got, err := invokeStub(ctx, s.c, "reading the SSH CA", WriteOptions{}, conclavev1.NewSSHClient, conclavev1.SSHClient.GetCA,
		&conclavev1.GetSSHCARequest{Mount: s.mount, Read: s.c.readOptions(Consistency{})})
	return got.GetPublicKey(), err
}
