package pkicmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine/internal/reload"
	"github.com/conclave-secrets/conclave/internal/command/renewal"
)

const renewManual = `Keep a certificate fresh on this host, and reload its server. The private key is generated here and
never leaves the host, so the token needs only update on MOUNT/sign/ROLE.

The certificate is replaced, with a new key, after about two thirds of its lifetime, or if it is
missing, lacks a requested name, does not match the key file, is not from a CA of the mount, is part
of an early renewal, or if it or a CA of its chain is revoked. The command after -- then runs,
without a shell. If that fails, it is retried, also by a later run.

--cert-file gets the certificate and its intermediates. If --key-file names the same file, that also
gets the key. Each file is replaced atomically, and an existing one keeps its owner and mode.

--pkcs12-file gets the key, the certificate and its intermediates as PKCS #12, for Java and Windows.
Use it with the two PEM files, or instead of them.

If the cluster cannot be asked whether a certificate is revoked, the command warns, and keeps it
until it is due. Without --once the command keeps running, and retries after failures.

` + cli.LoginManual

const statusTimeout = 5 * time.Second

// hostKeyTypes generate the keys that --key-type names.
var hostKeyTypes = map[string]func() (crypto.Signer, error){
	"ec-p256":  func() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) },
	"ec-p384":  func() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P384(), rand.Reader) },
	"rsa-2048": func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, 2048) },
	"rsa-3072": func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, 3072) },
	"rsa-4096": func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, 4096) },
	"ed25519": func() (crypto.Signer, error) {
		_, key, err := ed25519.GenerateKey(rand.Reader)
		return key, err
	},
}

// A hostRenewer keeps one certificate fresh.
type hostRenewer struct {
	inv   *cli.Invocation
	mount offer.MountFlag

	role, commonName, ttl, keyType string
	altNames                       []string
	ips                            []net.IP
	hostFiles
	reload []string
	once   bool

	interval time.Duration     // between checks
	own      *x509.Certificate // the last one that this process has received
	ownDue   time.Time
	received time.Time
	leased   bool // it is revoked with the token

	unchecked string // why the last check for a revocation has failed; "": it has not
}

func renewCommand(inv *cli.Invocation) *cobra.Command {
	r := &hostRenewer{inv: inv, interval: renewal.CheckInterval}
	cmd := &cobra.Command{
		Use:   "renew ROLE --common-name NAME --cert-file FILE --key-file FILE [-- COMMAND...]",
		Short: "Keep a certificate fresh on this host, and reload its server",
		Long:  renewManual,
		Example: `  conclave pki renew web --common-name www.example.com --cert-file www.crt --key-file www.key -- nginx -s reload
  conclave pki renew web --common-name www.example.com --cert-file www.pem --key-file www.pem --once
  conclave pki renew web --common-name www.example.com --pkcs12-file www.p12 --pkcs12-password-file password`,
		Args: func(cmd *cobra.Command, args []string) error {
			if dash := cmd.ArgsLenAtDash(); dash >= 0 {
				args = args[:dash]
			}
			return cli.ExactArgs("ROLE")(cmd, args)
		},
		RunE: func(_ *cobra.Command, args []string) error {
			r.role, r.reload = args[0], args[1:]
			if err := r.checkFlags(); err != nil {
				return err
			}
			return inv.WithCluster(r.run)
		},
	}
	inv.OwnLogin.Add(cmd)
	r.mount.Add(cmd, "pki")
	f := cmd.Flags()
	f.StringVar(&r.commonName, "common-name", "", "the certificate's main `NAME`")
	f.StringSliceVar(&r.altNames, "alt-names", nil, "further DNS `NAMES`, with commas between; may be repeated")
	f.IPSliceVar(&r.ips, "ip-sans", nil, "IP `ADDRESSES`, with commas between; may be repeated")
	f.StringVar(&r.ttl, "ttl", "", "the certificate's lifetime, a `DURATION` such as 72h (default: the role's)")
	f.StringVar(&r.keyType, "key-type", "", "`TYPE` of the key: "+strings.Join(show.SortedKeys(hostKeyTypes), ", ")+" (default: ec-p256, or else rsa-2048)")
	f.StringVar(&r.certFile, "cert-file", "", "write the certificate and its intermediates to `FILE`")
	f.StringVar(&r.keyFile, "key-file", "", "write the private key to `FILE`")
	f.StringVar(&r.pkcs12File, "pkcs12-file", "", "write the key, the certificate and its intermediates to `FILE` as PKCS #12")
	f.StringVar(&r.passwordFile, "pkcs12-password-file", "", "read the password of --pkcs12-file from `FILE`")
	f.BoolVar(&r.once, "once", false, "renew if that is due, and exit; for cron and systemd timers")
	cli.Complete(cmd, "key-type", show.SortedKeys(hostKeyTypes)...)
	return cmd
}

