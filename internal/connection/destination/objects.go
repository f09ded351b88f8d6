package destination

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/format/kubesecret"
)

// This file turns a secret into the objects of a destination.

// A Source is a secret.
type Source struct {
	// Below is its path below the source directory, or "" if it is the source itself, whose name is Base.
	Below, Base string
	Fields      map[string]Field
	Metadata    map[string]string
}

// MaxObjects limits the objects of one secret, whose records are written in one batch.
const MaxObjects = 100

// Objects returns what a secret becomes at a destination, sorted by name. The error is an engine.InvalidError, if the destination
// cannot have these names. Rejects checks the values.
func Objects(s syncapi.Settings, from Source) (all []Object, err error) {
	fields, err := selected(s, from.Fields)
	if err != nil || len(fields) == 0 {
		return nil, err
	}
	k, format, path := kinds[s.Destination], s.Format(), cmp.Or(from.Below, s.Name, from.Base)
	if format == syncapi.PerField || k.perField && format != syncapi.Raw && format != syncapi.JSON {
		all, err = eachField(s, path, from.Below+s.Name == "", fields)
	} else {
		all = make([]Object, 1)
		all[0], err = whole(s, fields, from.Metadata)
		all[0].Name = path
	}
	if err != nil {
		return nil, err
	}
	for i := range all {
		all[i].Name = spell(s, all[i].Name)
	}
	slices.SortFunc(all, func(a, b Object) int { return cmp.Compare(a.Name, b.Name) })
	for i, o := range all {
		if i > 0 && all[i-1].Name == o.Name {
			return nil, engine.Invalid("two of its fields would both be %s: rename one", o.Name)
		} else if rule := k.brokenRule(o.Name); rule != "" {
			return nil, engine.Invalid("%s does not allow the name %.300s (%s): rename the secret, or use a prefix", s.Destination, o.Name, rule)
		}
	}
	return all, nil
}

// selected returns the fields that a sync delivers, under their new names.
func selected(s syncapi.Settings, all map[string]Field) (map[string]Field, error) {
	fields, renamed := map[string]Field{}, s.Renamed()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if len(s.Fields) > 0 && !slices.Contains(s.Fields, name) {
			continue
		}
		key := cmp.Or(renamed[name], name)
		if _, taken := fields[key]; taken {
			return nil, engine.Invalid("two of its fields would both be %s: change key_names", key)
		}
		fields[key] = all[name]
	}
	return fields, nil
}

// spell returns the name of a path. An import drops the leading slash that a name at AWS may have, so adopt says whether it has one.
func spell(s syncapi.Settings, path string) string {
	k := kinds[s.Destination]
	name := k.spell(s.Prefix + path)
	other, had := strings.CutPrefix(name, "/")
	if !had {
		other = "/" + name
	}
	flat := s.Destination != "aws-ssm" || !strings.Contains(other, "/") // a parameter in a hierarchy always has the slash
	if k.connection == connection.AWS && s.Format() != syncapi.Legacy && flat && slices.Contains(s.Adopt, other) && !slices.Contains(s.Adopt, name) {
		return other
	}
	return name
}

// eachField returns an object for each field. unnamed means that the secret is the whole source, and is not renamed.
func eachField(s syncapi.Settings, path string, unnamed bool, fields map[string]Field) (all []Object, _ error) {
	if len(fields) > MaxObjects {
		return nil, engine.Invalid("it has more than %d fields: split it, or select some with fields", MaxObjects)
	}
	for name, f := range fields {
		o := single(s, f)
		switch o.Name = path + "/" + name; {
		case unnamed && kinds[s.Destination].connection != connection.AWS: // a variable is usually named after its field alone
			o.Name = name
		case name == ValueField && s.Destination == "aws-ssm" && s.Format() == syncapi.Auto:
			o.Name = path
		}
		all = append(all, o)
	}
	return all, nil
}

// single returns an object that has the value of one field.
func single(s syncapi.Settings, f Field) Object {
	if f.Encoding == Binary && s.Destination == "aws-sm" {
		return Object{Value: f.Value, Type: SecretBinary}
	}
	return Object{Value: engine.Secret(f.text(s.Format())), base64: f.Encoding == Binary}
}

