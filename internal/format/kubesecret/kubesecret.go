// Package kubesecret has the API server's rules for the names, keys and types of Kubernetes Secrets, for sync, import and export.
package kubesecret

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// The types that the API server or the kubelet treat specially.
const (
	Opaque         = "Opaque"
	TLS            = "kubernetes.io/tls"
	Pull           = "kubernetes.io/dockerconfigjson"
	oldPull        = "kubernetes.io/dockercfg"
	basicAuth      = "kubernetes.io/basic-auth"
	sshAuth        = "kubernetes.io/ssh-auth"
	AccountToken   = "kubernetes.io/service-account-token"
	bootstrapToken = "bootstrap.kubernetes.io/token"
)

// TypeKey is the key in a secret's custom metadata that names its type, where its keys would imply another.
const TypeKey = "kubernetes-type"

// MaxSize limits the sum of a Secret's values, in bytes.
const MaxSize = 1 << 20

var (
	name = lazyregexp.New(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$`)
	key  = lazyregexp.New(`^[\w.-]{1,253}$`)
)

// ValidName reports whether a Secret can have a name: each part between dots begins and ends with a letter or digit.
func ValidName(s string) bool { return len(s) <= 253 && name.MatchString(s) }

// ValidKey reports whether a Secret can have a key.
func ValidKey(s string) bool { return key.MatchString(s) && s != "." && !strings.HasPrefix(s, "..") }

// IsPull reports whether the kubelet pulls images with Secrets of a type.
func IsPull(kind string) bool { return kind == Pull || kind == oldPull }

// IsToken reports whether Secrets of a type are credentials of the cluster itself. Custom metadata cannot choose such a type.
func IsToken(kind string) bool { return kind == AccountToken || kind == bootstrapToken }

// Type returns the type that a secret's custom metadata names, or else the one that its keys imply.
func Type(data, metadata map[string]string) string {
	if named := metadata[TypeKey]; named != "" && !IsToken(named) {
		return named
	}
	for _, kind := range []string{Pull, oldPull} {
		if _, found := data[pullKey(kind)]; found { // even with invalid JSON, which Check then reports
			return kind
		}
	}
	if Check(TLS, data) == nil {
		return TLS
	}
	return Opaque
}

func pullKey(kind string) string { return "." + strings.TrimPrefix(kind, builtIn) }

const builtIn = "kubernetes.io/"

// Unknown reports whether a type has the prefix of the built-in types, but is none of them. The API server accepts such a type.
func Unknown(kind string) bool {
	return strings.HasPrefix(kind, builtIn) && !slices.Contains([]string{TLS, Pull, oldPull, basicAuth, sshAuth, AccountToken}, kind)
}

// Check returns an error if a Secret of a type cannot have this data. It never quotes a value.
func Check(kind string, data map[string]string) error {
	has := func(key string) bool { _, found := data[key]; return found }
	size, needs := 0, ""
	for _, value := range data {
		size += len(value)
	}
	switch {
	case size > MaxSize:
		return errors.New("the values of a Secret can have at most 1 MiB together")
	case IsPull(kind) && json.Unmarshal([]byte(data[pullKey(kind)]), new(map[string]any)) != nil:
		needs = "a JSON object in the key " + pullKey(kind)
	case kind == TLS && (!has("tls.crt") || !has("tls.key")):
		needs = "the keys tls.crt and tls.key"
	case kind == basicAuth && !has("username") && !has("password"):
		needs = "the key username or password"
	case kind == sshAuth && data["ssh-privatekey"] == "":
		needs = "the key ssh-privatekey"
	default:
		return nil
	}
	return fmt.Errorf("a Secret of type %s needs %s", kind, needs)
}
