package synccmd

import (
	"regexp"
	"testing"

	"github.com/conclave-secrets/conclave/cli/clitest"
)

func TestListShowsTheOwnerAndAppendsTheAuthor(t *testing.T) {
	_, out, err := clitest.Typed(t, map[string]string{
		"sys/syncs":             `{"keys": ["shop"]}`,
		"sys/syncs/shop/status": `{"author": "ann", "owner": "platform"}`,
	}, Command, "list")
	want := regexp.MustCompile(`READS AS +STATE +AUTHOR\nshop .* platform .* ann\n$`)
	if err != nil || !want.MatchString(out) {
		t.Errorf("got %q and %v, want a match of %s", out, err, want)
	}
}

func TestStatusShowsNoVersionForAnEnvironment(t *testing.T) {
	for secret, want := range map[string]string{
		`"path": "environment:shop/production"`: `production +synced +- `,
		`"path": "secret/app/db", "version": 3`: `db +synced +3 `,
	} {
		status := `{"secrets": [{"state": "synced", ` + secret + `}]}`
		_, out, err := clitest.Typed(t, map[string]string{"sys/syncs/shop/status": status}, Command, "status shop")
		if err != nil || !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("got %q and %v, want a match of %s", out, err, want)
		}
	}
}
