package places

import (
	"errors"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

func numbered(n int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(n)}) }

// An address gets no more than its limit, and released slots can be taken again.
func TestOneAddressIsBounded(t *testing.T) {
	p, a := New(100, 10, nil), numbered(1)
	for i := range 10 {
		if err := p.Take(a); err != nil {
			t.Fatalf("place %d: %v", i, err)
		}
	}
	if err := p.Take(a); !errors.Is(err, ErrAddress) {
		t.Errorf("the eleventh: %v", err)
	}
	p.Leave(a)
	if err := p.Take(a); err != nil {
		t.Errorf("after one has left: %v", err)
	}
}

// When three addresses have taken all that they can, others still get slots.
func TestOthersFindRoom(t *testing.T) {
	const most = 4096
	p := New(most, most, nil)
	for greedy := range 3 {
		has := 0
		for p.Take(numbered(greedy)) == nil {
			has++
		}
		if has == 0 || greedy == 0 && has < most*7/8 {
			t.Fatalf("address %d got %d places of %d", greedy, has, most)
		}
	}
	for i := range 7 {
		if err := p.Take(numbered(100 + i)); err != nil {
			t.Errorf("late address %d: %v", i, err)
		}
	}
	if all := New(1, 1, nil); all.Take(numbered(1)) != nil || !errors.Is(all.Take(numbered(2)), ErrAll) {
		t.Error("one place is not one place")
	}
}

// served accepts connections and reads from each until it ends, as a server does.
func served(t *testing.T, p *Places, around func(net.Listener) net.Listener) (address string) {
	t.Helper()
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { raw.Close() })
	l := p.Listen(around(raw))
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				for b := make([]byte, 1); ; {
					if _, err := c.Read(b); err != nil {
						return
					}
					if _, err := c.Write(b); err != nil {
						return
					}
				}
			}()
		}
	}()
	return raw.Addr().String()
}

// dial connects from a loopback address, sends first, and reports whether it is served.
func dial(t *testing.T, from, address, first string) (net.Conn, bool) {
	t.Helper()
	c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(testwait.Timeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write([]byte(first + "x")); err != nil {
		return c, false
	}
	_, err = c.Read(make([]byte, 1))
	var late net.Error
	if errors.As(err, &late) && late.Timeout() {
		t.Fatal("neither served nor refused")
	}
	return c, err == nil
}

// Connections above the limit are closed, other addresses are still served, and closing a connection frees its slot. A rejected
// one takes none.
func TestConnectionsAreBounded(t *testing.T) {
	refused := make(chan error, 100)
	p := New(100, 3, func(_ netip.Addr, why error) { refused <- why })
	address := served(t, p, func(l net.Listener) net.Listener { return l })
	var first net.Conn
	for i := range 3 {
		c, ok := dial(t, "127.0.0.1", address, "")
		if !ok {
			t.Fatalf("connection %d was refused", i)
		}
		first = c
	}
	for range 5 {
		if _, ok := dial(t, "127.0.0.1", address, ""); ok {
			t.Error("a connection above the bound is served")
		}
		if why := <-refused; !errors.Is(why, ErrAddress) {
			t.Errorf("refused with %v", why)
		}
	}
	other, ok := dial(t, "127.0.0.2", address, "")
	if !ok {
		t.Error("another address is refused")
	}
	first.Close()
	other.Close()
	testwait.Equal(t, "the slots that are taken", 2, p.Taken)
	if _, ok := dial(t, "127.0.0.1", address, ""); !ok {
		t.Error("the place of a connection that has ended did not come back")
	}
}

// Clients behind a load balancer that uses the PROXY protocol are limited separately.
func TestClientsBehindABalancer(t *testing.T) {
	p := New(100, 1, nil)
	address := served(t, p, func(l net.Listener) net.Listener { return &proxyproto.Listener{Listener: l} })
	as := func(client string) string {
		header, err := proxyproto.HeaderProxyFromAddrs(1, &net.TCPAddr{IP: net.ParseIP(client), Port: 4711},
			&net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 8200}).Format()
		if err != nil {
			t.Fatal(err)
		}
		return string(header)
	}
	for _, c := range []struct {
		client string
		ok     bool
	}{{"192.0.2.7", true}, {"192.0.2.7", false}, {"192.0.2.8", true}} {
		if _, ok := dial(t, "127.0.0.1", address, as(c.client)); ok != c.ok {
			t.Errorf("%s is served: %v", c.client, ok)
		}
	}
}
