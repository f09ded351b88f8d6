// Package wire adapts go-ldap to Conclave: StartTLS, simple binds, paged searches and password changes, one request at a time. It adds limits
// on responses, and errors that quote nothing from the server. It follows no referral, because that would send a password
// to a server that nobody has configured.
//
// Start at Conn.
package wire

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/go-ldap/ldap/v3"
)

// A Result is an LDAP error code. The server's message is omitted, because it may quote the request.
type Result int

// The results that callers tell apart (RFC 4511, appendix A).
const (
	SizeLimitExceeded       Result = 4
	StrongerAuthRequired    Result = 8
	Referral                Result = 10
	ConfidentialityRequired Result = 13
	ConstraintViolation     Result = 19
	NoSuchObject            Result = 32
	InvalidDN               Result = 34
	InappropriateAuth       Result = 48
	InvalidCredentials      Result = 49
	InsufficientAccess      Result = 50
	Unwilling               Result = 53
)

func (r Result) Error() string {
	switch r {
	case SizeLimitExceeded:
		return "too many entries match for the server's or Conclave's limit"
	case ldap.LDAPResultAdminLimitExceeded:
		return "the search exceeds an administrative limit: check max_page_size and the server's size limits"
	case StrongerAuthRequired, ConfidentialityRequired:
		return "it demands TLS: use ldaps:// or starttls"
	case NoSuchObject:
		return "no such entry"
	case InvalidCredentials:
		return "it rejected the name or the password"
	}
	return fmt.Sprintf("it returned LDAP result %d", int(r))
}

// A Conn is a connection to a server. The caller sets deadlines on the underlying net.Conn and closes it, which also
// cancels a request and ends go-ldap's goroutines.
type Conn struct {
	conn    net.Conn
	checked *checkedConn
	client  *ldap.Conn // nil until a request needs it, because it would read the bytes of a TLS handshake
}

// New speaks LDAP on conn.
func New(conn net.Conn) *Conn { return &Conn{conn: conn} }

func (c *Conn) started() *ldap.Conn {
	if c.client == nil {
		c.checked = &checkedConn{Conn: c.conn, in: bufio.NewReader(c.conn), remaining: maxBytes}
		c.client = ldap.NewConn(c.checked, false)
		c.client.Start()
	}
	return c.client
}

// translate turns an error of go-ldap into a Result, an error of the connection, or ErrMalformed.
func (c *Conn) translate(err error) error {
	var result *ldap.Error
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ldap.ErrSizeLimitExceeded):
		return SizeLimitExceeded
	case errors.As(err, &result) && (result.ResultCode < ldap.ErrorNetwork || result.ResultCode > ldap.ErrorEmptyPassword):
		return Result(result.ResultCode)
	}
	return c.checked.fail(ErrMalformed)
}

// Secure starts TLS before the first request, as for ldaps://.
func (c *Conn) Secure(ctx context.Context, cfg *tls.Config) error {
	if c.client != nil {
		return errors.New("the connection is already in use: call StartTLS")
	}
	secure := tls.Client(c.conn, cfg)
	c.conn = secure
	return secure.HandshakeContext(ctx)
}

// StartTLS upgrades the connection, and discards any plaintext that it has buffered. go-ldap's StartTLS would hide the
// messages from checkedConn, and the type of a certificate error from the caller.
func (c *Conn) StartTLS(ctx context.Context, cfg *tls.Config) error {
	client := c.started()
	c.checked.mu.Lock()
	c.checked.upgrade = true
	c.checked.mu.Unlock()
	_, err := client.Extended(ldap.NewExtendedRequest("1.3.6.1.4.1.1466.20037", nil))
	c.client = nil // it closes itself, because checkedConn reports EOF after this response
	if err != nil {
		return c.translate(err)
	}
	return c.Secure(ctx, cfg)
}

// Bind authenticates with a password. It rejects an empty one, because servers treat that as an anonymous bind and report success
// (RFC 4513, section 5.1.2). Some also truncate a password at its first zero byte.
func (c *Conn) Bind(dn, password string) error {
	if dn == "" || password == "" || strings.Contains(password, "\x00") {
		return InvalidCredentials
	}
	return c.translate(c.started().Bind(dn, password))
}

// SetPassword sets an entry's password with the Password Modify operation (RFC 3062), so that the server hashes it.
func (c *Conn) SetPassword(dn, password string) error {
	_, err := c.started().PasswordModify(ldap.NewPasswordModifyRequest(dn, "", password))
	return c.translate(err)
}

// Replace replaces the values of an attribute.
func (c *Conn) Replace(dn, attribute, value string) error {
	request := ldap.NewModifyRequest(dn, nil)
	request.Replace(attribute, []string{value})
	return c.translate(c.started().Modify(request))
}