func (r *hostRenewer) checkFlags() (err error) {
	const hint = "See 'conclave pki renew --help'."
	switch {
	case r.role == "" || strings.Contains(r.role, "/"):
		return exit.UsageError("Name the mount with --mount.", "ROLE must be a name without a slash")
	case r.commonName == "" || (r.certFile == "") != (r.keyFile == "") || r.certFile == "" && r.pkcs12File == "":
		return exit.UsageError(hint, "--common-name, --cert-file and --key-file are required; --pkcs12-file can replace both files")
	case (r.pkcs12File == "") != (r.passwordFile == ""):
		return exit.UsageError(hint, "--pkcs12-file and --pkcs12-password-file need each other")
	case r.keyType != "" && hostKeyTypes[r.keyType] == nil:
		return exit.UsageError(hint, "--key-type is one of %s", strings.Join(show.SortedKeys(hostKeyTypes), ", "))
	}
	if len(r.reload) > 0 {
		if _, err := exec.LookPath(r.reload[0]); err != nil {
			return exit.UsageError("Pass the program and each argument as separate words.", "the reload command cannot run: %w", err)
		}
	}
	_, err = r.open(r.commonName)
	return err
}

func (r *hostRenewer) run(ctx context.Context, first *client.Client) (err error) {
	if r.once {
		_, err = r.round(ctx, first)
		if !r.leased {
			r.inv.LogOut(first)
		}
		return err
	}
	c, err := r.inv.Lasting(first)
	if err != nil {
		return err
	}
	if c != first {
		defer func() { err = errors.Join(err, c.Close()) }()
	}
	var due time.Time
	renewal.Loop{
		Round:        func(ctx context.Context) (err error) { due, err = r.round(ctx, c); return err },
		Wait:         func() time.Duration { return min(time.Until(due), r.interval) },
		LongestRetry: func() time.Duration { return r.interval },
		Warn:         r.inv.Warn,
	}.Run(ctx, c)
	return nil
}

// round renews the certificate if it is due, and reloads the server if that is outstanding.
func (r *hostRenewer) round(ctx context.Context, c *client.Client) (due time.Time, err error) {
	files, err := r.open(r.commonName)
	if err != nil {
		return due, err
	}
	// The marker outlives a failed reload and a crash, after which the files are new but the server has the old certificate.
	first := files.all[0].Path
	marker := filepath.Join(filepath.Dir(first), "."+filepath.Base(first)+".reload")
	installed := files.installed()
	if due = r.due(installed); !due.IsZero() {
		r.pace(installed.Leaves[0])
	}
	if !time.Now().Before(due) || r.mustReplace(ctx, c, installed) {
		// Writing it first also shows whether the folder is writable, before a certificate is issued in vain.
		_, statErr := os.Stat(marker)
		if err := os.WriteFile(marker, nil, 0o600); err != nil {
			return due, err
		}
		if err := r.renew(ctx, c, files); err != nil {
			if errors.Is(statErr, fs.ErrNotExist) {
				err = errors.Join(err, os.Remove(marker))
			}
			return due, err
		}
		due = r.ownDue
		r.pace(r.own)
		show.Tell(r.inv.Err, "", fmt.Sprintf("Wrote %s. It expires at %s, and is due at %s.", cmp.Or(r.certFile, r.pkcs12File),
			show.Stamp(r.own.NotAfter), show.Stamp(due.Truncate(time.Second))))
	}
	if _, err := os.Stat(marker); errors.Is(err, fs.ErrNotExist) {
		return due, nil
	}
	if err := r.runReload(ctx); err != nil {
		return due, err
	}
	return due, os.Remove(marker)
}

