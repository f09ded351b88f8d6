//go:build unix

package sshcmd

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

var emptyKRL = append([]byte("SSHKRL\n\x00\x00\x00\x00\x01"), make([]byte, 32)...)

// krlOf returns a KRL that revokes serial numbers of any CA.
func krlOf(serials ...uint64) []byte {
	section := func(kind byte, data []byte) []byte {
		return append([]byte{kind}, ssh.Marshal(struct{ Data []byte }{data})...)
	}
	var numbers []byte
	for _, s := range serials {
		numbers = binary.BigEndian.AppendUint64(numbers, s)
	}
	return slices.Concat(emptyKRL, section(1, append(make([]byte, 8), section(0x20, numbers)...)))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newKey(t *testing.T) (_ ssh.Signer, private string) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	signer, errSigner := ssh.NewSignerFromKey(key)
	block, errBlock := ssh.MarshalPrivateKey(key, "")
	must(t, errors.Join(errSigner, errBlock))
	return signer, string(pem.EncodeToMemory(block))
}

func lineOf(key ssh.Signer) string { return string(ssh.MarshalAuthorizedKey(key.PublicKey())) }

// A scriptedCA sends what a real mount never would. internal/e2e/process runs the commands against the real engine.
type scriptedCA struct {
	conclavev1.UnimplementedPathsServer

	mu     sync.Mutex // guards all fields
	signer ssh.Signer
	keys   string
	krl    []byte
	serial uint64
	alter  func(*ssh.Certificate)
	denied string // a prefix of paths
}

func (s *scriptedCA) CallOnce(ctx context.Context, r *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	return s.Call(ctx, r)
}

func (s *scriptedCA) Call(_ context.Context, r *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	reply := func(v any) (*conclavev1.CallPathResponse, error) {
		data, err := json.Marshal(v)
		return &conclavev1.CallPathResponse{Data: data}, err
	}
	switch path := r.GetPath(); {
	case s.denied != "" && strings.HasPrefix(path+"/", s.denied):
		return nil, clitest.Refuse(codes.PermissionDenied, conclavev1.Reason_REASON_DENIED)
	case path == "users/trust":
		return reply(map[string]any{"trusted_keys": "", "krl": emptyKRL})
	case path == "ssh/trust":
		return reply(map[string]any{"trusted_keys": s.keys, "krl": s.krl})
	case path == "ssh/trusted_keys", path == "ssh/krl":
		body := map[string][]byte{"ssh/trusted_keys": []byte(s.keys), "ssh/krl": s.krl}[path]
		return &conclavev1.CallPathResponse{Raw: &conclavev1.PathRaw{Body: body, ContentType: "text/plain"}}, nil
	case path != "ssh/sign/hosts":
		return nil, clitest.Refuse(codes.NotFound, conclavev1.Reason_REASON_NOT_FOUND)
	}
	var body map[string]string
	if err := json.Unmarshal(r.GetBody(), &body); err != nil {
		return nil, err
	}
	key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(body["public_key"]))
	if err != nil {
		return nil, err
	}
	s.serial++
	cert := &ssh.Certificate{Key: key, Serial: s.serial, CertType: ssh.HostCert, ValidPrincipals: strings.Split(body["valid_principals"], ","),
		ValidAfter: uint64(time.Now().Unix()), ValidBefore: uint64(time.Now().Add(time.Hour).Unix())}
	if s.alter != nil {
		s.alter(cert)
	}
	if err := cert.SignCert(rand.Reader, s.signer); err != nil {
		return nil, err
	}
	return reply(map[string]string{"signed_key": string(ssh.MarshalAuthorizedKey(cert))})
}

// A testHost is a folder with sshd's configuration. No sshd listens.
type testHost struct {
	t   *testing.T
	ca  *scriptedCA
	inv *cli.Invocation
	dir string
}

func newFolder(t *testing.T) *testHost {
	h := &testHost{t: t, ca: &scriptedCA{krl: emptyKRL}, dir: filepath.Join(t.TempDir(), "with space")}
	h.ca.signer, _ = newKey(t)
	h.ca.keys = lineOf(h.ca.signer)
	h.inv, _, _ = clitest.Reach(t, func(g *grpc.Server) { conclavev1.RegisterPathsServer(g, h.ca) })
	must(t, os.Mkdir(h.dir, 0o700))
	return h
}

const (
	include = "Include \"DIR/sshd_config.d/*.conf\"\n"
	hostKey = "HostKey \"DIR/ssh_host_ed25519_key\"\n"
	cert    = "ssh_host_ed25519_key-cert.pub"
)

