package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// During an upgrade nodes of two releases read one another: each takes what it knows.
func TestGossipMetaOfAnotherRelease(t *testing.T) {
	type before struct { // as it was before HTTPURL
		//lint:ignore U1000 read by the codec
		_struct struct{} `codec:",toarray"`

		ID, PeerAddress, APIAddress string
		Unsealed                    bool
		Version                     string
		Applied                     uint64
		GossipAddress, Disowned     string
	}
	sent, err := encodeMeta(NodeMeta{ID: "a", Applied: 7, Disowned: "b", HTTPURL: "https://a:8200"})
	if err != nil {
		t.Fatal(err)
	}
	var old before
	if err := codec.NewDecoderBytes(sent, gossipHandle).Decode(&old); err != nil || old.ID != "a" || old.Applied != 7 || old.Disowned != "b" {
		t.Errorf("an older node reads %+v, %v", old, err)
	}
	var p []byte
	if err := codec.NewEncoderBytes(&p, gossipHandle).Encode(&old); err != nil {
		t.Fatal(err)
	}
	var now NodeMeta
	if err := codec.NewDecoderBytes(p, gossipHandle).Decode(&now); err != nil || now.Disowned != "b" || now.HTTPURL != "" {
		t.Errorf("of an older node is read %+v, %v", now, err)
	}
}

// What a node spreads has 512 bytes to the last, and starts nothing if it has more.
func TestGossipMetaFitsExactly(t *testing.T) {
	longest := 0
	for size := 400; ; size++ {
		m := NodeMeta{ID: "a", APIAddress: strings.Repeat("x", size)}
		p, err := encodeMeta(m)
		if err == nil {
			longest = len(p)
			continue
		}
		if longest != memberlist.MetaMaxSize || !errors.Is(err, ErrGossipMeta) {
			t.Errorf("the longest has %d bytes, want %d: %v", longest, memberlist.MetaMaxSize, err)
		}
		keys := GossipKeys{Keys: [][]byte{make([]byte, gossipKeySize)}}
		if g, err := StartGossip(GossipConfig{Meta: m, Keys: keys, Bind: "127.0.0.1:0"}); g != nil || !errors.Is(err, ErrGossipMeta) {
			t.Errorf("a node starts with more: %v", err)
		}
		return
	}
}

// Gossip listens where it is told, or not at all, and neither sends nor takes anything in the clear.
func TestWhereGossipListens(t *testing.T) {
	for _, c := range []struct {
		bind, advertise, want string // want: "" is a refusal
	}{
		{"127.0.0.1:7", "", "127.0.0.1 7  7"}, {"127.0.0.1:7", "10.0.0.1:65535", "127.0.0.1 7 10.0.0.1 65535"}, {"127.0.0.1:0", "", "127.0.0.1 0  0"},
		{"127.0.0.1", "", ""}, {"", "", ""}, {"127.0.0.1:x", "", ""}, {"127.0.0.1:-1", "", ""}, {"127.0.0.1:65536", "", ""},
		{"127.0.0.1:7", "10.0.0.1", ""}, {"127.0.0.1:7", "10.0.0.1:x", ""},
	} {
		mc, err := gossipConfig(GossipConfig{Bind: c.bind, Advertise: c.advertise})
		if err != nil || c.want == "" {
			if err == nil || c.want != "" {
				t.Errorf("at %q, for others at %q: %v", c.bind, c.advertise, err)
			}
			continue
		}
		if got := fmt.Sprint(mc.BindAddr, " ", mc.BindPort, " ", mc.AdvertiseAddr, " ", mc.AdvertisePort); got != c.want {
			t.Errorf("at %q, for others at %q, it listens at %s, want %s", c.bind, c.advertise, got, c.want)
		}
		if !mc.GossipVerifyIncoming || !mc.GossipVerifyOutgoing {
			t.Error("it speaks in the clear")
		}
	}
	keys := GossipKeys{Keys: [][]byte{make([]byte, gossipKeySize)}}
	if g, err := StartGossip(GossipConfig{Meta: NodeMeta{ID: "a"}, Keys: keys, Bind: "nowhere"}); g != nil || err == nil {
		t.Error("it starts nowhere")
	}
}

// A node that does not say where it listens is at no address.
func TestGossipWithoutAnAddress(t *testing.T) {
	g := &Gossip{nodes: map[string]NodeMeta{"b": {ID: "b"}, "c": {ID: "c", PeerAddress: "at c"}}}
	for id, known := range map[string]bool{"b": false, "c": true, "d": false} {
		if at, ok := g.PeerAddress(id); ok != known {
			t.Errorf("%s is at %q, %v", id, at, ok)
		}
	}
}
