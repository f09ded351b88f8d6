package kv

import (
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

const maxAuthor = 256 // bytes

// authorOf returns who wrote a version, or "" if it is not readable or was written before feature level 8.
func authorOf(v *engine.Version) string {
	_, author := kvapi.CutAuthor(v.Value)
	return author
}

// withAuthor returns a copy of a value with the caller as its author.
func withAuthor(tx engine.Tx, value []byte) ([]byte, error) {
	value, _ = kvapi.CutAuthor(value)
	knows, ok := services.Of[kvapi.Authored](tx)
	if !ok {
		return value, nil
	}
	author, err := knows.VersionAuthor()
	if err != nil || author == "" {
		return value, err
	}
	author = strings.ToValidUTF8(author[:min(len(author), maxAuthor)], "")
	return protowire.AppendString(protowire.AppendTag(value[:len(value):len(value)], kvapi.AuthorField, protowire.BytesType), author), nil
}
