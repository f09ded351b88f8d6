package tokenfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// A Cluster is the cluster of the last login. It is the default when no flag or variable gives an address, so that the stored
// token is sent to the cluster that issued it.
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

// KeptCluster reads the cluster of the last login. It has no addresses if there was no login.
func KeptCluster(env func(name string) (value string, set bool)) (c Cluster, err error) {
	file := Beside(env, ClusterFile)
	text, err := bounded.Config.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &c)
	}
	if err != nil {
		return Cluster{}, fmt.Errorf("reading the cluster of the last login in %s: %w", file, err)
	}
	return c, nil
}
