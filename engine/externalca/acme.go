package externalca

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file has the requests to the CA. Each runs outside a transaction, and may be repeated.

type placement struct {
	account account
	order   order
	resumed bool // an earlier attempt may have reached the CA
	failing bool // several have failed
}

// place returns the URL of the order.
func (all *cas) place(ctx context.Context, q placement) (url string, err error) {
	err = all.withCA(ctx, q.account, func(ctx context.Context, ca *session) (err error) {
		if q.resumed {
			if url, err = ca.findOpenOrder(ctx, q.account.Orders, q.order.Identifiers); err != nil || url != "" {
				return err
			}
		}
		wanted := acme.Order{Profile: q.order.Profile, Replaces: q.order.Replaces}
		for _, name := range q.order.Identifiers {
			wanted.Identifiers = append(wanted.Identifiers, acme.Identifier{Type: "dns", Value: name})
		}
		made, err := ca.NewOrder(ctx, ca.account, wanted)
		// The CA may not know the certificate, or an abandoned order has replaced it. Some CAs report that as an internal error. The next
		// attempt names it again, because only that exempts a renewal from rate limits.
		p, explained := errors.AsType[acme.Problem](err)
		if wanted.Replaces != "" && (explained && (&refusal{status: p.Status}).final() || q.failing && ca.status == http.StatusInternalServerError) {
			wanted.Replaces = ""
			made, err = ca.NewOrder(ctx, ca.account, wanted)
		}
		if url = made.Location; err == nil && !isHTTPS(url) {
			return caError("it did not return the order's URL")
		}
		return err
	})
	return url, err
}

var nextPage = lazyregexp.New(`<([^>]+)>; *rel="?next`)

// findOpenOrder searches the end of an account's list of orders (RFC 8555, section 7.1.2.1) for an unfinished one with these names.
func (ca *session) findOpenOrder(ctx context.Context, list string, names []string) (string, error) {
	const maxPages, maxOrders = 20, 20
	var urls []string
	for page := 0; list != "" && page < maxPages; page++ {
		// The library has no call for the list, but this one sends the same request.
		_, err := ca.GetOrder(ctx, ca.account, acme.Order{Location: list})
		var body struct{ Orders []string }
		if ca.broken != nil || ca.busy() || ctx.Err() != nil {
			if err != nil {
				return "", err
			}
			return "", ctx.Err()
		} else if err != nil || json.Unmarshal(ca.body, &body) != nil { // some CAs name a list that they do not serve
			break
		}
		urls, list = append(urls, body.Orders...), ""
		for _, link := range ca.header.Values("Link") {
			if m := nextPage.FindStringSubmatch(link); m != nil {
				list = m[1]
			}
		}
	}
	for _, url := range slices.Backward(urls[max(len(urls)-maxOrders, 0):]) {
		o, err := ca.GetOrder(ctx, ca.account, acme.Order{Location: url})
		if ca.broken != nil || ca.busy() || ctx.Err() != nil {
			if err != nil {
				return "", err
			}
			return "", ctx.Err()
		}
		if err == nil && (o.Status == acme.StatusPending || o.Status == acme.StatusReady) && len(o.Identifiers) == len(names) &&
			!slices.ContainsFunc(o.Identifiers, func(id acme.Identifier) bool { return !slices.Contains(names, id.Value) }) {
			return url, nil
		}
	}
	return "", nil
}

type inquiry struct {
	account account
	order   order
}

// progress is what the CA says about an order. If it is empty, the CA is still working.
type progress struct {
	needs    []txtRecord // to publish before the CA validates
	chain    []byte      // in PEM
	rejected string      // why the order has failed for good
	checked  int         // see order.Checked
	failure  error       // why it has stopped early; the other fields are still valid
}

// advance takes an order as far as it can go without waiting.
func (all *cas) advance(ctx context.Context, q inquiry) (p progress, _ error) {
	p.checked = q.order.Checked
	p.failure = all.withCA(ctx, q.account, func(ctx context.Context, ca *session) error {
		o, err := ca.GetOrder(ctx, ca.account, acme.Order{Location: q.order.URL})
		if err == nil && o.Status == acme.StatusReady {
			o, err = ca.finalize(ctx, o, q.order)
		}
		switch {
		case err != nil:
			return err
		case o.Status == acme.StatusValid:
			chains, err := ca.GetCertificateChain(ctx, ca.account, o.Certificate)
			if err == nil {
				p.chain = append([]byte{}, chains[0].ChainPEM...)
			}
			return err
		case o.Status == acme.StatusProcessing:
			return nil
		}
		if err := ca.authorize(ctx, o, q.order, &p); err != nil {
			return err
		}
		if o.Status != acme.StatusPending && p.rejected == "" {
			p.rejected = "it rejected the order: " + describe(o.Error)
		}
		return nil
	})
	return p, nil
}

