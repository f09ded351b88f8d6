package externalca

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/cname"
	"github.com/conclave-secrets/conclave/engine/reach"
)

// An rfc2136 is a primary name server that accepts dynamic updates, signed with TSIG.
type rfc2136 struct {
	providerSettings
	aliasSettings
	Nameserver string        `json:"nameserver" doc:"HOST or HOST:PORT of the zone's primary name server"`
	KeyName    string        `json:"tsig_key_name" doc:"name of the TSIG key"`
	Algorithm  string        `json:"tsig_algorithm" doc:"hmac-sha256 (default), hmac-sha384 or hmac-sha512"`
	Secret     engine.Secret `json:"tsig_secret,omitzero" secret:"true" doc:"the TSIG key, in base64"`
}

func (p *rfc2136) credential() (*engine.Secret, string) { return &p.Secret, "tsig_secret" }

func (p *rfc2136) destination() string { return p.Nameserver }

func (p *rfc2136) check() error {
	if _, _, err := net.SplitHostPort(p.Nameserver); err != nil {
		p.Nameserver = net.JoinHostPort(strings.Trim(p.Nameserver, "[]"), "53")
	}
	p.Algorithm = cmp.Or(p.Algorithm, "hmac-sha256")
	host, _, malformed := net.SplitHostPort(p.Nameserver)
	_, isName := dns.IsDomainName(p.KeyName)
	_, undecodable := base64.StdEncoding.DecodeString(string(p.Secret))
	switch {
	case malformed != nil || host == "" || len(p.Nameserver) > 260 || strings.ContainsAny(p.Nameserver, "/ "):
		return engine.Invalid("nameserver must be HOST or HOST:PORT")
	case !isName:
		return engine.Invalid("tsig_key_name must be the key's name at the name server")
	case !slices.Contains([]string{dns.HmacSHA256, dns.HmacSHA384, dns.HmacSHA512}, dns.CanonicalName(p.Algorithm)):
		return engine.Invalid("tsig_algorithm must be hmac-sha256, hmac-sha384 or hmac-sha512")
	case undecodable != nil:
		return engine.Invalid("tsig_secret must be in base64, without quotes")
	}
	return p.checkResolver()
}

func (p *rfc2136) change(ctx context.Context, r txtRecord, add bool) error {
	return p.atCanonicalName(ctx, r.fqdn(), func(name string) (alias string, _ error) {
		soa, err := p.exchange(ctx, new(dns.Msg).SetQuestion(name, dns.TypeSOA))
		if err != nil {
			return "", err
		}
		if alias := cname.In(soa, name); alias != "" {
			return alias, nil
		}
		records := slices.Concat(soa.Answer, soa.Ns)
		i := slices.IndexFunc(records, func(rr dns.RR) bool { return rr.Header().Rrtype == dns.TypeSOA })
		if i < 0 {
			return "", errOtherZone
		}
		update := new(dns.Msg).SetUpdate(records[i].Header().Name)
		txt := []dns.RR{&dns.TXT{Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeTXT, Class: dns.ClassINET, Ttl: txtTTL}, Txt: []string{r.Value}}}
		if add {
			update.Insert(txt)
		} else {
			update.Remove(txt)
		}
		_, err = p.exchange(ctx, update)
		return "", err
	})
}

// exchange signs queries too, because a server may select its view by the key.
func (p *rfc2136) exchange(ctx context.Context, m *dns.Msg) (*dns.Msg, error) {
	key := dns.CanonicalName(p.KeyName)
	m.RecursionDesired = false
	client := &dns.Client{Net: "tcp", Dialer: reach.Dialer(), Timeout: stepTimeout, TsigSecret: map[string]string{key: string(p.Secret)}}
	answer, _, err := client.ExchangeContext(ctx, m.SetTsig(key, dns.CanonicalName(p.Algorithm), 300, time.Now().Unix()), p.Nameserver)
	switch {
	case answer != nil && answer.Rcode == dns.RcodeNotAuth, errors.Is(err, dns.ErrSig), errors.Is(err, dns.ErrTime), errors.Is(err, dns.ErrAuth):
		return nil, nameserverError("it rejected the signature: check tsig_key_name, tsig_secret, tsig_algorithm and the clocks", err)
	case err != nil:
		return nil, nameserverError(reach.Why(ctx, err), err)
	case answer.Rcode == dns.RcodeRefused && m.Opcode == dns.OpcodeQuery:
		return nil, errOtherZone
	case answer.Rcode != dns.RcodeSuccess && (answer.Rcode != dns.RcodeNameError || m.Opcode != dns.OpcodeQuery):
		return nil, nameserverError("it answered "+dns.RcodeToString[answer.Rcode]+": check that it has the zone, and lets the key update TXT records", nil)
	}
	return answer, nil
}

func nameserverError(why string, cause error) error {
	return &engine.OutsideError{System: "the name server", Why: why, Cause: cause}
}
