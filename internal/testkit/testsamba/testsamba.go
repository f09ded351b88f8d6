// Package testsamba runs Samba as an Active Directory domain controller for tests. Provisioning takes about 20 seconds.
//
// A domain controller listens on fixed ports, so it runs in a network namespace of its own, which has no interface. Clients reach its
// LDAP server through a loopback port that is relayed to its Unix socket.
package testsamba

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
)

// The names in the directory, which starts with two empty organizational units.
const (
	Domain = "corp.test"
	Base   = "DC=corp,DC=test"
	Staff  = "OU=Staff," + Base
	Groups = "OU=Groups," + Base
	Admin  = "CN=Administrator,CN=Users," + Base
	// Password is the password of Admin and of every User.
	Password = "Open-sesame-1"
)

// Server is a running domain controller. It accepts passwords only after StartTLS.
type Server struct {
	URL       string
	Authority string // the CA of its certificate, in PEM

	server *testserver.Server
	modify string
}

// Start starts a server for a test, or skips the test.
func Start(t testing.TB) *Server {
	t.Helper()
	samba, tool, unshare := testenv.Program(t, "samba"), testenv.Program(t, "samba-tool"), testenv.Program(t, "unshare")
	s := &Server{modify: testenv.Program(t, "ldbmodify")}
	if _, err := os.Stat("/usr/share/samba/setup/ad-schema"); err != nil {
		testenv.Missing(t, "samba-ad-provision")
	}
	if out, err := exec.Command(unshare, "--net", "true").CombinedOutput(); err != nil {
		t.Skipf("Samba needs permission to create a network namespace: %v: %s", err, out)
	}
	server, err := testserver.New("Samba", "root")
	testserver.Need(t, err)
	t.Cleanup(func() {
		// Samba has no signal after which it reports success.
		if err := server.Stop(os.Kill); err != nil {
			t.Error(err)
		}
	})
	s.server, s.Authority = server, server.Authority

	testserver.Need(t, server.Write("empty.conf", nil)) // instead of the machine's smb.conf
	testserver.Need(t, server.Run(unshare, "--net", tool, "domain", "provision", "--configfile=empty.conf",
		"--targetdir="+server.Path("."), "--realm="+Domain, "--domain=CORP", "--host-name=dc", "--server-role=dc", "--dns-backend=NONE",
		"--adminpass="+Password, "--option=vfs objects=dfs_samba4 acl_xattr xattr_tdb", "--option=log file="+server.Path("samba.log")))
	s.Change(t, "dn: "+Staff+"\nobjectClass: organizationalUnit\n\ndn: "+Groups+"\nobjectClass: organizationalUnit\n")

	args := []string{"--net", samba, "--interactive", "--model=single", "--configfile=" + server.Path("etc/smb.conf")}
	for _, option := range []string{"server services=ldap", "old password allowed period=0", "pid directory=" + server.Path("."),
		"ncalrpc dir=" + server.Path("ncalrpc"), "log file=" + server.Path("samba.log"), "tls cafile=" + server.Path(testserver.Certificate),
		"tls certfile=" + server.Path(testserver.Certificate), "tls keyfile=" + server.Path(testserver.Key)} {
		args = append(args, "--option="+option)
	}
	server.Network.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", server.Path("private/ldapi"))
	}
	testserver.Need(t, server.Start(func(ctx context.Context) error {
		conn, err := server.Network.Dial(ctx, "", "")
		if err != nil {
			return err
		}
		return conn.Close()
	}, unshare, args...))
	s.URL = "ldap://" + server.Relay(t, "127.0.0.1", nil)
	return s
}

// Change applies LDIF. An entry without a changetype is added.
func (s *Server) Change(t testing.TB, ldif string) {
	t.Helper()
	entries := strings.Split(strings.TrimSpace(ldif), "\n\n")
	for i, entry := range entries {
		if !strings.Contains(entry, "\nchangetype: ") {
			entries[i] = strings.Replace(entry, "\n", "\nchangetype: add\n", 1)
		}
	}
	testserver.Need(t, s.server.Write("change.ldif", []byte(strings.Join(entries, "\n\n")+"\n")))
	testserver.Need(t, s.server.Run(s.modify, "--configfile=etc/smb.conf", "--url=private/sam.ldb", "change.ldif"))
}

// Replace returns the LDIF that replaces an attribute, which is given as a line of LDIF.
func Replace(dn, line string) string {
	attribute, _, _ := strings.Cut(line, ":")
	return fmt.Sprintf("dn: %s\nchangetype: modify\nreplace: %s\n%s\n\n", dn, attribute, line)
}

// PasswordLine returns the line of LDIF that sets a password.
func PasswordLine(password string) string {
	var encoded []byte
	for _, unit := range utf16.Encode([]rune(`"` + password + `"`)) {
		encoded = binary.LittleEndian.AppendUint16(encoded, unit)
	}
	return "unicodePwd:: " + base64.StdEncoding.EncodeToString(encoded)
}

// User returns the LDIF of an enabled user with a sAMAccountName, and with further lines.
func User(dn, account string, lines ...string) string {
	return strings.Join(append([]string{"dn: " + dn, "objectClass: user", "sAMAccountName: " + account, "userAccountControl: 512",
		PasswordLine(Password)}, lines...), "\n") + "\n\n"
}

// Group returns the LDIF of a security group in Groups. Its members must exist.
func Group(cn string, members ...string) string {
	return fmt.Sprintf("dn: CN=%s,%s\nobjectClass: group\nmember: %s\n\n", cn, Groups, strings.Join(members, "\nmember: "))
}