func (ca *session) finalize(ctx context.Context, o acme.Order, ours order) (acme.Order, error) {
	key, err := parseKey(ours.Key)
	if err != nil {
		return o, err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: ours.Identifiers}, key)
	if err != nil {
		return o, err
	}
	if o, err = ca.FinalizeOrder(ctx, ca.account, o, csr); o.Status != acme.StatusReady { // the library reports any other state than valid as an error
		return o, nil
	}
	return o, err
}

// authorize asks the CA to validate the challenges whose records are published, and notes those that still need one.
// It continues after the authorizations that an interrupted step has checked.
func (ca *session) authorize(ctx context.Context, o acme.Order, ours order, p *progress) error {
	urls := slices.Sorted(slices.Values(sliceops.First(o.Authorizations, maxIdentifiers))) // a CA may shuffle them
	for ; p.checked < len(urls); p.checked++ {
		a, err := ca.GetAuthorization(ctx, ca.account, urls[p.checked])
		if err != nil {
			return err
		}
		i := slices.IndexFunc(a.Challenges, func(c acme.Challenge) bool { return c.Type == acme.ChallengeTypeDNS01 })
		switch {
		case a.Status == acme.StatusValid:
			continue
		case !slices.Contains(ours.Identifiers, a.IdentifierValue()): // a CA must not get records for other names
			p.rejected = "it wants proof for a name that was not ordered"
		case i < 0:
			p.rejected = "it offers no dns-01 challenge for " + a.IdentifierValue()
		case a.Status != acme.StatusPending:
			p.rejected = "it could not validate " + a.IdentifierValue() + ": " + describe(a.Challenges[i].Error)
		}
		if p.rejected != "" {
			return nil
		}
		r := txtRecord{a.IdentifierValue(), a.Challenges[i].DNS01KeyAuthorization()}
		if !slices.Contains(ours.Needed, r) {
			p.needs = append(p.needs, r)
		} else if slices.Contains(ours.Published, r) && a.Challenges[i].Status == acme.StatusPending {
			if _, err := ca.InitiateChallenge(ctx, ca.account, a.Challenges[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

// readChain checks that a chain is for an order's key and names, and has not expired.
func readChain(text []byte, o *order, now time.Time) (*x509.Certificate, *bundle, error) {
	pair, err := tls.X509KeyPair(text, []byte(o.Key))
	if err != nil || len(text) > 64<<10 {
		return nil, nil, caError("its certificate is malformed, or is for another key")
	}
	leaf := pair.Leaf
	if !sliceops.ContainsAll(leaf.DNSNames, o.Identifiers) || !leaf.NotAfter.After(now) {
		return nil, nil, caError("its certificate lacks one of the names, or has expired")
	}
	b := &bundle{Key: o.Key, Account: o.Account}
	for _, der := range pair.Certificate {
		b.Chain = append(b.Chain, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	}
	return leaf, b, nil
}

type aboutCertificate struct {
	account account
	bundle  bundle
}

// renewalInfo asks when to renew (RFC 9773). The result has no window if the CA does not support that.
func (all *cas) renewalInfo(ctx context.Context, q aboutCertificate) (info acme.RenewalInfo, _ error) {
	leaf, err := q.bundle.leaf()
	if err != nil {
		return info, err
	}
	err = all.withCA(ctx, q.account, func(ctx context.Context, ca *session) (err error) {
		if info, err = ca.GetRenewalInfo(ctx, leaf); errors.Is(err, acme.ErrUnsupported) {
			return nil
		}
		return err
	})
	return info, err
}

// revokeAtCA succeeds if the certificate is already revoked.
func (all *cas) revokeAtCA(ctx context.Context, q aboutCertificate, reason int) error {
	leaf, err := q.bundle.leaf()
	if err != nil {
		return err
	}
	key, err := parseKey(q.bundle.Key)
	if err != nil {
		return err
	}
	return all.withCA(ctx, q.account, func(ctx context.Context, ca *session) error {
		if reason != acme.ReasonKeyCompromise { // CAs block a key only if the request proves its possession
			key = ca.account.PrivateKey
		}
		err := ca.RevokeCertificate(ctx, ca.account, leaf, key, reason)
		if p, ok := errors.AsType[acme.Problem](err); ok && p.Type == acme.ProblemTypeAlreadyRevoked {
			return nil
		}
		return err
	})
}
