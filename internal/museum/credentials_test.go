package museum_test

import (
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base32"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/museum"
)

// This file uses the records that a recorded request cannot, because they need a fresh signature, code or nonce.

// readAppSecret checks that the named token can read what the policy reader allows.
func readAppSecret(s *museum.Session, as string) {
	s.Fail(s.Compare(museum.Exhibit{As: as, Path: "secret/data/app/db", Answer: json.RawMessage(`{"data": {"password": "third"}}`)}))
}

func logins(s *museum.Session) {
	for mount, login := range museum.Logins {
		s.KeepToken("new "+mount, login(s))
		readAppSecret(s, "new "+mount)
	}
	if s.Tokens["new pods"] != s.Tokens["pods"] {
		s.Fail(errors.New("a second pod did not get the shared token"))
	}
	host := s.WithCertificate("web")
	host.Write("hosts", "auth/token/renew-self", museum.Object{})
	s.Fail(host.Close())
}

func revokedCertificate(s *museum.Session) {
	host := s.WithCertificate("revoked")
	s.Fail(host.Compare(museum.Exhibit{Path: "auth/hosts/login", Body: museum.Object{}, Refused: string(client.ReasonInvalid)}))
	s.Fail(host.Close())
}

// totpLogin finishes a login that the release began. The user has the policy reader only through a group.
func totpLogin(s *museum.Session) {
	_, encoded, _ := strings.Cut(s.Values["TOTP URL"], "?")
	query, err := url.ParseQuery(encoded)
	s.Fail(err)
	secret, err := base32.StdEncoding.WithPadding(base32.NoPadding).DecodeString(query.Get("secret"))
	s.Fail(err)
	mac := hmac.New(sha1.New, secret) // RFC 6238
	mac.Write(binary.BigEndian.AppendUint64(nil, uint64(s.Now().Unix()/30)))
	sum := mac.Sum(nil)
	code := fmt.Sprintf("%06d", binary.BigEndian.Uint32(sum[sum[len(sum)-1]&0xf:])&0x7fffffff%1_000_000)
	s.KeepToken("cy", s.Write("", "sys/mfa/validate", museum.Object{"mfa_request_id": s.Values["pending login"], "mfa_payload": museum.Object{"app": []string{code}}}))
	readAppSecret(s, "cy")
}

func passkey(s *museum.Session) {
	s.ProvePasskey("fay without MFA")
	readAppSecret(s, "fay without MFA")
}

// webhooks checks that the alert channel and the rotator authenticate with their stored secrets.
func (c *cluster) webhooks(s *museum.Session) {
	s.Write("root", "secret/rotate/app/db", museum.Object{})
	s.Fail(c.provider.Received(s.Field(s.Read("root", "secret/data/app/db"), "data.password")))
	s.Await(func() error { return c.provider.Received("people/mallory") })
}

// finishRootToken adds the second share to a root token generation that the release began.
func (c *cluster) finishRootToken(s *museum.Session) {
	s.Do("", func(ctx context.Context, cl *client.Client) error {
		a, err := cl.Operator.Agreement(ctx, client.MakeRootToken)
		if err == nil {
			a, err = cl.Operator.Agree(ctx, a, c.Shares[1])
		}
		if err != nil {
			return err
		}
		token, err := client.DecodeRootToken(a.EncodedToken, client.NewToken(s.Values["root token OTP"]))
		s.Tokens["new root"] = token.Reveal()
		return err
	})
	s.Read("new root", "sys/key-status")
}
