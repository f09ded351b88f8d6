package integration_test

import (
	"fmt"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A caller sees exactly what it may list or read, starting at the top.
func TestBrowsing(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	for _, path := range []string{"shop/db", "shop/mail", "shop/prod/db", "hr/db", "hr/pay", "empty/x", "top"} {
		o.Must(o.Root, write, "secret/data/"+path, `{"data": {"user": "canary", "Pass": "canary"}}`)
	}
	rule := func(path, capability, more string) string {
		return fmt.Sprintf("path %q {\n capabilities = [%q]\n %s\n}\n", "secret/"+path, capability, more)
	}
	const denied = "permission denied"
	for i, test := range []struct {
		rules, reason string
		lists, reads  map[string]string
	}{
		{rule("data/shop/db", "read", ""), "",
			map[string]string{"": "shop/", "shop": "db", "hr": "", "nowhere": "", "?search=DB": "shop/db#Pass#user", "?search=mail": "", "?limit=1": "shop/",
				"?search=pass+shop&in_fields=true": "shop/db#Pass#user", "?search=db&in_fields=true": "", "?search=canary&in_fields=true": ""},
			map[string]string{"shop/db": "readable#Pass#user", "shop/mail": denied, "shop/none": denied}},
		{rule("data/+/db", "read", ""), "",
			map[string]string{"": "hr/ shop/", "?limit=1": "hr/ after hr/", "?after=hr/": "shop/", "?search=db&limit=1": "hr/db#Pass#user after hr/db",
				"?search=db&after=hr/db": "shop/db#Pass#user", "?search=user&in_fields=true&limit=1": "hr/db#Pass#user after hr/db"},
			map[string]string{"none/db": "no such secret"}},
		{rule("metadata/shop/", "list", ""), "",
			map[string]string{"": "shop/", "shop": "db mail prod/", "shop/prod": "", "?search=db": "shop/db", "?search=user&in_fields=true": ""},
			map[string]string{"shop/db": "closed", "shop/prod/db": denied}},
		{rule("data/*", "read", "") + rule("data/hr/*", "deny", "") + rule("data/shop/mail", "deny", ""), "",
			map[string]string{"": "empty/ shop/ top", "shop": "db prod/", "?search=pay": ""}, map[string]string{"hr/pay": denied}},
		{rule("data/top", "read", "required_reason = true"), "",
			map[string]string{"?search=top": "top", "?search=user&in_fields=true": ""}, map[string]string{"top": "conditional"}},
		{rule("data/top", "read", "required_reason = true"), "a ticket", nil, map[string]string{"top": "readable#Pass#user"}},
		{rule("data/*", "create", ""), "", map[string]string{"": ""}, map[string]string{"top": denied}},
		{rule("data/*", "read", "") + rule("browse/*", "deny", ""), "", map[string]string{"": denied, "shop": denied}, map[string]string{"top": denied}},
		{`path "other/*" { capabilities = ["read"] }`, "", map[string]string{"": denied}, map[string]string{"top": denied}},
	} {
		name := fmt.Sprint("case-", i)
		o.PutPolicy(name, test.rules)
		c, _ := o.CreateToken(fmt.Sprintf(`{"policies": [%q]}`, name))
		c.Reason = test.reason
		for verb, cases := range map[engine.Verb]map[string]string{engine.VerbList: test.lists, engine.VerbRead: test.reads} {
			for asked, want := range cases {
				if got := o.Browse(c, verb, "secret/browse/", asked); got != want {
					t.Errorf("%s%v %q: got %q, want %q", test.rules, verb, asked, got, want)
				}
			}
		}
	}
}

// A listing describes a secret's current version only to a caller who may read its data or its metadata.
func TestBrowsingWithDetails(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	for _, name := range []string{"data", "deleted", "listed", "metadata", "reason", "sub/db"} {
		o.Must(o.Root, write, "secret/data/shop/"+name, `{"data": {"user": "canary"}}`)
	}
	o.Must(o.Root, engine.VerbDelete, "secret/data/shop/deleted", "")
	o.PutPolicy("some", `
		path "secret/metadata/shop/" { capabilities = ["list"] }
		path "secret/data/shop/d*" { capabilities = ["read"] }
		path "secret/metadata/shop/metadata" { capabilities = ["read"] }
		path "secret/data/shop/reason" {
			capabilities = ["read"]
			required_reason = true
		}`)
	c, _ := o.CreateToken(`{"policies": ["some"]}`)
	for asked, want := range map[string]string{"shop": "data deleted listed metadata reason sub/",
		"shop?details=true": "datareadable deleteddeleted listed metadatareadable reason sub/"} {
		if got := o.Browse(c, engine.VerbList, "secret/browse/", asked); got != want {
			t.Errorf("%q: got %q, want %q", asked, got, want)
		}
	}
}

// The search in kv version 1 shows exactly what the caller may list or read. No secret's name is mistaken for a route.
func TestSearchInVersion1(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/mounts/flat", `{"type": "kv", "options": {"version": "1"}}`)
	for _, path := range []string{"shop/db", "shop/mail", "shop/prod/db", "hr/db", "data/hr/db", "browse"} {
		o.Must(o.Root, write, "flat/"+path, `{"user": "canary", "Pass": "canary"}`)
	}
	rule := func(path, capability, more string) string {
		return fmt.Sprintf("path %q {\n capabilities = [%q]\n %s\n}\n", path, capability, more)
	}
	const denied = "permission denied"
	for i, test := range []struct {
		rules, reason string
		finds         map[string]string
	}{
		{rule("flat/shop/db", "read", ""), "", map[string]string{"search=DB": "shop/db#Pass#user", "search=mail": "",
			"search=pass+shop&in_fields=true": "shop/db#Pass#user", "search=canary&in_fields=true": ""}},
		{rule("flat/+/db", "read", ""), "",
			map[string]string{"search=db&limit=1": "hr/db#Pass#user after hr/db", "search=db&after=hr/db": "shop/db#Pass#user"}},
		{rule("flat/shop/", "list", ""), "", map[string]string{"search=db": "shop/db", "search=user&in_fields=true": ""}},
		{rule("flat/", "list", ""), "", map[string]string{"search=b": "browse"}},
		{rule("flat/data/*", "read", "") + rule("flat/metadata/*", "list", ""), "", map[string]string{"search=b": "data/hr/db#Pass#user"}},
		{rule("flat/*", "read", "") + rule("flat/shop/*", "deny", ""), "", map[string]string{"search=shop": "", "search=brow": "browse#Pass#user"}},
		{rule("flat/*", "read", "required_reason = true"), "", map[string]string{"search=mail": "shop/mail", "search=user&in_fields=true": ""}},
		{rule("flat/*", "read", "required_reason = true"), "a ticket", map[string]string{"search=mail": "shop/mail#Pass#user"}},
		{rule("flat/*", "create", ""), "", map[string]string{"search=db": ""}},
		{rule("flat/*", "read", "") + rule("flat", "deny", ""), "", map[string]string{"search=db": denied}},
		{rule("other/*", "read", ""), "", map[string]string{"search=db": denied}},
	} {
		name := fmt.Sprint("case-", i)
		o.PutPolicy(name, test.rules)
		c, _ := o.CreateToken(fmt.Sprintf(`{"policies": [%q]}`, name))
		c.Reason = test.reason
		for query, want := range test.finds {
			if got := o.Browse(c, write, "flat/", "?"+query); got != want {
				t.Errorf("%s%q: got %q, want %q", test.rules, query, got, want)
			}
		}
	}

	// A write that has lost its path still fails.
	_, err := o.Send(o.Root, write, "flat", `{"password": "x"}`)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)

	// The rule that denies the search still allows listing to callers with a rule for it.
	o.PutPolicy("lister", rule("flat", "deny", "")+rule("flat/", "list", ""))
	c, _ := o.CreateToken(`{"policies": ["lister"]}`)
	o.Must(c, engine.VerbList, "flat", "")
}
