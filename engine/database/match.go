package database

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
)

// Leak scanning also matches the passwords that this engine manages; scan/match/DESIGN.md has the protocol.

var _ engine.Holder = (*Backend)(nil)

// Fields of the values that are compared.
const (
	fieldPassword = "password"
	fieldKey      = "private_key"
)

// configDir and credentialDir are the API path prefixes of the values.
const (
	configDir     = "config"
	credentialDir = "static-creds"
)

// Held implements engine.Holder. It covers the passwords of static roles, and the root passwords of configs.
func (b *Backend) Held(c *engine.Call, visit func(engine.Kept, []byte)) error {
	for name, err := range engine.RecordsIn(c, engine.Path{"config"}) {
		found := &config{}
		if err == nil {
			_, err = engine.GetJSON(c, configs.At(name), found)
		}
		if err != nil {
			return err
		}
		at := engine.Path{configDir, name}
		visit(engine.Kept{Path: at, Field: fieldPassword}, []byte(found.Password))
		visit(engine.Kept{Path: at, Field: fieldKey}, []byte(found.TLSKey))
	}
	return b.statics().Held(c, visit)
}

// Where implements engine.Locator.
func (b *Backend) Where(c *engine.Call, k engine.Kept) (*secretloc.Place, bool, error) {
	if k.Path[0] != configDir {
		return b.statics().Where(c, k)
	}
	name := k.Path[1]
	found, err := configAt(c, configs.At(name))
	if err != nil || found == nil {
		return nil, false, err
	}
	out := &secretloc.Place{State: secretloc.Current} // without Read: the API never returns these values
	if at := "rotate-root/" + name; k.Field == fieldPassword && c.May(at, engine.VerbWrite) {
		out.Rotate = at
	}
	return out, c.May(k.Path.String(), engine.VerbRead) || c.May(configDir, engine.VerbList), nil
}
