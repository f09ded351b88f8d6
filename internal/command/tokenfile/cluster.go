package tokenfile

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A Cluster says how to reach a cluster.
type Cluster struct {
	Addresses []string `json:"addresses"`
	CAFile    string   `json:"ca_file,omitempty"`
	URL       string   `json:"url,omitempty"` // origin of the web UI, if the login named it
}

// Beside returns the path of a file in the token's directory, or "" if there is no home directory.
func Beside(env func(name string) (value string, set bool), name string) string {
	if file := TokenFile(env); file != "" {
		return filepath.Join(filepath.Dir(file), name)
	}
	return ""
}

// ClusterFile is the name of the file with the Cluster.
const ClusterFile = "cluster.json"

// id returns the name of the cluster's own CA, which has the cluster's id. It is "" for any other CA.
func (c Cluster) id() string {
	text, err := bounded.PEM.ReadFile(c.CAFile)
	if err == nil {
		text, err = textfile.Decode(text)
	}
	if err != nil { // connecting reports that
		return ""
	}
	var names []string
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if ca, err := x509.ParseCertificate(block.Bytes); err == nil && strings.HasPrefix(ca.Subject.CommonName, "Conclave cluster ") {
			names = slices.Compact(append(names, ca.Subject.CommonName))
		}
	}
	if len(names) != 1 {
		return ""
	}
	return names[0]
}

// is reports whether a command's target is known to be this cluster.
func (c Cluster) is(env Env, target Cluster) bool {
	switch own, other := c.id(), target.id(); {
	case own != "" && other != "" && own != other:
		return false
	case target.URL != "" && target.URL == c.URL:
		return true
	case target.URL != "" && !sameFile(c.CAFile, target.CAFile): // that site has chosen the CA
		return false
	case own != "" && own == other:
		return true
	}
	return sliceops.ContainsAll(slices.Concat(c.Addresses, c.Nodes(env)), target.Addresses)
}

func sameFile(a, b string) bool {
	x, errA := bounded.PEM.ReadFile(a)
	y, errB := bounded.PEM.ReadFile(b)
	return a == b || errA == nil && errB == nil && bytes.Equal(x, y)
}