func newHost(t *testing.T) *testHost {
	testenv.Program(t, "sshd", "/usr/sbin/sshd")
	if os.Getuid() == 0 {
		must(t, os.MkdirAll("/run/sshd", 0o755)) // its service unit would create it
	}
	h := newFolder(t)
	_, private := newKey(t)
	h.put("ssh_host_ed25519_key", private)
	h.configure(include + hostKey)
	return h
}

func (h *testHost) configure(text string) {
	h.put("sshd_config", strings.ReplaceAll(text, "DIR", h.dir))
}

func (h *testHost) path(name string) string { return filepath.Join(h.dir, name) }

func (h *testHost) put(name, text string) { must(h.t, os.WriteFile(h.path(name), []byte(text), 0o600)) }

// get returns "" for a missing file.
func (h *testHost) get(name string) string {
	text, err := os.ReadFile(h.path(name))
	if !errors.Is(err, os.ErrNotExist) {
		must(h.t, err)
	}
	return string(text)
}

func (h *testHost) script(change func(*scriptedCA)) {
	h.ca.mu.Lock()
	defer h.ca.mu.Unlock()
	change(h.ca)
}

func (h *testHost) execute(cmd *cobra.Command, failure string, args ...string) {
	h.t.Helper()
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(append([]string{}, args...))
	if err := cmd.Execute(); (err == nil) != (failure == "") || err != nil && !strings.Contains(err.Error(), failure) {
		h.t.Fatalf("got the error %v, want %q", err, failure)
	}
}

// setUp runs the command once, and checks its error and which files it changes. Its reload command appends to "reloads", and
// fails if "broken" exists.
func (h *testHost) setUp(failure string, changes []string, flags ...string) {
	h.t.Helper()
	files, before := []string{krlFile, caFile, cert, dropInFile, "reloads"}, map[string]string{}
	for _, name := range files {
		before[name] = h.get(name)
	}
	h.execute(hostCommand(h.inv), failure, slices.Concat([]string{"--once", "--dir", h.dir, "--name", "Web.example"}, flags,
		[]string{"--", "sh", "-c", `cd "$0" && [ ! -e broken ] && echo >>reloads`, h.dir})...)
	if got := slices.DeleteFunc(files, func(name string) bool { return h.get(name) == before[name] }); !slices.Equal(got, changes) {
		h.t.Fatalf("it has changed %v, want %v", got, changes)
	}
}

var (
	everything = []string{krlFile, caFile, cert, dropInFile, "reloads"}
	renewed    = []string{cert, "reloads"}
)

func TestFilesAreReplacedOnlyWhenNeeded(t *testing.T) {
	h := newHost(t)
	h.setUp("", everything)
	h.setUp("", nil)
	h.script(func(ca *scriptedCA) { ca.krl = krlOf(99) })
	h.setUp("", []string{krlFile})
	h.script(func(ca *scriptedCA) { ca.krl = krlOf(1) })
	h.setUp("", []string{krlFile, cert, "reloads"})
	h.setUp("", renewed, "--name", "db.example")
	h.setUp("", renewed)

	next, private := newKey(t)
	h.script(func(ca *scriptedCA) { ca.keys, ca.signer = ca.keys+lineOf(next), next })
	h.setUp("", []string{caFile})
	h.script(func(ca *scriptedCA) { ca.keys = lineOf(next) })
	h.setUp("", []string{caFile, cert, "reloads"})
	h.put("ssh_host_ed25519_key", private)
	h.setUp("", renewed)

	h.put(cert, "damaged")
	h.script(func(ca *scriptedCA) { ca.alter = func(c *ssh.Certificate) { c.ValidAfter -= 3 * 3600 } })
	h.setUp("", renewed)
	h.script(func(ca *scriptedCA) { ca.alter = nil })
	h.setUp("", renewed) // it was due
	h.put(dropInFile, "damaged")
	h.setUp("", []string{dropInFile, "reloads"})
	h.setUp("", []string{krlFile, caFile}, "--mount", "users", "--host-mount", "ssh")
}

