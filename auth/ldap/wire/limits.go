package wire

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
)

// Limits on responses. go-ldap's own are process-wide, allow 2 GiB for each message, and do not count elements. Its
// decoder allocates for every element, and copies a message once for each level of nesting.
const (
	maxBytes        = 8 << 20  // on one connection
	maxElements     = 1 << 16  // in one message
	maxNesting      = 8        // a search entry needs 4 levels
	maxControlBytes = 64 << 10 // go-ldap decodes the BER inside a control's value, which wellFormed does not see
)

// BER and LDAP tags (RFC 4511, appendix B).
const (
	tagInteger       = 0x02
	tagEnumerated    = 0x0a
	tagSequence      = 0x30
	bindRequest      = 0x60
	bindResponse     = 0x61
	searchRequest    = 0x63
	searchEntry      = 0x64
	searchDone       = 0x65
	modifyRequest    = 0x66
	modifyResponse   = 0x67
	searchReference  = 0x73
	extendedRequest  = 0x77
	extendedResponse = 0x78
)

var responsesTo = map[byte][]byte{
	bindRequest:     {bindResponse},
	searchRequest:   {searchEntry, searchReference, searchDone},
	modifyRequest:   {modifyResponse},
	extendedRequest: {extendedResponse},
}

// ErrMalformed reports a response that is not LDAP, or exceeds a limit.
var ErrMalformed = errors.New("its response is not valid LDAP, or is larger than 8 MiB")

// A checkedConn lies between TLS and go-ldap. It passes on only responses that are within the limits and match the last
// request. It also records the first error, of which go-ldap keeps only the text.
type checkedConn struct {
	net.Conn

	// Owned by go-ldap's reader goroutine.
	in        *bufio.Reader
	remaining int          // of maxBytes
	checked   bytes.Buffer // what go-ldap may read
	tlsNext   bool         // the response to StartTLS has arrived, so further bytes are not for this reader

	mu      sync.Mutex // guards the fields below
	request envelope
	upgrade bool // the request is StartTLS
	err     error
}

// Close implements net.Conn. It leaves the connection to the caller of New.
func (*checkedConn) Close() error { return nil }

// Write implements net.Conn. go-ldap writes one whole request in each call.
func (c *checkedConn) Write(p []byte) (int, error) {
	request, err := parseEnvelope(p)
	if err != nil {
		return 0, c.fail(err)
	}
	c.mu.Lock()
	c.request = request
	c.mu.Unlock()
	n, err := c.Conn.Write(p)
	if err != nil {
		return n, c.fail(err)
	}
	return n, nil
}

// Read implements net.Conn.
func (c *checkedConn) Read(p []byte) (int, error) {
	if c.checked.Len() == 0 && !c.tlsNext {
		if err := c.receive(); err != nil {
			c.checked.Reset()
			return 0, c.fail(err)
		}
	}
	return c.checked.Read(p)
}

// fail records err unless there is an earlier error, and returns the first.
func (c *checkedConn) fail(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = cmp.Or(c.err, err)
	return c.err
}

// receive reads one message into c.checked.
func (c *checkedConn) receive() error {
	header, err := c.in.Peek(maxHeaderBytes) // every message is longer
	if err != nil {
		return err
	}
	_, size, ok := bounds(header, c.remaining)
	if !ok || header[0] != tagSequence {
		return ErrMalformed
	}
	c.remaining -= size
	if _, err := io.CopyN(&c.checked, c.in, int64(size)); err != nil {
		return err
	}
	response, err := parseEnvelope(c.checked.Bytes())
	if err != nil || !wellFormed(c.checked.Bytes(), maxNesting, new(maxElements)) {
		return ErrMalformed
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if response.id != c.request.id || !slices.Contains(responsesTo[c.request.operation], response.operation) {
		return ErrMalformed
	}
	c.tlsNext = c.upgrade
	return nil
}

// An envelope identifies a message.
type envelope struct {
	id        string // big-endian, without leading zeros
	operation byte
}

func parseEnvelope(message []byte) (envelope, error) {
	body, _, hasBody := cutElement(message)
	id, operation, hasID := cutElement(body)
	_, controls, hasOperation := cutElement(operation)
	if !hasBody || !hasID || !hasOperation || len(controls) > maxControlBytes {
		return envelope{}, ErrMalformed
	}
	return envelope{string(bytes.TrimLeft(id, "\x00")), operation[0]}, nil
}

// wellFormed reports whether p is a series of BER elements within the limits. It subtracts their number from *elements.
func wellFormed(p []byte, depth int, elements *int) bool {
	const constructed = 0x20
	for len(p) > 0 {
		content, rest, ok := cutElement(p)
		switch *elements--; {
		case !ok, *elements < 0, depth == 0,
			(p[0] == tagEnumerated || p[0] == tagInteger) && (len(content) == 0 || len(content) > 4), // go-ldap would read the result code 0, success
			p[0]&constructed != 0 && !wellFormed(content, depth-1, elements):
			return false
		}
		p = rest
	}
	return true
}

// cutElement returns the content of the first element in p, and what follows it.
func cutElement(p []byte) (content, rest []byte, ok bool) {
	start, end, ok := bounds(p, len(p))
	return p[start:end], p[end:], ok
}

// maxHeaderBytes is the size of a tag and the longest length.
const maxHeaderBytes = 6

// bounds locates the content of the element that p begins with, which must end within limit bytes. LDAP has only
// one-byte tags and definite lengths (RFC 4511, section 5.1). encoding/asn1 rejects Active Directory's padded lengths.
func bounds(p []byte, limit int) (start, end int, ok bool) {
	if len(p) < 2 || p[0]&0x1f == 0x1f || p[1] == 0x80 {
		return 0, 0, false
	}
	start, length := 2, int64(p[1])
	if length > 0x80 {
		if start, length = 2+int(length-0x80), 0; start > min(len(p), maxHeaderBytes) {
			return 0, 0, false
		}
		for _, b := range p[2:start] {
			length = length<<8 | int64(b)
		}
	}
	if length > int64(limit-start) {
		return 0, 0, false
	}
	return start, start + int(length), true
}
