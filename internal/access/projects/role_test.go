package projects

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
)

// wantInvalid checks for an InvalidError with a text, or for no error if that is "".
func wantInvalid(t *testing.T, err error, want string) {
	t.Helper()
	if want == "" && err != nil || want != "" && (!errors.As(err, new(*InvalidError)) || !strings.Contains(err.Error(), want)) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestARoleHasOneTextForm(t *testing.T) {
	for text, label := range map[string]string{"admin": "admin", "auditor": "auditor", "shop/viewer": "viewer in shop",
		"shop/qa/maintainer": "maintainer in shop, qa"} {
		var r Role
		if err := json.Unmarshal([]byte(`"`+text+`"`), &r); err != nil || r.String() != text || r.Label() != label {
			t.Errorf("%s: got %s (%s), %v", text, r, r.Label(), err)
		}
		if got, ok := RoleOf("roles/" + text); !ok || got != r || r.Policy() != "roles/"+text {
			t.Errorf("%s: its policy %s stands for %v", text, r.Policy(), got)
		}
		if _, ok := RoleOf(text); ok {
			t.Errorf("the policy %s stands for a role", text)
		}
	}
	for _, text := range []string{"", "viewer", "shop/admin", "shop/auditor", "shop/owner", "a/b/c/viewer", "*/viewer", "shop//viewer", "shop/viewer/viewer"} {
		wantInvalid(t, new(Role).UnmarshalText([]byte(text)), "a role is admin")
		if _, ok := RoleOf("roles/" + text); ok {
			t.Errorf("roles/%s stands for a role", text)
		}
	}
}

func TestProjectsAreChecked(t *testing.T) {
	for _, c := range []struct {
		project Project
		want    string
	}{
		{Project{Name: strings.Repeat("n", 40), Mount: "team/kv/", Environments: slices.Repeat([]string{"e"}, 16)}, ""},
		{Project{Name: strings.Repeat("n", 41)}, "name of a project"},
		{Project{Name: "admin"}, "name of a project"},
		{Project{Name: "shop", Environments: []string{"qa", "a/b"}}, "name of an environment"},
		{Project{Name: "shop", Environments: slices.Repeat([]string{"e"}, 17)}, "16 environments"},
		{Project{Name: "shop", Mount: "+/"}, "would be a pattern"},
	} {
		wantInvalid(t, c.project.Check(), c.want)
	}
}

func TestEnvironmentsAreInTheOrderOfTheirStages(t *testing.T) {
	want := []string{"local", "development", "qa", "staging", "canary", "demo", "production"}
	if got := SortEnvironments([]string{"production", "demo", "qa", "canary", "local", "staging", "development", "qa"}); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
