package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httputil"
	"strconv"
	"time"
)

// A httpConn is a minimal HTTP/1.1 keep-alive client. net/http's client would use most of the CPU itself: 30 µs per request here,
// against 8.
type httpConn struct {
	conn net.Conn
	in   *bufio.Reader
	out  []byte
	body []byte

	header  string        // extra header lines
	timeout time.Duration // timeout of one exchange; 0 for exchangeTimeout

	retryAfter time.Duration // of the last response; 0: it had none
}

func dial(ctx context.Context, address string) (*httpConn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return &httpConn{conn: conn, in: bufio.NewReader(conn)}, nil
}

// exchangeTimeout bounds one exchange.
const exchangeTimeout = 30 * time.Second

// exchange sends a request and returns the status and body. The body is valid until the next exchange.
func (w *httpConn) exchange(method, path, token string, body []byte) (code int, answer []byte, err error) {
	w.out = fmt.Appendf(w.out[:0], "%s /v1/%s HTTP/1.1\r\nHost: bench\r\nX-Vault-Token: %s\r\nX-Vault-Request: true\r\n%sContent-Length: %d\r\n\r\n%s",
		method, path, token, w.header, len(body), body)
	if err := w.conn.SetDeadline(time.Now().Add(cmp.Or(w.timeout, exchangeTimeout))); err != nil {
		return 0, nil, err
	}
	if _, err := w.conn.Write(w.out); err != nil {
		return 0, nil, err
	}
	return w.answer()
}

func (w *httpConn) answer() (code int, body []byte, err error) {
	line, err := w.in.ReadSlice('\n')
	if err != nil {
		return 0, nil, err
	}
	if len(line) < 12 || !bytes.HasPrefix(line, []byte("HTTP/1.1 ")) {
		return 0, nil, fmt.Errorf("the answer begins with %q", line)
	}
	if code, err = strconv.Atoi(string(line[9:12])); err != nil {
		return 0, nil, err
	}
	length, chunked := 0, false
	w.retryAfter = 0
	for {
		if line, err = w.in.ReadSlice('\n'); err != nil {
			return 0, nil, err
		}
		name, value, ok := bytes.Cut(bytes.TrimSpace(line), []byte(": "))
		switch {
		case len(name) == 0 && chunked:
			if body, err = io.ReadAll(httputil.NewChunkedReader(w.in)); err == nil {
				_, err = w.in.ReadSlice('\n') // the empty line after the last chunk
			}
			return code, body, err
		case len(name) == 0:
			if cap(w.body) < length {
				w.body = make([]byte, length)
			}
			w.body = w.body[:length]
			_, err = io.ReadFull(w.in, w.body)
			return code, w.body, err
		case ok && bytes.EqualFold(name, []byte("Content-Length")):
			if length, err = strconv.Atoi(string(value)); err != nil {
				return 0, nil, err
			}
		case ok && bytes.EqualFold(name, []byte("Transfer-Encoding")):
			chunked = true
		case ok && bytes.EqualFold(name, []byte("Retry-After")):
			if w.retryAfter, err = time.ParseDuration(string(value) + "s"); err != nil {
				return 0, nil, err
			}
		}
	}
}

// httpConns holds one connection per client, spread over the nodes.
type httpConns []*httpConn

func (all httpConns) close() error {
	var errs []error
	for _, w := range all {
		errs = append(errs, w.conn.Close())
	}
	return errors.Join(errs...)
}
