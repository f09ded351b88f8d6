package seal_test

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"testing"

	//lint:ignore SA1019 released scanners match secrets with this function
	"github.com/cloudflare/circl/oprf"

	"github.com/conclave-secrets/conclave/seal"
)

// Client and server agree with the vectors of RFC 9497, appendix A.1.1: OPRF(ristretto255, SHA-512).
func TestOPRFVectors(t *testing.T) {
	raw := func(text string) []byte {
		t.Helper()
		b, err := hex.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	suite := oprf.SuiteRistretto255
	key, err := oprf.DeriveKey(suite, oprf.BaseMode, bytes.Repeat([]byte{0xa3}, 32), []byte("test key"))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := key.MarshalBinary(); err != nil || hex.EncodeToString(got) != "5ebcea5ee37023ccb9fc2d2019f9d7737be85591ae8652ffa9ef0f4d37063b0e" {
		t.Errorf("the key is %x %v", got, err)
	}
	server, client := oprf.NewServer(suite, key), oprf.NewClient(suite)
	blind := suite.Group().NewScalar()
	if err := blind.UnmarshalBinary(raw("64d37aed22a27f5191de1c1d69fadb899d8862b58eb4220029e036ec4c1f6706")); err != nil {
		t.Fatal(err)
	}
	for _, v := range []struct{ input, blinded, evaluated, output string }{
		{"00", "609a0ae68c15a3cf6903766461307e5c8bb2f95e7e6550e1ffa2dc99e412803c", "7ec6578ae5120958eb2db1745758ff379e77cb64fe77b0b2d8cc917ea0869c7e",
			"527759c3d9366f277d8c6020418d96bb393ba2afb20ff90df23fb7708264e2f3ab9135e3bd69955851de4b1f9fe8a0973396719b7912ba9ee8aa7d0b5e24bcf6"},
		{"5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a", "da27ef466870f5f15296299850aa088629945a17d1f5b7f5ff043f76b3c06418",
			"b4cbf5a4f1eeda5a63ce7b77c7d23f461db3fcab0dd28e4e17cecb5c90d02c25",
			"f4a74c9c592497375e796aa837e907b1a045d34306a749db9f34221f7e750cb4f2a6413a6bf6fa5e19ba6348eb673934a722a7ede2e7621306d18951e7cf2c73"},
	} {
		state, request, err := client.DeterministicBlind([][]byte{raw(v.input)}, []oprf.Blind{blind})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := request.Elements[0].MarshalBinaryCompress(); err != nil || !bytes.Equal(got, raw(v.blinded)) {
			t.Errorf("%s is blinded as %x %v", v.input, got, err)
		}
		evaluated, err := server.Evaluate(request)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := evaluated.Elements[0].MarshalBinaryCompress(); err != nil || !bytes.Equal(got, raw(v.evaluated)) {
			t.Errorf("%s is evaluated as %x %v", v.input, got, err)
		}
		if got, err := client.Finalize(state, evaluated); err != nil || !bytes.Equal(got[0], raw(v.output)) {
			t.Errorf("%s comes to %x %v", v.input, got, err)
		}
		if got, err := server.FullEvaluate(raw(v.input)); err != nil || !bytes.Equal(got, raw(v.output)) {
			t.Errorf("%s comes to %x %v at the server", v.input, got, err)
		}
	}
}

// A client that blinds a value gets the same output as any unsealed node computes from the value, even after a rotation. Another
// cluster has another output.
func TestBlindedValuesComeToTheSameOutput(t *testing.T) {
	made := initialise(t, rand.Reader, 1, 1)
	b := newBarrier(t, rand.Reader, cluster, made.Keyring)
	client, value := oprf.NewClient(oprf.SuiteRistretto255), []byte("correct horse battery staple")
	ask := func() []byte {
		t.Helper()
		state, request, err := client.Blind([][]byte{value})
		if err != nil {
			t.Fatal(err)
		}
		blinded, err := request.Elements[0].MarshalBinaryCompress()
		if err != nil {
			t.Fatal(err)
		}
		raw, err := b.Evaluate(blinded)
		if err != nil || len(raw) != seal.BlindedSize {
			t.Fatalf("evaluated: %d bytes, %v", len(raw), err)
		}
		element := oprf.SuiteRistretto255.Group().NewElement()
		if err := element.UnmarshalBinary(raw); err != nil {
			t.Fatal(err)
		}
		out, err := client.Finalize(state, &oprf.Evaluation{Elements: []oprf.Evaluated{element}})
		if err != nil {
			t.Fatal(err)
		}
		return out[0]
	}
	first, err := b.Output(value)
	if err != nil || len(first) != seal.OutputSize || !bytes.Equal(ask(), first) {
		t.Errorf("an output of %d bytes, %v, which differs from that of the blinded value", len(first), err)
	}
	next, err := b.RotateData(made.Config)
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Adopt(next); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(ask(), first) {
		t.Error("the output is another after a rotation")
	}
	other := initialise(t, rand.Reader, 1, 1)
	if foreign, err := newBarrier(t, rand.Reader, cluster, other.Keyring).Output(value); err != nil || bytes.Equal(foreign, first) {
		t.Errorf("another cluster has the same output, %v", err)
	}
}

// Only elements of the group are evaluated.
func TestEvaluateRefusesWhatIsNotBlinded(t *testing.T) {
	b := newBarrier(t, rand.Reader, cluster, initialise(t, rand.Reader, 1, 1).Keyring)
	for name, raw := range map[string][]byte{"nothing": nil, "a short one": make([]byte, 31), "the identity": make([]byte, 32),
		"no element": bytes.Repeat([]byte{0xff}, 32)} {
		if out, err := b.Evaluate(raw); !errors.Is(err, seal.ErrBlinded) || out != nil {
			t.Errorf("%s: %x %v", name, out, err)
		}
	}
}

func BenchmarkEvaluate(b *testing.B) {
	barrier := newBarrier(b, rand.Reader, cluster, initialise(b, rand.Reader, 1, 1).Keyring)
	blinded, err := oprf.SuiteRistretto255.Group().Generator().MarshalBinaryCompress()
	if err != nil {
		b.Fatal(err)
	}
	b.Run("blinded", func(b *testing.B) {
		for b.Loop() {
			if _, err := barrier.Evaluate(blinded); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("stored", func(b *testing.B) {
		for b.Loop() {
			if _, err := barrier.Output(blinded); err != nil {
				b.Fatal(err)
			}
		}
	})
}
