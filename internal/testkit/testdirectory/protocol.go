package testdirectory

import (
	"context"
	"crypto/tls"
	"encoding/asn1"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
)

// Tags and result codes (RFC 4511). The tag of a response follows that of its request, except for a search.
const (
	tagText, tagEnumerated, tagSequence, tagSet = 0x04, 0x0a, 0x30, 0x31
	bindRequest, modifyRequest, extendedRequest = 0x60, 0x66, 0x77
	searchRequest, searchEntry, searchDone      = 0x63, 0x64, 0x65
	equalityFilter, presenceFilter              = 0xa3, 0x87

	success, protocolError, constraintViolation, noSuchObject            = 0, 2, 19, 32
	invalidCredentials, insufficientAccess, busy, unavailable, unwilling = 49, 50, 51, 52, 53
)

var (
	actions    = map[byte]string{bindRequest: "bind", searchRequest: "search", modifyRequest: "modify"}
	extensions = map[string]string{"1.3.6.1.4.1.1466.20037": "starttls", "1.3.6.1.4.1.4203.1.11.1": "passwd"}
	results    = map[int]int{http.StatusTooManyRequests: busy, http.StatusForbidden: insufficientAccess, http.StatusInternalServerError: unavailable}
)

// An element is one of BER. go-ldap encodes lengths as DER does, so encoding/asn1 can read its requests.
type element []byte

func encode(tag byte, content ...[]byte) []byte {
	p, _ := asn1.Marshal(slices.Concat(content...)) // bytes always encode
	p[0] = tag
	return p
}

func text(s string) []byte { return encode(tagText, []byte(s)) }

func (e element) content() []byte {
	var v asn1.RawValue
	_, _ = asn1.Unmarshal(e, &v) // a malformed element has no content
	return v.Bytes
}

func (e element) String() string { return string(e.content()) }

// at returns a child, or an element with the tag 0 if there is none.
func (e element) at(i int) element {
	var v asn1.RawValue
	for rest := e.content(); i >= 0; i-- {
		var err error
		if rest, err = asn1.Unmarshal(rest, &v); err != nil {
			return element{0, 0}
		}
	}
	return v.FullBytes
}

func receive(conn net.Conn) (element, error) {
	var message []byte
	read := func(n int) error {
		message = append(message, make([]byte, n)...)
		_, err := io.ReadFull(conn, message[len(message)-n:])
		return err
	}
	if err := read(2); err != nil {
		return nil, err
	}
	length := int(message[1])
	if length > 0x80 {
		if err := read(min(length-0x80, 3)); err != nil {
			return nil, err
		}
		length = 0
		for _, b := range message[2:] {
			length = length<<8 | int(b)
		}
	}
	err := read(length)
	return message, err
}

// A session is the state of a connection.
type session struct {
	*Server
	conn  net.Conn
	bound bool
}

func (s *Server) serve(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	c := &session{Server: s, conn: conn}
	s.Change(func() {
		if s.LDAPS {
			c.conn = tls.Server(conn, s.TLS)
		}
	})
	for {
		if message, err := receive(c.conn); err != nil || !c.respond(message.at(0), message.at(1)) {
			return
		}
	}
}

// respond reports whether the connection stays open.
func (c *session) respond(id, request element) bool {
	action, tag := actions[request[0]], request[0]+1
	switch request[0] {
	case extendedRequest:
		action = extensions[request.at(0).String()]
	case searchRequest:
		tag = searchDone
	}
	if action == "" { // such as an unbind
		return false
	}
	var entries [][]byte
	fault := c.Next(action)
	result := fault.Status
	switch fault.Kind {
	case testfault.Stall:
		return true
	case testfault.Replace:
		_, _ = io.WriteString(c.conn, fault.Body) // the client may be gone
		return false
	case testfault.Reject:
		if translated, ok := results[result]; ok {
			result = translated
		}
	default:
		c.Change(func() { entries, result = c.execute(action, request) })
	}
	var out []byte
	for _, operation := range append(entries, encode(tag, encode(tagEnumerated, []byte{byte(result)}), text(""), text("cAnArY"))) {
		out = append(out, encode(tagSequence, id, operation)...)
	}
	if fault.Kind == testfault.Truncate {
		out = out[:len(out)/2]
	}
	_, err := c.conn.Write(out)
	if action == "starttls" && result == success {
		c.Change(func() { c.conn = tls.Server(c.conn, c.TLS) })
	}
	return err == nil && fault.Kind != testfault.Truncate
}

func (c *session) execute(action string, request element) (entries [][]byte, result int) {
	switch {
	case action == "starttls" && c.TLS == nil:
		return nil, protocolError
	case action == "starttls":
		return nil, success
	case action == "bind":
		if c.bound = c.binds(request.at(1).String(), request.at(2).String()); !c.bound {
			return nil, invalidCredentials
		}
		return nil, success
	case !c.bound:
		return nil, insufficientAccess
	case action == "search":
		return c.search(request)
	case action == "passwd":
		fields := element(request.at(1).content()) // the DN and the new password
		return nil, c.setPassword(fields.at(0).String(), fields.at(1).String())
	}
	change := request.at(1).at(0).at(1)
	switch dn, value := request.at(0).String(), change.at(1).at(0).content(); change.at(0).String() {
	case "userPassword":
		return nil, c.setPassword(dn, string(value))
	case "unicodePwd":
		var units []uint16
		for ; len(value) > 1; value = value[2:] {
			units = append(units, binary.LittleEndian.Uint16(value))
		}
		if quoted := string(utf16.Decode(units)); len(quoted) > 1 && quoted[0] == '"' && quoted[len(quoted)-1] == '"' {
			return nil, c.setPassword(dn, quoted[1:len(quoted)-1])
		}
	}
	return nil, unwilling
}

func (s *Server) setPassword(dn, password string) int {
	switch e := s.entry(dn); {
	case e == nil:
		return noSuchObject
	case password == "" || s.History && e.Password == password:
		return constraintViolation
	default:
		e.Password = password
		return success
	}
}

// search returns all attributes of the entries, and knows no limits.
func (s *Server) search(request element) (entries [][]byte, result int) {
	base, alone, filter := normal(request.at(0).String()), request.at(1).String() == "\x00", request.at(6)
	if filter[0] != equalityFilter && filter[0] != presenceFilter {
		return nil, unwilling
	}
	result = noSuchObject
	for _, e := range s.Entries {
		if dn := normal(e.DN); dn != base && (alone || !strings.HasSuffix(dn, ","+base)) {
			continue
		}
		result = success
		if filter[0] == equalityFilter && !e.has(filter.at(0).String(), filter.at(1).String()) {
			continue
		}
		var attributes [][]byte
		for name, value := range e.Attributes {
			attributes = append(attributes, encode(tagSequence, text(name), encode(tagSet, text(value))))
		}
		entries = append(entries, encode(searchEntry, text(e.DN), encode(tagSequence, attributes...)))
	}
	return entries, result
}
