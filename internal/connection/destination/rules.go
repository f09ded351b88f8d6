package destination

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/format/kubesecret"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// This file has the rules for settings and values. names.go has those for names.

var secretType = lazyregexp.New(`^[\w./-]{0,253}$`)

// CheckOutput returns an engine.InvalidError if a destination that Check has accepted cannot have this output.
func CheckOutput(s syncapi.Settings) error {
	keepsFields := s.Destination == "kubernetes" || s.Destination == "webhook"
	switch format := s.Format(); {
	case !slices.Contains(syncapi.Formats, format):
		return engine.Invalid("value_format must be auto, json, raw, fields or legacy")
	case keepsFields && format != syncapi.Auto && format != syncapi.Legacy:
		return engine.Invalid("the destination %s keeps the fields of a secret apart, so value_format must be auto or legacy", s.Destination)
	case s.SecretType != "" && s.Destination != "kubernetes":
		return engine.Invalid("secret_type is only for kubernetes")
	case !secretType.MatchString(s.SecretType) || s.SecretType == kubesecret.AccountToken:
		return engine.Invalid("secret_type must be a type such as %s, and not that of a service account's token", kubesecret.TLS)
	case s.SecretType != "" && s.SecretType != kubesecret.Opaque && !strings.Contains(s.SecretType, "/"): // Kubernetes would accept "tls", and ignore it
		return engine.Invalid("secret_type must be Opaque, or a full name such as %s or %s", kubesecret.TLS, kubesecret.Pull)
	case kubesecret.Unknown(s.SecretType):
		return engine.Invalid("Kubernetes has no built-in type %s: correct secret_type, or name the type in the secret's custom metadata %s", s.SecretType, kubesecret.TypeKey)
	case len(s.Renamed()) != len(s.KeyNames) || len(strings.Join(s.KeyNames, ",")) > 64<<10:
		return engine.Invalid("key_names must be pairs FIELD=KEY of different fields, with at most 64 KiB together")
	}
	for _, field := range s.NamedFields() {
		if len(s.Fields) > 0 && !slices.Contains(s.Fields, field) {
			return engine.Invalid("key_names renames %q, which fields leaves out: list the secret's own names in fields", field)
		}
	}
	return nil
}

var reference = lazyregexp.New(`(?s)\{\{.*\}\}`)

// Rejects returns why a destination that has was would reject a write of an object, or "".
func Rejects(s syncapi.Settings, o Object, was Remote) string {
	k := kinds[s.Destination]
	if was.Advanced {
		k.maxValue = maxAdvancedParameter
	}
	switch {
	case s.Destination == "kubernetes":
		return kubernetesRejects(o, was)
	case len(o.Value) > k.maxValue:
		return fmt.Sprintf("%s would have %d bytes, and %s takes at most %d", o.Name, len(o.Value), s.Destination, k.maxValue)
	case o.Value == "" && s.Destination == "aws-ssm":
		return o.Name + " would be empty, which Parameter Store does not allow"
	case o.Value == "" && s.Destination == "aws-sm":
		return o.Name + " would be empty, which Secrets Manager does not allow: use the value format json"
	case s.Destination == "aws-ssm" && reference.MatchString(string(o.Value)):
		return o.Name + " would contain {{ }}, which Parameter Store does not allow: encode the value, or leave it out with fields"
	case was.Type == Hidden && !Maskable(o.Value):
		return o.Name + " is hidden at GitLab, so its value needs at least 8 characters and no spaces: delete the variable there"
	}
	return ""
}

// Maskable reports whether GitLab can mask a value in job logs.
func Maskable(value engine.Secret) bool {
	return utf8.RuneCountInString(string(value)) >= 8 && !strings.ContainsFunc(string(value), unicode.IsSpace)
}

func kubernetesRejects(o Object, was Remote) string {
	if was.Immutable {
		return o.Name + " is an immutable Secret: delete it there, and the sync creates it again"
	} else if was.Exists {
		o.Type = was.Type
	}
	data, err := DecodeFields(o.Value)
	if err == nil {
		err = kubesecret.Check(o.Type, data)
	}
	if err != nil {
		return fmt.Sprintf("Kubernetes would reject %s, because %v: change the fields, key_names or secret_type", o.Name, err)
	}
	return ""
}

func otherType(o Object, was Remote) string {
	if was.Exists && was.Type != o.Type {
		return fmt.Sprintf("%s has the type %.253s instead of %s, and Kubernetes cannot change the type of a Secret: "+
			"delete it there, and the sync creates it again", o.Name, was.Type, o.Type)
	}
	return ""
}

// TypeConflict returns why an existing Kubernetes Secret is of no use whatever its data, or "". That is so if the sync has chosen another
// type, or has created a pull secret that the kubelet ignores.
func TypeConflict(s syncapi.Settings, o Object, was Remote, created bool) string {
	if s.SecretType != "" || created && kubesecret.IsPull(o.Type) {
		return otherType(o, was)
	}
	return ""
}

// Warning returns what a person should know about an object that can be delivered, or "".
func Warning(s syncapi.Settings, o Object, was Remote) string {
	switch {
	case o.base64:
		return "a binary field arrives as base64 text, because the destination holds text there"
	case !was.Exists && kubesecret.Unknown(o.Type):
		return fmt.Sprintf("Kubernetes has no built-in type %.253s, and cannot change the type later", o.Type)
	case s.Destination == "kubernetes" && o.Type != kubesecret.Opaque:
		return otherType(o, was)
	case s.Destination == "aws-ssm" && o.Type != "":
		return "it stays a " + o.Type + " parameter, which is not encrypted"
	}
	return ""
}

// LeftOut says how many members of the JSON object at the destination a write of o removes, or returns "". It does not name them, because
// the caller need not be allowed to read that object.
func LeftOut(o Object, was Remote) string {
	lost := Members([]byte(was.memberNames))
	for name := range Members([]byte(o.Value)) {
		delete(lost, name)
	}
	if len(lost) == 0 {
		return ""
	}
	return fmt.Sprintf("the update leaves out %d of the members of the JSON object there", len(lost))
}

// Full returns why a place has no room for a new name after so many others that are also new, or "".
func Full(p syncapi.Place, name string, was Remote, others int) string {
	if most := kinds[p.Destination].maxNames; most > 0 && was.Names+others >= most {
		return fmt.Sprintf("there is no room for %s: %s allows %d secrets in a repository or environment, and %d exist there: "+
			"delete some, select fewer with fields, or use another environment", name, p.Destination, most, was.Names)
	}
	return ""
}

// ReuseDelay returns for how long after its deletion a name cannot be created at a place.
func ReuseDelay(p syncapi.Place) time.Duration { return kinds[p.Destination].reuseDelay }
