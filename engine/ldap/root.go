package ldap

import (
	"context"

	"github.com/conclave-secrets/conclave/auth/ldap/wire"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/rotation"
)

// rotateRoot takes two commits. The first stores the new password beside the old one, and from then on binds try both. The second follows a
// bind with the new password, and discards the old one. An interrupted rotation is finished by the next, with the same password.
func rotateRoot(c *engine.Call, _ *struct{}) (*struct{}, error) {
	f, err := needConfig(c)
	if err != nil {
		return nil, err
	}
	if f.NextPass == "" {
		if c.Continued { // a concurrent request has finished it
			return nil, nil
		}
		policy, err := rotation.PasswordPolicy(c, f.PasswordPolicy)
		if err != nil {
			return nil, err
		}
		next, err := policy.Generate(c.Rand)
		if err != nil {
			return nil, err
		}
		f.NextPass = engine.Secret(next.Expose())
		c.Again()
		return nil, engine.PutJSON(c, configPath, f)
	}
	unchanged, err := engine.Ask(c, *f, changeOwnPassword)
	switch {
	case unchanged: // the next attempt may need a password from another policy
		c.Refuse(err)
	case err != nil:
		return nil, err
	default:
		f.BindPass, f.Rotated = f.NextPass, c.Now()
	}
	f.NextPass = ""
	return nil, engine.PutJSON(c, configPath, f)
}

// changeOwnPassword also reports whether the directory has rejected the new password, and so certainly has the old one.
func changeOwnPassword(ctx context.Context, f config) (unchanged bool, _ error) {
	attempts := 0
	err := f.connect(ctx, func(s *session) error {
		attempts++
		if s.rotated {
			return nil
		}
		dn, err := s.ownDN()
		if err != nil {
			return err
		}
		if err := s.setPassword(dn, f.NextPass); err != nil {
			unchanged = attempts == 1 && engine.RefusedAlone(err) && s.conn.Bind(f.bindName(), string(f.NextPass)) == wire.InvalidCredentials
			return err
		}
		return rejected("binding with the new password", s.conn.Bind(f.bindName(), string(f.NextPass)))
	})
	return unchanged, err
}

// eachRotation includes the password of binddn once that was rotated, because nobody else knows it then.
func eachRotation(c *engine.Call, visit func(path string, surplus, manual bool)) error {
	var f config
	if _, err := engine.GetJSON(c, configPath, &f); err != nil {
		return err
	}
	if !f.Rotated.IsZero() {
		visit("config", false, false)
	}
	return statics.EachRotation(c, visit)
}