func TestTheLastGoodFileStays(t *testing.T) {
	untrusted, _ := newKey(t)
	altered := func(alter func(*ssh.Certificate)) func(*scriptedCA) { return func(ca *scriptedCA) { ca.alter = alter } }
	for failure, change := range map[string]func(*scriptedCA){
		"checking the revocation list": func(ca *scriptedCA) { ca.krl = append(krlOf(7), '\n') },
		"ssh-keygen":                   func(ca *scriptedCA) { ca.krl = nil },
		"line 2 is not":                func(ca *scriptedCA) { ca.keys += "<html>" },
		"ssh/trust":                    func(ca *scriptedCA) { ca.denied = "ssh/" },
		"is not trusted":               func(ca *scriptedCA) { ca.signer = untrusted },
		"it is revoked":                altered(func(c *ssh.Certificate) { c.Serial = 99 }),
		"for this key":                 altered(func(c *ssh.Certificate) { c.Key = untrusted.PublicKey() }),
		"not a host certificate":       altered(func(c *ssh.Certificate) { c.CertType = ssh.UserCert }),
		"other names":                  altered(func(c *ssh.Certificate) { c.ValidPrincipals = []string{"other"} }),
		"this host's clock":            altered(func(c *ssh.Certificate) { c.ValidAfter, c.ValidBefore = 1, 2 }),
		"critical options":             altered(func(c *ssh.Certificate) { c.CriticalOptions = map[string]string{"force-command": "id"} }),
	} {
		t.Run(failure, func(t *testing.T) {
			h := newHost(t)
			h.script(func(ca *scriptedCA) { ca.krl = krlOf(99) })
			h.setUp("", everything)
			h.script(change)
			h.setUp(failure, nil, "--name", "db.example")
		})
	}
}

func TestNoFailureHoldsBackARevocation(t *testing.T) {
	h := newHost(t)
	h.setUp("", everything)
	h.configure("Nonsense yes\n" + hostKey)
	h.script(func(ca *scriptedCA) { ca.krl, ca.denied = krlOf(1), "ssh/sign" })
	h.setUp("ssh/sign/hosts", []string{krlFile})
}

func TestAHostWithARejectedLoginStillGetsRevocations(t *testing.T) {
	h := newHost(t)
	next, _ := newKey(t)
	h.script(func(ca *scriptedCA) { ca.denied = "ssh/trust/" })
	h.setUp("ssh/trust", nil)
	h.script(func(ca *scriptedCA) { ca.denied = "" })
	h.setUp("", everything)
	h.script(func(ca *scriptedCA) { ca.krl, ca.keys, ca.denied = krlOf(1), ca.keys+lineOf(next), "ssh/trust/" })
	h.setUp("ssh/trust", []string{krlFile, caFile})
	h.script(func(ca *scriptedCA) { ca.krl = krlOf(2)[:50] })
	h.setUp("checking the revocation list", nil)
}

// sshd would exit during a reload with a broken configuration.
func TestAReloadWaitsUntilItCanSucceed(t *testing.T) {
	h := newHost(t)
	h.put("broken", "")
	h.setUp("reload command has failed", everything[:4])
	must(t, os.Remove(h.path("broken")))
	h.configure(include + hostKey + "Nonsense yes\n")
	h.setUp("Nonsense", nil)
	h.configure(include + hostKey)
	h.setUp("", []string{"reloads"})
}

func TestTheDropInHidesNoOtherSetting(t *testing.T) {
	former, private := newKey(t)
	for failure, config := range map[string]string{
		"--extra-ca":            include + hostKey + `TrustedUserCAKeys "DIR/former.pub"`,
		"remove RevokedKeys":    include + hostKey + `RevokedKeys "DIR/former.pub"`,
		"the first line":        hostKey,
		"not use the host key":  include + `HostKey "DIR/other"`,
		"nothing would renew":   include + hostKey + `HostCertificate "DIR/copy"`,
		"rejects its configura": include + hostKey + "Nonsense yes",
	} {
		t.Run(failure, func(t *testing.T) {
			h := newHost(t)
			h.setUp("", everything)
			must(t, os.Remove(h.path(dropInFile)))
			h.put("former.pub", "# the former CA\r\n"+lineOf(former))
			h.put("other", private)
			h.put("copy", h.get(cert))
			h.configure(config + "\n")
			h.setUp(failure, nil)
			if failure == "--extra-ca" {
				h.setUp("", []string{caFile, dropInFile, "reloads"}, "--extra-ca", h.path("former.pub"))
			}
		})
	}
}

func TestTheFirstRunKeepsAnotherCAInTheSameFile(t *testing.T) {
	h := newHost(t)
	former, _ := newKey(t)
	h.put(caFile, lineOf(former))
	h.setUp("a key of another CA", []string{krlFile})
	h.put("former.pub", lineOf(former))
	h.setUp("", everything[1:], "--extra-ca", h.path("former.pub"))
}

