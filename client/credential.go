package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-secrets/conclave/internal/network/delivery"
)

// The token and the reason are sent with each call instead of being tied to a connection, so that clients with different tokens
// and reasons can share connections.

// WithToken returns a client over the same connections that sends another token, or none for the zero Token. Closing either
// closes both.
func (c *Client) WithToken(t Token) (*Client, error) {
	if err := t.check(); err != nil {
		return nil, err
	}
	return c.as(t), nil
}

// as is WithToken for an already validated token.
func (c *Client) as(t Token) *Client {
	cfg := c.config
	cfg.Token = t
	return assemble(cfg, c.pool, c.session, nil)
}

// WithReason returns a client over the same connections that sends another reason; see Config.Reason.
func (c *Client) WithReason(reason string) (*Client, error) {
	if err := checkReason(reason); err != nil {
		return nil, err
	}
	cfg := c.config
	cfg.Reason = reason
	return assemble(cfg, c.pool, c.session, c.tokens), nil
}

// maxReason limits a reason, in bytes, to what the audit log records.
const maxReason = 512

var errReason = errors.New("configuring client: the reason is not one line of UTF-8 text")

func checkReason(reason string) error {
	switch {
	case len(reason) > maxReason:
		return fmt.Errorf("configuring client: the reason of %d bytes is longer than %d", len(reason), maxReason)
	case !utf8.ValidString(reason), strings.ContainsFunc(reason, unicode.IsControl):
		return errReason
	}
	return nil
}

// The metadata keys for a reason. gRPC allows only ASCII in the first, and any bytes in the second.
const (
	reasonKey       = "x-conclave-reason"
	reasonBinaryKey = "x-conclave-reason-bin"
)

// withReason attaches the reason to a call.
func (c Config) withReason(ctx context.Context) context.Context {
	key := reasonKey
	if strings.ContainsFunc(c.Reason, func(r rune) bool { return r > '~' }) {
		key = reasonBinaryKey
	}
	if c.Reason == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, key, c.Reason)
}

// A callIdentity is a connection on which each call carries a token.
type callIdentity struct {
	grpc.ClientConnInterface
	token Token
}

// Invoke implements grpc.ClientConnInterface.
func (b callIdentity) Invoke(ctx context.Context, method string, args, reply any, o ...grpc.CallOption) error {
	consumer := delivery.From(ctx)
	if consumer == nil {
		return b.ClientConnInterface.Invoke(ctx, method, args, reply, b.carry(o)...)
	}
	var trailer metadata.MD
	ctx = metadata.AppendToOutgoingContext(ctx, consumer.Metadata()...)
	o = append(slices.Clip(o), grpc.Trailer(&trailer))
	if err := b.ClientConnInterface.Invoke(ctx, method, args, reply, b.carry(o)...); err != nil {
		return err
	}
	consumer.ReportAll(trailer.Get(delivery.StatusKey))
	return nil
}

// NewStream implements grpc.ClientConnInterface.
func (b callIdentity) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, o ...grpc.CallOption) (grpc.ClientStream, error) {
	return b.ClientConnInterface.NewStream(ctx, d, method, b.carry(o)...)
}

func (b callIdentity) carry(o []grpc.CallOption) []grpc.CallOption {
	if b.token.IsZero() {
		return o
	}
	return append(slices.Clip(o), grpc.PerRPCCredentials(bearer{b.token}))
}
