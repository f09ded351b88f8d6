package migrate

import (
	"context"
	"errors"
	"strings"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

var sshRows = []row{{path: "config/ca", kind: Settings, custom: (*pass).sshCA}, {path: "roles/", kind: Roles, lacks: emptyPrincipals, keeps: sshPrincipals}}

// sshCA reserves the mount for the source's CA key, until it has one.
func (p *pass) sshCA(ctx context.Context, mount, _ string) (changed bool, err error) {
	path := mount + "config/ca"
	var from, to fields
	if err := p.Source.read(ctx, path, &from); errors.Is(err, errRejected) { // it has no key
		return false, errAbsent
	} else if err != nil {
		return false, err
	}
	if _, err := p.target.has(ctx, path, &to); err != nil && !errors.Is(err, client.ErrInvalid) {
		return false, err
	}
	public := withoutComment(from.text("public_key"))
	if public == withoutComment(to.text("public_key")) {
		return false, nil
	}
	next := "Let hosts trust both keys until the source's certificates have expired."
	if to == nil {
		next = "The mount is reserved for it: import it if you have a copy. Otherwise generate one with 'conclave ssh issuer create'. " + next
		if _, err := p.reserve(ctx, mount, "config/reservation", fields{"public_key": public}); err != nil {
			return false, err
		}
	}
	p.leave(path, whyNoSSHKey, next)
	return false, errAbsent
}

func withoutComment(publicKey string) string {
	parts := strings.Fields(publicKey)
	return strings.Join(sliceops.First(parts, 2), " ")
}

// emptyPrincipals turns off allow_empty_principals, which the cluster rejects. The role then allows less, never more.
func emptyPrincipals(f fields) (why, next string) {
	if f["allow_empty_principals"] != true {
		return "", ""
	}
	f["allow_empty_principals"] = false
	return "Conclave signs no certificate without principals", "Have clients send valid_principals, or give the role a default_user."
}
