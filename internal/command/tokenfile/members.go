package tokenfile

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/conclave-secrets/conclave/internal/command/outfile"
	"github.com/conclave-secrets/conclave/internal/network/loopback"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// A login's own file has the addresses that the user gave. The cluster's members are cached in another, whose name is derived from those
// addresses and the CA file. So a command can update them while a login elsewhere moves the token, and never pairs a token with another cluster.

// A Member is a node of a cluster. Its address is empty if it is unknown.
type Member struct {
	ID      string `json:"id"`
	Address string `json:"address"`
}

type memberCache struct {
	Members []Member `json:"members"`
	Former  []string `json:"former,omitempty"` // those of the login's addresses whose members have left or moved
}

func (c Cluster) memberFile(env Env) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", c.Addresses, c.CAFile))
	return Beside(env, filepath.Join("members", fmt.Sprintf("%x.json", sum[:12])))
}

// cachedMembers treats a missing or damaged file as empty. The next command that reaches the cluster replaces it.
func (c Cluster) cachedMembers(env Env) (cache memberCache) {
	text, err := bounded.Config.ReadFile(c.memberFile(env))
	if err != nil || json.Unmarshal(text, &cache) != nil {
		return memberCache{}
	}
	return cache
}

// Nodes returns the cluster's addresses: those that the user gave, and then those of the other members.
func (c Cluster) Nodes(env Env) []string {
	if len(c.Addresses) == 0 {
		return nil
	}
	cache := c.cachedMembers(env)
	all := slices.DeleteFunc(slices.Clone(c.Addresses), func(address string) bool { return slices.Contains(cache.Former, address) })
	for _, m := range cache.Members {
		if loopback.Dialable(m.Address, c.Addresses) && !slices.Contains(all, m.Address) {
			all = append(all, m.Address)
		}
	}
	if len(all) == 0 {
		return c.Addresses
	}
	return all
}

// SaveMembers stores the members that a verified node of the cluster has reported. A member without an address keeps its last one.
func (c Cluster) SaveMembers(env Env, reported []Member) error {
	old := c.cachedMembers(env)
	next := memberCache{Members: slices.Clone(reported)}
	for i, m := range next.Members {
		at := slices.IndexFunc(old.Members, func(o Member) bool { return o.ID == m.ID })
		if m.Address == "" && at >= 0 {
			next.Members[i] = old.Members[at]
		}
	}
	if slices.Equal(next.Members, old.Members) {
		return nil
	}
	for _, address := range c.Addresses {
		wasMember := hasAddress(old.Members, address) || slices.Contains(old.Former, address)
		if wasMember && !hasAddress(next.Members, address) {
			next.Former = append(next.Former, address)
		}
	}
	text, err := json.Marshal(next)
	if err != nil {
		return err
	}
	file := c.memberFile(env)
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return outfile.Write(file, append(text, '\n'))
}

func hasAddress(members []Member, address string) bool {
	return slices.ContainsFunc(members, func(m Member) bool { return m.Address == address })
}