func TestADeletedKRLIsRestoredWithoutTheCluster(t *testing.T) {
	h := newHost(t)
	running := &host{inv: h.inv, dir: h.dir, reload: []string{"true"}}
	running.mount.Path = "ssh"
	running.role = hostRole
	must(t, running.checkFlags())
	must(t, h.inv.WithCluster(func(ctx context.Context, c *client.Client) error {
		must(t, running.round(ctx, c))
		h.script(func(ca *scriptedCA) { ca.denied = "ssh/" })
		must(t, os.Remove(h.path(krlFile)))
		if err := running.round(ctx, c); !errors.Is(err, client.ErrDenied) || h.get(krlFile) != string(emptyKRL) {
			t.Errorf("got %v, and the KRL %q", err, h.get(krlFile))
		}
		return nil
	}))
}

func TestKnownHostsChangesOnlyItsOwnLines(t *testing.T) {
	h := newFolder(t)
	first := h.ca.signer
	second, _ := newKey(t)
	entry := func(pattern string, key ssh.Signer) string {
		return "@cert-authority " + pattern + ",[" + pattern + "]:* " + strings.TrimSpace(lineOf(key)) + " conclave:ssh\n"
	}
	others := "# mine\r\n@cert-authority *.example " + lineOf(first) + entry("*.test", first) + "web " + lineOf(second)
	h.put("known", strings.TrimSuffix(others, "\n"))
	for _, keys := range [][]ssh.Signer{{first}, {first}, {first, second}, {second}, {}} {
		want, text := others, ""
		for _, key := range keys {
			want, text = want+entry("*.example", key), text+lineOf(key)
		}
		h.script(func(ca *scriptedCA) { ca.keys = text })
		h.execute(knownHostsCommand(h.inv), "", "*.Example", "--file", h.path("known"))
		if h.get("known") != want {
			t.Fatalf("got\n%s\nwant\n%s", h.get("known"), want)
		}
	}
	for _, args := range [][]string{nil, {"a b"}, {"a\nb"}, {"!a"}} {
		h.execute(knownHostsCommand(h.inv), "name hosts", append(args, "--file", h.path("known"))...)
	}
	h.script(func(ca *scriptedCA) { ca.keys = "<html>" })
	h.execute(knownHostsCommand(h.inv), "cannot be used", "*.test", "--file", h.path("known"))
}

func TestKnownHostsSavesOnlyAGoodKRL(t *testing.T) {
	testenv.Program(t, "ssh-keygen")
	h := newFolder(t)
	args := []string{"*.example", "--file", h.path("known"), "--krl-file", h.path("krl")}
	h.execute(knownHostsCommand(h.inv), "", args...)
	h.script(func(ca *scriptedCA) { ca.krl = krlOf(1)[:50] })
	h.execute(knownHostsCommand(h.inv), "checking the revocation list", args...)
	if h.get("krl") != string(emptyKRL) {
		t.Errorf("got the KRL %q", h.get("krl"))
	}
}

// The KRL of a login does not hide the user's own RevokedHostKeys, in either format.
func TestALoginKeepsTheUsersRevocations(t *testing.T) {
	program, h := testenv.Program(t, "ssh"), newFolder(t)
	own, _ := newKey(t)
	other, _ := newKey(t)
	signed := &ssh.Certificate{Key: other.PublicKey(), Serial: 7, CertType: ssh.HostCert, ValidPrincipals: []string{"web"}}
	h.put("list", lineOf(own))
	_, err := runTool(t.Context(), "ssh-keygen", "-k", "-f", h.path("binary"), h.path("list"))
	must(t, err)
	must(t, signed.SignCert(rand.Reader, h.ca.signer))
	for _, name := range []string{"list", "binary"} {
		must(t, writeRevokedHosts(h.path("krl"), krlOf(7), program, []string{"localhost", "-F", "none", "-o", `RevokedHostKeys="` + h.path(name) + `"`}))
		for i, key := range []ssh.PublicKey{own.PublicKey(), signed, other.PublicKey()} {
			if revoked, err := queryKRL(t.Context(), h.dir, []byte(h.get("krl")), key); err != nil || revoked != (i < 2) {
				t.Errorf("%s, key %d: revoked is %t: %v", name, i, revoked, err)
			}
		}
	}
}

// The real sshd needs /run/sshd, which other tests share. So a script asks for another directory, in sshd's words.
func TestHostBeforeTheFirstStartOfSSHD(t *testing.T) {
	dir := t.TempDir()
	h := &host{sshd: filepath.Join(dir, "sshd")}
	must(t, exec.Command("sh", "-c", `printf %s "$1" >"$0" && chmod +x "$0"`, h.sshd,
		"#!/bin/sh\n[ -d $0.run ] || { echo Missing privilege separation directory: $0.run >&2; exit 255; }").Run())
	_, err := h.settings(t.Context())
	must(t, err)
}
