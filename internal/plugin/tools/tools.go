// Package tools has the routes that hash data and generate random bytes. Vault has them both under sys/tools and in each transit
// mount. They keep no state.
package tools

import (
	"cmp"
	"crypto"
	_ "crypto/sha256" // registers the hash functions
	_ "crypto/sha3"   // likewise
	_ "crypto/sha512" // likewise
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
)

// maxRandom limits the random bytes in one response.
const maxRandom = 128 << 10

type randomRequest struct {
	Size   string     `path:"size" doc:"number of bytes, here or in the field bytes; default 32"`
	Bytes  engine.Int `json:"bytes" doc:"number of results"`
	Format string     `json:"format" doc:"base64, which is the default, or hex"`
}

type randomBytes struct {
	Random string `json:"random_bytes"`
}

var sums = map[string]crypto.Hash{
	"sha2-224": crypto.SHA224, "sha2-256": crypto.SHA256, "sha2-384": crypto.SHA384, "sha2-512": crypto.SHA512,
	"sha3-224": crypto.SHA3_224, "sha3-256": crypto.SHA3_256, "sha3-384": crypto.SHA3_384, "sha3-512": crypto.SHA3_512,
}

type hashRequest struct {
	Named     string      `path:"name" doc:"the algorithm"`
	Algorithm string      `json:"algorithm" doc:"sha2- or sha3- with 224, 256, 384 or 512; default sha2-256"`
	Input     engine.Text `json:"input" limit:"32MiB" doc:"what to hash, in base64"`
	Format    string      `json:"format" doc:"hex, which is the default, or base64"`
}

type hashSum struct {
	Sum string `json:"sum"`
}

// Routes returns the routes below prefix, which is empty or ends in a slash.
func Routes(prefix string) []engine.Route {
	tool := func(path, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbWrite, Path: prefix + path, Parallel: true, Summary: summary}
	}
	return []engine.Route{
		engine.NewRoute(tool("random/{size*}", "Generate random bytes"), generateRandom),
		engine.NewRoute(tool("hash/{name*}", "Hash data"), hashInput),
	}
}

func generateRandom(c *engine.Call, r *randomRequest) (*randomBytes, error) {
	n := int64(cmp.Or(r.Bytes, 32))
	if size := strings.TrimPrefix(r.Size, "platform"); size != "" { // the name of a source may come before the size; there is only this one
		var err error
		if n, err = strconv.ParseInt(strings.TrimPrefix(size, "/"), 10, 64); err != nil {
			return nil, engine.Invalid("the path must end in a number of bytes")
		}
	}
	if n < 1 || n > maxRandom {
		return nil, engine.Invalid("bytes must be from 1 to %d", maxRandom)
	}
	raw := make([]byte, n)
	if _, err := io.ReadFull(c.Rand, raw); err != nil {
		return nil, fmt.Errorf("generating random bytes: %w", err)
	}
	text, err := encoded(raw, cmp.Or(r.Format, "base64"))
	return &randomBytes{text}, err
}

func hashInput(_ *engine.Call, r *hashRequest) (*hashSum, error) {
	algorithm, known := sums[cmp.Or(r.Named, r.Algorithm, "sha2-256")]
	if !known {
		return nil, engine.Invalid("algorithm must be sha2- or sha3- with 224, 256, 384 or 512")
	}
	input, err := base64.StdEncoding.DecodeString(string(r.Input))
	if err != nil {
		return nil, engine.Invalid("the field \"input\" is not base64")
	}
	h := algorithm.New()
	h.Write(input) // a hash.Hash never fails
	text, err := encoded(h.Sum(nil), cmp.Or(r.Format, "hex"))
	return &hashSum{text}, err
}

func encoded(raw []byte, format string) (string, error) {
	switch format {
	case "base64":
		return base64.StdEncoding.EncodeToString(raw), nil
	case "hex":
		return hex.EncodeToString(raw), nil
	}
	return "", engine.Invalid("format must be base64 or hex")
}
