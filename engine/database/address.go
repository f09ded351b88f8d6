package database

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/dsn"
)

// A config locates its database with connection_url. Vault clients may put the password in it, and for some databases send host
// and port instead.

// addressOf returns the address of a config, or zero if the kind of database has no such thing.
func addressOf(p Plugin, url string) Address {
	if by, can := p.(Addresser); can {
		return by.Address(url)
	}
	return Address{}
}

// address writes host, port and tls of a request into the connection_url.
func (q *writeConfigRequest) address(c *engine.Call, to *config, p Plugin) error {
	if q.Host == nil && q.Port == nil && q.TLS == nil {
		return nil
	}
	by, can := p.(Addresser)
	switch {
	case !can:
		c.Warn("host, port and tls are ignored for this kind of database: use connection_url.")
		return nil
	case q.URL != nil && *q.URL != "":
		return engine.Invalid("send either connection_url, or host, port and tls, but not both")
	}
	address := by.Address(to.URL)
	if q.Host != nil {
		address.Host = string(*q.Host)
	}
	if q.Port != nil {
		address.Port = int(*q.Port)
	}
	if q.TLS != nil {
		address.TLS = bool(*q.TLS)
	}
	if address.Host == "" || address.Port < 0 || address.Port > 65535 {
		return engine.Invalid("host is missing, or port is not between 1 and 65535")
	}
	to.URL = by.At(to.URL, address)
	return nil
}

// takePassword moves a password from the connection_url into the field password, so that it is not shown and
// can be rotated. As in Vault, it wins over the one in that field.
func (q *writeConfigRequest) takePassword() {
	if q.URL == nil {
		return
	}
	if without, password := dsn.CutPassword(string(*q.URL)); password != "" {
		plain, kept := engine.Text(without), engine.Text(password)
		q.URL, q.Password = &plain, &kept
	}
}
