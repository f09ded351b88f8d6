package projects

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/policy"
)

var shop = Project{Name: "shop", Mount: "kv/", Environments: []string{"qa", "prod"}}

func parsed(t *testing.T, role string) *policy.Policy {
	t.Helper()
	all := shop.Policies()
	all["roles/admin"], all["roles/auditor"] = AdminText(nil), AuditorText()
	all["roles/security"] = SecurityText()
	all["roles/default"] = `path "sys/wrapping/links" { capabilities = ["list"] }`
	text := all["roles/"+role]
	p, err := policy.Parse("roles/"+role, text)
	if err != nil || p.Role() != (role != "default") {
		t.Fatalf("%s: got %v, and the text %s", role, err, text)
	}
	return p
}

// The oracle is the ACL that decides requests.
func TestRolesGrantTheirLevelAndAddUp(t *testing.T) {
	const edit, everything = "create delete patch read update", "create delete list patch read scan sudo update"
	for _, c := range [][3]string{
		{"shop/viewer", "kv/data/shop/db", "read"},
		{"shop/viewer", "kv/data/shopping/db", "deny"},
		{"shop/viewer", "kv/subkeys/shop/qa/db", "read"},
		{"shop/viewer", "kv/delete/shop/qa/db", "deny"},
		{"shop/developer", "kv/delete/shop/qa/db", "update"},
		{"shop/developer", "kv/metadata/shop/qa/db", "create list patch read scan update"},
		{"shop/developer", "kv/destroy/shop/qa/db", "deny"},
		{"shop/developer", "identity/role/shop/developer", "deny"},
		{"shop/qa/maintainer", "kv/destroy/shop/qa/db", "update"},
		{"shop/qa/maintainer", "kv/data/shop/prod/db", "deny"},
		{"shop/qa/maintainer", "identity/role/shop/qa/viewer", "update"},
		{"shop/qa/maintainer", "identity/role/shop/viewer", "deny"},
		{"shop/qa/maintainer", "sys/insight/access/kv/shop/qa/db", "read"},
		{"shop/developer shop/qa/viewer", "kv/data/shop/qa/db", edit},
		{"auditor", "sys/audit", "list read sudo"},
		{"auditor", "kv/data/shop/db", "deny"},
		{"admin", "anything", everything},
		{"admin auditor", "sys/audit/file", everything},
		{"admin default", "sys/wrapping/links", everything},
		{"admin shop/qa/viewer", "kv/data/shop/qa/db", everything},
		{"security", "sys/identity/off/ann", "delete list read sudo update"},
		{"security", "secret/data/shop/db", "deny"},
		{"security auditor", "sys/alerts/channels/mail", "list read sudo"},
	} {
		var policies []*policy.Policy
		for role := range strings.FieldsSeq(c[0]) {
			policies = append(policies, parsed(t, role))
		}
		if got := strings.Join(slices.Sorted(slices.Values(policy.Compile(policies...).Capabilities(c[1]))), " "); got != c[2] {
			t.Errorf("%s on %s: got %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

func TestTheViewersPolicyTellsTheProject(t *testing.T) {
	patterns := parsed(t, "shop/viewer").Paths()
	if got, other := FromPatterns("shop", patterns), FromPatterns("bank", patterns); !reflect.DeepEqual(got, shop) || other.Mount != "" {
		t.Errorf("got %v, and %v for another project", got, other)
	}
}
