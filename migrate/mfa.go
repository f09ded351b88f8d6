package migrate

import (
	"context"
	"errors"
	"slices"
	"strings"
)

const (
	methodDir      = "identity/mfa/method/"
	enforcementDir = "identity/mfa/login-enforcement/"
)

// An enforcement requires MFA at the logins that any of its lists covers.
type enforcement struct {
	Methods   []string `json:"mfa_method_ids"`
	Accessors []string `json:"auth_method_accessors"`
	Types     []string `json:"auth_method_types"`
	Groups    []string `json:"identity_group_ids"`
	Entities  []string `json:"identity_entity_ids"`
}

func (e enforcement) covers(m mount) bool {
	return len(e.Groups)+len(e.Entities) > 0 || slices.Contains(e.Accessors, m.Accessor) || slices.Contains(e.Types, m.Type)
}

// mfa copies the login enforcements and their methods. It holds back the auth mounts that a missing enforcement would cover, even if
// Options.Only excludes MFA.
func (p *pass) mfa(ctx context.Context, logins []mount) {
	if len(logins) == 0 && !p.enters(enforcementDir) {
		return
	}
	hold := func(e enforcement, why string) {
		for _, m := range logins {
			if e.covers(m) {
				p.held[m.path] = why
			}
		}
	}
	everybody := enforcement{Groups: []string{"*"}}
	listed, err := p.Source.list(ctx, enforcementDir)
	if err != nil {
		hold(everybody, "its MFA enforcements cannot be read at the source")
		p.noteIfWanted(ctx, enforcementDir, false, err)
	}
	methods := p.methods(ctx)
	for _, name := range listed.Keys {
		from, path := everybody, enforcementDir+name
		var read enforcement
		changed, err := false, p.Source.read(ctx, path, &read)
		if err == nil {
			from = read
			changed, err = p.enforcement(ctx, path, from, methods)
		}
		if err != nil && !errors.Is(err, errAbsent) {
			hold(from, "the MFA enforcement "+name+" is missing or different in the cluster")
		}
		p.noteIfWanted(ctx, path, changed, err)
	}
}

func (p *pass) noteIfWanted(ctx context.Context, path string, changed bool, err error) {
	if p.wants(path) {
		p.note(ctx, Settings, path, changed, err)
	}
}

// methods copies the MFA methods, and returns the id or name in the cluster for each id at the source. Conclave has only TOTP, so a
// TOTP method replaces any other type. Otherwise its users would log in without MFA.
func (p *pass) methods(ctx context.Context) map[string]string {
	names := map[string]string{}
	listed, err := p.Source.list(ctx, methodDir)
	if err != nil {
		p.noteIfWanted(ctx, methodDir, false, err)
	}
	for _, id := range listed.Keys {
		changed, err := p.method(ctx, id, names)
		p.noteIfWanted(ctx, methodDir+id, changed, err)
	}
	return names
}

func (p *pass) method(ctx context.Context, id string, names map[string]string) (bool, error) {
	var from, to fields
	if err := p.Source.read(ctx, methodDir+id, &from); err != nil {
		return false, err
	}
	send := fields{}
	why := "Conclave has no MFA of type " + from.text("type") + ", so a TOTP method replaces it"
	if from.text("type") == "totp" { // without self-enrolment, which would admit an enrolled user with the password alone
		send = from.only("issuer", "period", "key_size", "qr_size", "algorithm", "digits", "skew", "max_validation_attempts")
		why = "the source does not export TOTP secrets"
	}
	names[id] = strings.ToLower(from.text("name"))
	if names[id] == "" && !p.root {
		names[id] = "vault-" + id
	}
	if names[id] != "" {
		send["method_name"] = names[id]
	} else {
		names[id] = id
	}
	exists, err := p.target.has(ctx, methodDir+names[id], &to)
	if exists {
		names[id] = to.text("id")
	}
	if err != nil || !p.wants(methodDir+id) {
		return false, err
	}
	p.leave(methodDir+id, why, "Its users cannot log in until they are enrolled (see 'conclave user mfa --help'), and a cut-over cannot move their passwords.")
	differs := differences(send, to)
	if exists && differs == "" {
		return false, nil
	} else if exists {
		send["method_id"] = names[id]
	} else {
		p.keepID(send, "import_id", id)
	}
	return p.settle(methodDir+id, differs, func() error { return p.target.write(ctx, methodDir+"totp", send) })
}

func (p *pass) enforcement(ctx context.Context, path string, from enforcement, methods map[string]string) (bool, error) {
	send := enforcement{Methods: []string{}, Accessors: []string{}, Types: []string{}, Groups: []string{}, Entities: []string{}}
	for _, id := range from.Methods {
		send.Methods = append(send.Methods, methods[id])
	}
	for _, accessor := range from.Accessors {
		if here, known := p.accessors[accessor]; known {
			send.Accessors = append(send.Accessors, here)
		}
	}
	for _, kind := range from.Types {
		if p.Backends[authPrefix+kind] != nil && kind != "token" {
			send.Types = append(send.Types, kind)
		}
	}
	if len(from.Groups)+len(from.Entities) > 0 {
		d, err := p.directories(ctx)
		if err != nil {
			return false, err
		}
		send.Groups, send.Entities = references(from.Groups, d.from.groups, d.to.groups), references(from.Entities, d.from.entities, d.to.entities)
	}
	if len(send.Accessors)+len(send.Types)+len(send.Groups)+len(send.Entities) == 0 {
		p.leave(path, "it covers only auth methods that the cluster lacks", "Require MFA at the auth methods that replace them.")
		return false, nil
	}
	var to enforcement
	exists, err := p.target.has(ctx, path, &to)
	if err != nil || exists && sameSet(send.Methods, to.Methods) && sameSet(send.Accessors, to.Accessors) && sameSet(send.Types, to.Types) &&
		sameSet(send.Groups, to.Groups) && sameSet(send.Entities, to.Entities) {
		return false, err
	}
	if !p.wants(path) {
		return false, errors.New("it is not selected")
	}
	differs := ""
	if exists {
		differs = "methods or targets"
	}
	return p.settle(path, differs, func() error { return p.target.write(ctx, path, send) })
}
