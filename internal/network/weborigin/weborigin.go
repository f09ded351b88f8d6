// Package weborigin parses the origin of a web server (RFC 6454), such as a cluster's public URL.
package weborigin

import (
	"errors"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/internal/network/loopback"
)

// An Origin is a scheme, a host and a port, written as browsers do: in lower case, and without the default port.
type Origin struct {
	URL  string
	Host string // a DNS name or an IP address
}

// Parse accepts an HTTPS URL without a path, and an HTTP URL on loopback. Its errors continue a sentence about the URL. They do not
// repeat it, because it may have a password.
func Parse(text string) (Origin, error) {
	u, err := url.Parse(strings.ToLower(strings.TrimSpace(text)))
	if err != nil || u.Hostname() == "" || u.Scheme != "https" && u.Scheme != "http" {
		return Origin{}, errors.New("must have the form https://HOST or https://HOST:PORT")
	}
	if u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
		return Origin{}, errors.New("must have only a host and a port: no user, path or query")
	}
	host, err := parseHost(u.Hostname())
	if err != nil {
		return Origin{}, err
	}
	if u.Scheme == "http" && !loopback.Host(host) {
		return Origin{}, errors.New("must begin with https://, because users send credentials to it")
	}
	o := Origin{URL: u.Scheme + "://" + host, Host: host}
	if strings.Contains(host, ":") {
		o.URL = u.Scheme + "://[" + host + "]"
	}
	if u.Port() == "" {
		return o, nil
	}
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	if err != nil || port == 0 {
		return Origin{}, errors.New("must have a port from 1 to 65535")
	}
	if port != defaultPorts[u.Scheme] {
		o.URL += ":" + strconv.FormatUint(port, 10)
	}
	return o, nil
}

var defaultPorts = map[string]uint64{"https": 443, "http": 80}

func parseHost(host string) (string, error) {
	if ip, err := netip.ParseAddr(host); err == nil && ip.Zone() == "" && !ip.IsUnspecified() {
		return ip.Unmap().String(), nil
	} else if err == nil {
		return "", errors.New("must have an address that other machines can dial")
	}
	host = strings.TrimSuffix(host, ".")
	if !IsDNSName(host) {
		return "", errors.New("must have a host name in ASCII, or an IP address")
	}
	return host, nil
}

// IsDNSName reports whether a text in lower case is a DNS name.
func IsDNSName(name string) bool {
	for label := range strings.SplitSeq(name, ".") {
		if len(label) == 0 || len(label) > 63 || strings.Trim(label, "-") != label || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789_-") != "" {
			return false
		}
	}
	return len(name) <= 253
}
