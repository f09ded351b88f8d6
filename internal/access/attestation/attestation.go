// Package attestation encodes the claim in a node's certificate that the node is a cluster member until a given time. The claim
// is a URI SAN, so the CA's signature covers it and other TLS clients ignore it.
package attestation

import (
	"crypto/x509"
	"net/url"
	"strconv"
	"time"
)

// scheme and host begin the URL: conclave://member/UNIX-TIME?joined=INDEX
const (
	scheme = "conclave"
	host   = "member"
	joined = "joined"
)

// URL returns the SAN that attests membership until the given time.
func URL(until time.Time) *url.URL {
	return &url.URL{Scheme: scheme, Host: host, Path: "/" + strconv.FormatInt(until.Unix(), 10)}
}

// Until returns the expiry of the attestation. ok is false if the certificate has none, because it is from an earlier release or
// another CA. A malformed attestation counts as expired.
func Until(c *x509.Certificate) (until time.Time, ok bool) {
	for _, u := range c.URIs {
		if u.Scheme != scheme || u.Host != host {
			continue
		}
		seconds, err := strconv.ParseInt(u.Path[min(1, len(u.Path)):], 10, 64)
		if err != nil {
			return time.Time{}, true
		}
		return time.Unix(seconds, 0), true
	}
	return time.Time{}, false
}

// WithJoined returns a copy of the attestation u that also has the log index at which the node joined, unless that is 0.
func WithJoined(u *url.URL, index uint64) *url.URL {
	with := *u
	if index > 0 {
		with.RawQuery = url.Values{joined: {strconv.FormatUint(index, 10)}}.Encode()
	}
	return &with
}

// Joined returns the index of WithJoined. It is 0 for the first node of a cluster, and for a node that an earlier release admitted.
func Joined(c *x509.Certificate) uint64 {
	for _, u := range c.URIs {
		if index, err := strconv.ParseUint(u.Query().Get(joined), 10, 64); err == nil && u.Scheme == scheme && u.Host == host {
			return index
		}
	}
	return 0
}
