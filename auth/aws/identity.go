package aws

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
)

// identity configures a machine's identity alias, and the alias metadata that policy templates can use. A token always has the
// full metadata, because a renewal compares it with the role.
type identity struct {
	IAMAlias    engine.Text     `json:"iam_alias" doc:"alias of a principal: unique_id (default), canonical_arn, full_arn or role_id"`
	EC2Alias    engine.Text     `json:"ec2_alias" doc:"alias of an instance: instance_id (default), image_id or role_id"`
	IAMMetadata *engine.Strings `json:"iam_metadata" doc:"metadata of a principal's alias, besides role; 'default' is account_id and auth_type; unset: all"`
	EC2Metadata *engine.Strings `json:"ec2_metadata" doc:"metadata of an instance's alias, besides role; 'default' is account_id and auth_type; unset: all"`
}

var identityPath = engine.Path{"identity"}

// byRole gives all machines of a role one alias.
const byRole = "role_id"

// The other aliases, each with the key of its value in the metadata.
var (
	iamAliases = map[engine.Text]string{"unique_id": keyUniqueID, "canonical_arn": keyPrincipal, "full_arn": keyClient}
	ec2Aliases = map[engine.Text]string{"instance_id": keyInstance, "image_id": keyImage}
)

// The keys that a list of metadata may name. Those with inferred_ never have a value, as in Vault for a role that infers nothing.
var (
	defaultKeys = []string{keyAccount, keyKind}
	iamKeys     = []string{keyAccount, keyKind, keyPrincipal, keyClient, keyUniqueID, "inferred_aws_region", "inferred_entity_id", "inferred_entity_type"}
	ec2Keys     = []string{keyAccount, keyKind, keyImage, keyInstance, keyRegion}
)

func readIdentity(c *engine.Call, _ *struct{}) (*identity, error) {
	i := &identity{IAMAlias: "unique_id", EC2Alias: "instance_id"}
	_, err := engine.GetJSON(c, identityPath, i)
	return i, err
}

func writeIdentity(c *engine.Call, q *identity) (*struct{}, error) {
	was, err := readIdentity(c, nil)
	if err != nil {
		return nil, err
	}
	i := identity{IAMAlias: cmp.Or(q.IAMAlias, was.IAMAlias), EC2Alias: cmp.Or(q.EC2Alias, was.EC2Alias)}
	switch {
	case i.IAMAlias != byRole && iamAliases[i.IAMAlias] == "":
		return nil, platform.Invalid(`the field "iam_alias" must be unique_id, canonical_arn, full_arn or role_id`)
	case i.EC2Alias != byRole && ec2Aliases[i.EC2Alias] == "":
		return nil, platform.Invalid(`the field "ec2_alias" must be instance_id, image_id or role_id`)
	}
	if i.IAMMetadata, err = chosenKeys("iam_metadata", cmp.Or(q.IAMMetadata, was.IAMMetadata), iamKeys); err != nil {
		return nil, err
	}
	if i.EC2Metadata, err = chosenKeys("ec2_metadata", cmp.Or(q.EC2Metadata, was.EC2Metadata), ec2Keys); err != nil {
		return nil, err
	}
	if i.IAMAlias != was.IAMAlias || i.EC2Alias != was.EC2Alias {
		c.Warn("later logins get other aliases: entities, groups and 'conclave user suspend' that name the old ones do not apply to them")
	}
	if q.IAMAlias == "full_arn" {
		c.Warn("a full ARN ends in the name of the session, which whoever assumes the IAM role may choose")
	}
	return nil, engine.PutJSON(c, identityPath, i)
}

// chosenKeys validates a list of metadata keys, and expands "default".
func chosenKeys(field string, sent *engine.Strings, available []string) (*engine.Strings, error) {
	if sent == nil {
		return nil, nil
	}
	keys := engine.Strings{}
	for _, key := range *sent {
		switch {
		case key == "default":
			keys = append(keys, defaultKeys...)
		case slices.Contains(available, key):
			keys = append(keys, key)
		default: // Vault's clients look for these words
			return nil, platform.Invalid(fmt.Sprintf("the field %q contains an unavailable field, please select from default, %s",
				field, strings.Join(available, ", ")))
		}
	}
	slices.Sort(keys)
	return new(slices.Compact(keys)), nil
}

// alias names the machine that has this metadata.
func (i *identity) alias(r *role, metadata map[string]string) string {
	choice, keys := i.IAMAlias, iamAliases
	if r.Kind == kindEC2 {
		choice, keys = i.EC2Alias, ec2Aliases
	}
	if choice == byRole {
		return r.ID
	}
	return metadata[keys[choice]]
}

// trustedMetadata is engine.Login.Vouched for a token with this metadata.
func (i *identity) trustedMetadata(metadata map[string]string) map[string]string {
	keys := i.IAMMetadata
	if metadata[keyKind] == kindEC2 {
		keys = i.EC2Metadata
	}
	if keys == nil {
		return nil
	}
	some := map[string]string{platform.RoleKey: metadata[platform.RoleKey]}
	for _, key := range *keys {
		if value, has := metadata[key]; has {
			some[key] = value
		}
	}
	return some
}
