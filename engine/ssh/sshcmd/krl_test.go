//go:build unix

package sshcmd

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

// The serial number 1 is that of a certificate that expired in 1970, and the highest one never expires.
func TestAKRLThatLacksRevocationsGetsAWarning(t *testing.T) {
	text := func(parts ...[]byte) []byte { return ssh.Marshal(struct{ Data []byte }{slices.Concat(parts...)}) }
	signer, _ := newKey(t)
	key := slices.Concat([]byte{2}, text(text(signer.PublicKey().Marshal())))
	id := slices.Concat([]byte{1}, text(text(), text(), []byte{0x23}, text(text([]byte("ann")))))
	h, said := newHost(t), new(bytes.Buffer)
	h.inv.Err = said
	h.setUp("", everything)
	for _, step := range []struct {
		krl  []byte
		want string
	}{
		{slices.Concat(krlOf(99, math.MaxUint64), key, id), ""},
		{slices.Concat(krlOf(math.MaxUint64), key, id), ""},
		{slices.Concat(krlOf(math.MaxUint64-1), key, id), "lacks 1 revocation "},
		{emptyKRL, "lacks 3 revocations "},
	} {
		h.script(func(ca *scriptedCA) { ca.krl = step.krl })
		for _, run := range []func(){
			func() { h.setUp("", []string{krlFile}) },
			func() {
				h.execute(knownHostsCommand(h.inv), "", "*.example", "--file", h.path("known_hosts"), "--krl-file", h.path("revoked_hosts"))
			},
		} {
			said.Reset()
			run()
			if !strings.Contains(said.String(), step.want) || strings.Contains(said.String(), "lacks") != (step.want != "") {
				t.Errorf("got %q, want %q", said, step.want)
			}
		}
	}
}