// whole returns an object that has all fields.
func whole(s syncapi.Settings, fields map[string]Field, metadata map[string]string) (Object, error) {
	format, binary := s.Format(), hasEncoding(fields, Binary)
	lone, isLone := loneValue(fields)
	switch {
	case s.Destination == "kubernetes":
		return kubernetesSecret(s, fields, metadata)
	case format == syncapi.Legacy || s.Destination == "webhook":
		return Object{Value: EncodeFields(convert(fields, format, Field.text)), base64: binary}, nil
	case format == syncapi.Raw && len(fields) > 1:
		return Object{}, engine.Invalid("it has %d fields, and the value format raw delivers one: select it with fields", len(fields))
	case format == syncapi.Raw:
		return single(s, slices.Collect(maps.Values(fields))[0]), nil
	}
	object := Object{Value: jsonObject(fields), isJSON: true, base64: binary}
	if format == syncapi.Auto && isLone {
		plain := single(s, lone)
		plain.wrapped = &object
		return plain, nil
	}
	return object, nil
}

// loneValue returns the field of a secret that looks like an imported plain value.
func loneValue(fields map[string]Field) (Field, bool) {
	f, found := fields[ValueField]
	return f, found && len(fields) == 1 && f.Encoding != JSON
}

func kubernetesSecret(s syncapi.Settings, fields map[string]Field, metadata map[string]string) (Object, error) {
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		if !kubesecret.ValidKey(key) {
			return Object{}, engine.Invalid("the field %q cannot be a key of a Kubernetes Secret: rename it with key_names, or leave it out with fields", key)
		}
	}
	data := convert(fields, s.Format(), Field.exact)
	o := Object{Value: EncodeFields(data), Type: cmp.Or(s.SecretType, kubesecret.Type(data, metadata))}
	if s.Format() == syncapi.Legacy {
		o.Type = cmp.Or(s.SecretType, kubesecret.Opaque)
	}
	return o, nil
}

// Adopting returns the object for a name at AWS that the sync has not created, in the form that its consumers expect. wrapped means that
// the name had a JSON object when it was adopted.
func (o Object) Adopting(s syncapi.Settings, was Remote, wrapped bool) Object {
	name := o.Name
	if wrapped && o.wrapped != nil {
		o = *o.wrapped
		o.Name = name
	}
	if kinds[s.Destination].connection == connection.AWS && s.Format() != syncapi.Legacy {
		o.Type = cmp.Or(o.Type, was.Type)
	}
	return o
}

// WrongEncoding says how the value format legacy changes a secret's values or names, or returns "". adopted means that the sync has not
// created the copy, and so has not chosen its type.
func WrongEncoding(s syncapi.Settings, from Source, adopted bool) string {
	fields, err := selected(s, from.Fields)
	if err != nil || s.Format() != syncapi.Legacy {
		return ""
	}
	var wrong []string
	add := func(destination string, applies bool, what string) {
		if applies && s.Destination == destination {
			wrong = append(wrong, what)
		}
	}
	_, isLone := loneValue(fields)
	_, hasValue := fields[ValueField]
	implied := kubesecret.Type(convert(fields, syncapi.Auto, Field.exact), from.Metadata)
	add("kubernetes", hasEncoding(fields, Binary), "a binary field arrives as base64 text")
	add("kubernetes", implied != kubesecret.Opaque && s.SecretType == "" && !adopted, "the Secret's type is Opaque instead of "+implied)
	add("aws-sm", isLone && hasEncoding(fields, Binary), "a binary value does not arrive as SecretBinary")
	add("aws-sm", isLone, "a plain value arrives inside a JSON object")
	add("aws-sm", hasEncoding(fields, JSON), "numbers and other JSON values arrive as strings")
	add("aws-ssm", hasValue, "the parameter's name has the suffix /value")
	if len(wrong) == 0 {
		return ""
	}
	return "wrong encoding: " + strings.Join(wrong, ", and ") + "; 'conclave sync write --value-format auto' corrects that"
}
