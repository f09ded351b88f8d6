package connection

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
)

// IssuersDir has a record of who last wrote each connection, from feature level 9 on.
const IssuersDir = "connection-issuers"

func recordIssuers(c *engine.Call, name string) error {
	chain, err := issued.ByService(c)
	if err != nil || chain == nil {
		return err
	}
	return engine.PutJSON(c, engine.Path{IssuersDir, name}, chain)
}

func issuersOf(c *engine.Call, name string) (chain issued.Chain, err error) {
	_, err = engine.GetJSON(c, engine.Path{IssuersDir, name}, &chain)
	return chain, err
}

// CheckRunning returns an engine.InvalidError if a revocation has stopped a connection. c is in the system mount.
func CheckRunning(c *engine.Call, name string) error {
	chain, err := issuersOf(c, name)
	if err != nil {
		return err
	}
	if stopped, err := issued.Revoked(c, chain); err != nil {
		return err
	} else if stopped {
		return engine.Invalid("the connection %s is stopped, because its author's credentials were revoked: "+
			"check its address and its credential, then resume it with: conclave sync connection write %[1]s", name)
	}
	return nil
}

// EachIssued implements issued.Lister for the system mount.
func EachIssued(c *engine.Call, visit func(issued.Credential) error) error {
	names, err := engine.RecordNames(c, engine.Path{Records.Dir})
	for i := 0; err == nil && i < len(names); i++ {
		one := issued.Credential{Kind: issued.Connection, Path: Records.Path + "/" + names[i], Via: names[i]}
		if one.Issuers, err = issuersOf(c, names[i]); err == nil {
			err = visit(one)
		}
	}
	return err
}
