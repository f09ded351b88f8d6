// conclave-keeper wraps and unwraps keys for a Conclave node, with the auto-unseal providers that need a C library or a large
// SDK. The node starts it for each call; docs/reference/unsealing.md describes the protocol.
//
// It is a separate module and imports no Conclave package, so that the SDKs stay out of the node's binary and its module graph.
// The build tag noclouds omits the cloud KMS providers, and without cgo there is no PKCS#11. Its tests are those of
// seal/auto/pkcs11 and seal/auto/clouds, which start it as a node does; scripts/test-keeper runs them all.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
)

// An operation wraps or unwraps data with the key that the settings name.
type operation func(ctx context.Context, settings map[string]string, data []byte) ([]byte, error)

type provider struct{ wrap, unwrap operation }

// providers are those of this build, by their names in the node's configuration.
var providers = map[string]provider{}

const (
	version    = 1 // of the protocol
	maxRequest = 1 << 20
	// timeout is shorter than the node's, so that the node learns what the program was waiting for.
	timeout = 9 * time.Second
)

type request struct {
	Version   int               `json:"version"`
	Operation string            `json:"operation"`
	Provider  string            `json:"provider"`
	Settings  map[string]string `json:"settings"`
	Data      []byte            `json:"data"`
}

type answer struct {
	Data  []byte `json:"data,omitempty"`
	Error string `json:"error,omitempty"`
	Code  string `json:"code,omitempty"`
}

func main() {
	if info, err := os.Stdin.Stat(); len(os.Args) > 1 || err == nil && info.Mode()&os.ModeCharDevice != 0 {
		fmt.Printf("conclave-keeper wraps and unwraps keys for 'conclave server', which starts it automatically. It takes no arguments.\n"+
			"Providers in this build: %s\n", built())
		if len(os.Args) > 1 && !slices.Contains([]string{"-h", "--help", "help"}, os.Args[1]) {
			os.Exit(1)
		}
		return
	}
	time.AfterFunc(2*timeout, func() { os.Exit(1) }) // a library may hang, and the node that would kill this program may be gone
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	data, err := serve(ctx, os.Stdin)
	cancel()
	a := answer{Data: data}
	if err != nil {
		a = answer{Error: err.Error()}
		var coded interface{ RefusalCode() string }
		if errors.As(err, &coded) {
			a.Code = coded.RefusalCode()
		}
	}
	if unsent := json.NewEncoder(os.Stdout).Encode(a); unsent != nil || err != nil {
		os.Exit(1)
	}
}

func serve(ctx context.Context, in io.Reader) ([]byte, error) {
	var r request
	if json.NewDecoder(io.LimitReader(in, maxRequest)).Decode(&r) != nil { // its error may quote a key
		return nil, errors.New("the request is not a valid JSON object of the keeper protocol")
	}
	p, known := providers[r.Provider]
	switch {
	case r.Version != version:
		return nil, fmt.Errorf("this program uses protocol version %d, not %d: install the one from the node's release", version, r.Version)
	case !known:
		return nil, fmt.Errorf("this build has no provider %q, only %s: pkcs11 needs a build with CGO_ENABLED=1, "+
			"and cloud KMS providers a build without the tag noclouds",
			r.Provider, built())
	case r.Operation == "wrap":
		return p.wrap(ctx, r.Settings, r.Data)
	case r.Operation == "unwrap":
		return p.unwrap(ctx, r.Settings, r.Data)
	}
	return nil, fmt.Errorf("unknown operation %q", r.Operation)
}

func built() string { return "[" + strings.Join(slices.Sorted(maps.Keys(providers)), ", ") + "]" }