// Anonymous drops the privileges of earlier binds.
func (c *Conn) Anonymous() error { return c.translate(c.started().UnauthenticatedBind("")) }

const (
	// Any is the filter that every entry matches.
	Any = "(objectClass=*)"
	// NoAttributes, as the only attribute of a Search, requests only the names of entries.
	NoAttributes = "1.1"
)

// A Search asks for entries.
type Search struct {
	Base       string
	Alone      bool // only the entry Base, and none below it
	Deref      int  // how aliases are followed: 0 to 3
	Filter     string
	Attributes []string
	Limit      int // with more entries, the search fails with SizeLimitExceeded
	PageSize   int // entries in each page (RFC 2696); 0: pages are used only if the server truncates the result
}

// An Entry is what a search has found.
type Entry struct {
	DN     string
	values map[string][]string // by the attribute's name in lower case
	names  []string            // of the attributes, as the server spells them
}

// Spells reports whether the server has returned an attribute with exactly this name.
func (e Entry) Spells(attribute string) bool { return slices.Contains(e.names, attribute) }

// Values returns the values of an attribute, whose name is case-insensitive.
func (e Entry) Values(attribute string) []string { return e.values[strings.ToLower(attribute)] }

// Search returns all entries that match, or an error: never a part of them.
func (c *Conn) Search(s Search) (found []Entry, _ error) {
	filter, _, err := compile(s.Filter)
	if err != nil {
		return nil, err
	}
	request := &ldap.SearchRequest{BaseDN: s.Base, Scope: ldap.ScopeWholeSubtree, DerefAliases: s.Deref, Filter: filter,
		Attributes: s.Attributes, SizeLimit: s.Limit + 1, EnforceSizeLimit: true}
	if s.Alone {
		request.Scope = ldap.ScopeBaseObject
	}
	result, err := c.search(request, min(s.PageSize, request.SizeLimit))
	if err != nil {
		return nil, c.translate(err)
	}
	if len(result.Entries) > s.Limit {
		return nil, SizeLimitExceeded
	}
	for _, e := range result.Entries {
		entry, err := c.complete(e)
		if err != nil {
			return nil, err
		}
		found = append(found, entry)
	}
	return found, nil
}

// search does not page by default, because OpenLDAP can be configured to reject every paged search.
func (c *Conn) search(request *ldap.SearchRequest, pageSize int) (*ldap.SearchResult, error) {
	if pageSize <= 0 {
		result, err := c.started().Search(request)
		if !ldap.IsErrorWithCode(err, ldap.LDAPResultSizeLimitExceeded) || len(result.Entries) == 0 || len(result.Entries) >= request.SizeLimit {
			return result, err
		}
		pageSize = len(result.Entries) // the server's limit
	}
	return c.started().SearchWithPaging(request, uint32(pageSize))
}

// complete returns an entry with all its values.
func (c *Conn) complete(e *ldap.Entry) (Entry, error) {
	out := Entry{DN: e.DN, values: map[string][]string{}}
	for _, a := range e.Attributes {
		name, values, err := c.allValues(e.DN, a)
		if err != nil {
			return Entry{}, err
		}
		key := strings.ToLower(name)
		out.names, out.values[key] = append(out.names, name), append(out.values[key], values...)
	}
	return out, nil
}

// maxRanges bounds the parts of one attribute.
const maxRanges = 64

// allValues reads the rest of an attribute that Active Directory returns in parts, as "memberOf;range=0-1499". The last part's
// range ends in "*".
func (c *Conn) allValues(dn string, a *ldap.EntryAttribute) (name string, values []string, _ error) {
	for range maxRanges {
		name, bounds, ranged := strings.Cut(a.Name, ";range=")
		values = append(values, a.Values...)
		if !ranged || strings.HasSuffix(bounds, "-*") {
			return name, values, nil
		}
		prefix := name + ";range=" + strconv.Itoa(len(values)) + "-"
		result, err := c.started().Search(&ldap.SearchRequest{BaseDN: dn, Scope: ldap.ScopeBaseObject, Filter: Any, Attributes: []string{prefix + "*"}})
		if err != nil {
			return "", nil, c.translate(err)
		}
		if len(result.Entries) != 1 {
			return "", nil, ErrMalformed
		}
		next := slices.IndexFunc(result.Entries[0].Attributes, func(a *ldap.EntryAttribute) bool { return strings.HasPrefix(a.Name, prefix) })
		if next < 0 {
			return "", nil, ErrMalformed
		}
		a = result.Entries[0].Attributes[next]
	}
	return "", nil, SizeLimitExceeded
}
