package agent

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

const knowsPeers = true

// peerUser returns the user who owns the other end of a loopback connection. A process may reach an IPv4 address through an IPv6
// socket, as Java does.
func peerUser(c net.Conn) (uid int, found bool) {
	from, to := c.RemoteAddr().(*net.TCPAddr).AddrPort(), c.LocalAddr().(*net.TCPAddr).AddrPort()
	for _, name := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, err := os.Open(name)
		if err != nil {
			continue // an unreadable table identifies no user
		}
		wide := strings.HasSuffix(name, "6")
		uid, found = owner(table, procAddress(from, wide), procAddress(to, wide))
		table.Close()
		if found {
			return uid, true
		}
	}
	return 0, false
}

// procAddress formats an address as in the kernel's /proc/net tables.
func procAddress(a netip.AddrPort, wide bool) (text string) {
	raw := a.Addr().Unmap().AsSlice()
	if wide {
		raw = new(a.Addr().As16())[:]
	}
	for word := range slices.Chunk(raw, 4) {
		text += fmt.Sprintf("%08X", binary.NativeEndian.Uint32(word))
	}
	return fmt.Sprintf("%s:%04X", text, a.Port())
}

// owner looks up a connection's user. A connection that its process has closed has no inode and appears to be root's, so it is
// ignored.
func owner(table io.Reader, from, to string) (uid int, found bool) {
	const uidColumn, inodeColumn = 7, 9
	for lines := bufio.NewScanner(table); lines.Scan(); {
		if !strings.Contains(lines.Text(), " "+from+" "+to+" ") {
			continue
		}
		if row := strings.Fields(lines.Text()); len(row) > inodeColumn && row[inodeColumn] != "0" {
			uid, err := strconv.Atoi(row[uidColumn])
			return uid, err == nil
		}
	}
	return 0, false
}