// pace checks a short-lived certificate more often, so that a renewal that has failed is repeated in time.
func (r *hostRenewer) pace(leaf *x509.Certificate) {
	start := leaf.NotBefore
	if leaf.Equal(r.own) {
		start = r.received
	}
	r.interval = min(max(leaf.NotAfter.Sub(start)/30, time.Second), renewal.CheckInterval)
}

// mustReplace is isOutdated. If the cluster cannot say, the certificate stays, with one warning for as long as the cause is the same.
func (r *hostRenewer) mustReplace(ctx context.Context, c *client.Client, installed renewal.Bundle) bool {
	outdated, err := r.isOutdated(ctx, c, installed)
	if err == nil {
		r.unchecked = ""
	} else if ctx.Err() == nil && err.Error() != r.unchecked {
		r.unchecked = err.Error()
		r.inv.Warn([]string{"the certificate stays, but may be revoked: the cluster could not be asked about it, so check the address, the token " +
			"and --mount: " + strings.ReplaceAll(r.unchecked, "\n", "; ")})
	}
	return outdated
}

// isOutdated reports whether the mount has revoked a certificate, asks for its renewal, or has no CA for it.
func (r *hostRenewer) isOutdated(ctx context.Context, c *client.Client, installed renewal.Bundle) (bool, error) {
	var status struct {
		Certificate string `json:"certificate"`
		Revoked     int64  `json:"revocation_time"`
		Early       bool   `json:"renew_early"`
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	leaf := installed.Leaves[0]
	serial := cmp.Or(strings.ReplaceAll(fmt.Sprintf("% x", leaf.SerialNumber.Bytes()), " ", "-"), "00")
	err := answers.Read(ctx, c, r.mount.In("cert", serial), nil, &status)
	switch {
	case err != nil && !errors.Is(err, client.ErrNotFound):
		return false, err
	case slices.ContainsFunc(renewal.ParseBundle([]byte(status.Certificate)).Leaves, leaf.Equal):
		return status.Revoked > 0 || status.Early, nil
	}
	good, err := r.hasIssuer(ctx, c, installed) // it is from elsewhere, or its role has no_store
	return err == nil && !good, err
}

// hasIssuer reports whether an issuer of the mount has signed a certificate, and its chain is intact.
func (r *hostRenewer) hasIssuer(ctx context.Context, c *client.Client, installed renewal.Bundle) (good bool, _ error) {
	all, err := issuersAt(ctx, c, r.mount.In("issuers"))
	if err != nil {
		return false, err
	}
	for _, i := range slices.Backward(all) {
		var issuer struct{ Certificate string }
		if err := answers.Read(ctx, c, r.mount.In("issuer", i.ID, "json"), nil, &issuer); err != nil {
			return false, err
		}
		cas := renewal.ParseBundle([]byte(issuer.Certificate)).CAs
		if len(cas) == 0 || !bytes.Equal(cas[0].RawSubject, installed.Leaves[0].RawIssuer) || installed.Leaves[0].CheckSignatureFrom(cas[0]) != nil {
			continue
		}
		if slices.ContainsFunc(installed.CAs, cas[0].Equal) { // the server sends this one, whatever others have the same key
			return !i.Broken, nil
		}
		good = good || !i.Broken
	}
	return good, nil
}

// due returns when the installed certificate must be replaced; zero: at once.
func (r *hostRenewer) due(installed renewal.Bundle) time.Time {
	names := append([]string{r.commonName}, r.altNames...)
	for _, ip := range r.ips {
		names = append(names, ip.String())
	}
	switch {
	case len(installed.Leaves) == 0:
		return time.Time{}
	case installed.Leaves[0].Equal(r.own): // even if the CA has left out a name: it would do so again
		return r.ownDue
	case !renewal.HasNames(installed.Leaves[0], names...):
		return time.Time{}
	}
	return dueWithChain(installed, time.Time{})
}

// dueWithChain is renewal.Due, or the end of a CA if that is earlier. A CA that had expired before the certificate was issued does not
// count, because each new certificate would then be due at once.
func dueWithChain(b renewal.Bundle, received time.Time) time.Time {
	due := renewal.Due(b.Leaves[0], received)
	for _, ca := range b.CAs {
		if end := ca.NotAfter; end.Before(due) && end.After(received) && end.After(b.Leaves[0].NotBefore) {
			due = end
		}
	}
	return due
}

func (r *hostRenewer) renew(ctx context.Context, c *client.Client, files *openFiles) error {
	instance, err := files.instance()
	if err != nil {
		return err
	}
	keyText, issued, err := r.request(ctx, c, cmp.Or(r.keyType, "ec-p256"), instance)
	if r.keyType == "" && errors.Is(err, client.ErrInvalid) { // roles require RSA unless they say otherwise
		first := err
		if keyText, issued, err = r.request(ctx, c, "rsa-2048", instance); err != nil && err.Error() != first.Error() {
			err = fmt.Errorf("with an ec-p256 key: %v; with an rsa-2048 key: %w", first, err)
		}
	}
	switch {
	case err != nil:
		return err
	case len(issued.Leaves) == 0 || (renewal.Bundle{Keys: [][]byte{keyText}}).KeyOf(issued.Leaves[0]) == nil:
		return errors.New("the response has no certificate for this key: check --mount")
	case time.Now().After(issued.Leaves[0].NotAfter):
		return errors.New("the new certificate has already expired: check this host's clock")
	}
	chain := renewal.PEM(issued.Leaves[0])
	for _, ca := range issued.CAs {
		if !bytes.Equal(ca.RawSubject, ca.RawIssuer) || ca.CheckSignatureFrom(ca) != nil { // clients have the root
			chain = append(chain, renewal.PEM(ca)...)
		}
	}
	if err := files.write(chain, keyText); err != nil {
		return err
	}
	r.own, r.received = issued.Leaves[0], time.Now()
	r.ownDue = dueWithChain(issued, r.received)
	return nil
}

// request generates a key, and has it signed.
func (r *hostRenewer) request(ctx context.Context, c *client.Client, keyType, instance string) (keyText []byte, issued renewal.Bundle, err error) {
	private, err := hostKeyTypes[keyType]()
	if err != nil {
		return nil, issued, err
	}
	// The role decides whether names come from the CSR or from the fields, so both have them.
	request, ips := &x509.CertificateRequest{Subject: pkix.Name{CommonName: r.commonName}, IPAddresses: r.ips}, []string{}
	for _, name := range r.altNames {
		request.DNSNames = append(request.DNSNames, renewal.ASCII(name))
	}
	for _, ip := range r.ips {
		ips = append(ips, ip.String())
	}
	csr, csrErr := x509.CreateCertificateRequest(rand.Reader, request, private)
	der, derErr := x509.MarshalPKCS8PrivateKey(private)
	if err := cmp.Or(csrErr, derErr); err != nil {
		return nil, issued, fmt.Errorf("making a certificate request: %w", err)
	}
	body := map[string]any{"csr": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr})), "common_name": r.commonName,
		"alt_names": strings.Join(request.DNSNames, ","), "ip_sans": strings.Join(ips, ","), "renewer": "conclave pki renew", "instance": instance}
	if r.ttl != "" {
		body["ttl"] = r.ttl
	}
	answer, err := c.Paths.Write(ctx, r.mount.In("sign", r.role), body, client.PathOptions{Lasting: true})
	if err != nil {
		return nil, issued, err
	}
	var signed struct {
		Certificate string   `json:"certificate"`
		Issuer      string   `json:"issuing_ca"`
		Chain       []string `json:"ca_chain"`
	}
	if err := answer.Decode(&signed); err != nil {
		return nil, issued, err
	}
	if r.leased = answer.LeaseID != ""; r.leased {
		r.inv.Warn([]string{"the role issues leases, so the certificate is revoked when the token expires; turn off its generate_lease"})
	}
	r.inv.Warn(answer.Warnings)
	issued = renewal.ParseBundle([]byte(strings.Join(append([]string{signed.Certificate, signed.Issuer}, signed.Chain...), "\n")))
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), issued, nil
}

func (r *hostRenewer) runReload(ctx context.Context) error {
	if len(r.reload) == 0 {
		return nil
	}
	if err := reload.Run(ctx, r.inv, r.reload); err != nil {
		return fmt.Errorf("the new certificate is written, but the reload command has failed: %w", err)
	}
	return nil
}
