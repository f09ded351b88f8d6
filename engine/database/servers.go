package database

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
)

// A config may be pointed at another server while its users still exist on the old one, so it keeps the old credentials. Each
// server of a config has a number, starting at 0, which a user's lease records.
//
//	config main at a          user u1, server 0
//	moves to b                before: a is server 0                      user u2, server 1
//	u1 ends                   it is dropped at a, and at b
//	u2 ends                   it is dropped at b
//
// A user that was created on a former server is dropped on the current one too, because databases are often copied with their
// users. Such a copy, or a server with a new address, is indistinguishable from a new server.

// maxBefore limits how many servers a config remembers.
const maxBefore = 16

// address finds the parts of a connection_url that say where a server is, if they are parameters.
var address = regexp.MustCompile(`(?:^|[?&\s])((?:host|hostaddr|port)\s*=\s*[^&\s]*)`)

// host returns the part of a connection_url that identifies the server, without user, database or options.
func (c *config) host() string {
	place, _, _ := strings.Cut(c.URL, "?")
	if scheme, rest, ok := strings.Cut(place, "://"); ok {
		host, _, _ := strings.Cut(rest, "/")
		place = scheme + "://" + host[strings.LastIndexByte(host, '@')+1:]
	} else if end := strings.LastIndexByte(place, ')'); end >= 0 { // USER@tcp(HOST)/DATABASE
		place = place[strings.LastIndexByte(place[:end], '@')+1 : end]
	} else {
		place = ""
	}
	for _, parameter := range address.FindAllStringSubmatch(c.URL, -1) {
		place += " " + parameter[1]
	}
	return place
}

func (c *config) sameServer(other *config) bool {
	return c.Plugin == other.Plugin && c.host() == other.host()
}

// leave records the config's previous server, if the server has changed. inUse counts the users on each server.
func (c *config) leave(last *config, inUse map[int]int) (moved bool, err error) {
	c.Server = last.Server
	c.Before = slices.DeleteFunc(slices.Clone(last.Before), func(b config) bool { return inUse != nil && inUse[b.Server] == 0 })
	if last.URL == "" || c.sameServer(last) {
		return false, nil
	}
	if len(c.Before) >= maxBefore {
		return false,
			engine.Invalid("the config has %d former servers that still have users: "+
				"wait until their leases expire, or send forget_former_servers=true", maxBefore)
	}
	left := *last
	left.Before = nil
	c.Before = append(c.Before, left)
	if i := slices.IndexFunc(c.Before, func(b config) bool { return c.sameServer(&b) }); i >= 0 { // it is back
		c.Server = c.Before[i].Server
		c.Before = slices.Delete(c.Before, i, i+1)
	} else {
		c.Server = last.Newest + 1
	}
	c.Newest = max(last.Newest, c.Server)
	return true, nil
}

// system names the current server's revocation queue, so that the leases of a server that is down do not block those of another.
func (c *config) system(name string) string {
	if c.Server == 0 {
		return name
	}
	return fmt.Sprintf("%s, server %d", name, c.Server)
}

// having returns the servers that may have a user: the current one, and the one where it was created.
func (c *config) having(m createdUser) []*config {
	all := []*config{c}
	for i := range c.Before {
		if c.Before[i].Server == m.Server {
			all = append(all, &c.Before[i])
		}
	}
	return all
}

// onFormer adds to a former server's error how an operator can stop the retries.
func onFormer(err error) error {
	var told *engine.OutsideError
	if !errors.As(err, &told) {
		return err
	}
	return &engine.OutsideError{System: told.System,
		Why:   told.Why + " (this is a former server of the config; if it is gone for good, write the config with forget_former_servers=true)",
		Cause: err, Refused: told.Refused}
}

// usersOn counts a config's users by the server on which they were created; nil if that is unknown.
func usersOn(c *engine.Call, name string) (map[int]int, error) {
	host := c.Host()
	if host == nil {
		return nil, nil
	}
	users := map[int]int{}
	err := host.Undoing(func(undo []byte) { // of all mounts, so there may be too many
		var m createdUser
		if json.Unmarshal(undo, &m) == nil && m.Config == name {
			users[m.Server]++
		}
	})
	return users, err
}

// formerServer is what a reader sees of a server that the config has left.
type formerServer struct {
	URL   string `json:"connection_url" secret:"true"`
	Users int    `json:"users"`
}

func (c *config) formerServers(call *engine.Call, name string) (all []formerServer, err error) {
	if len(c.Before) == 0 {
		return nil, nil
	}
	users, err := usersOn(call, name)
	for _, b := range c.Before {
		all = append(all, formerServer{b.URL, users[b.Server]})
	}
	return all, err
}
