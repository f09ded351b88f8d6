package openapi_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/engine/openapi"
)

type (
	treeRequest struct {
		Path string          `path:"path" doc:"where the tree is"`
		TTL  engine.Duration `json:"ttl" doc:"how long it lives"`
	}
	// A tree contains trees, so its schema must refer to itself.
	tree struct {
		Planted time.Time        `json:"planted"`
		Below   map[string]*tree `json:"below"`
	}
	pass  struct{ Text string }
	empty struct{}
)

func answer[Req, Resp any](r engine.Route) engine.Route {
	return engine.NewRoute(r, func(*engine.Call, *Req) (*Resp, error) { return nil, nil })
}

var describer = openapi.Describer{Apart: []reflect.Type{reflect.TypeFor[pass]()}}

func garden(path string) openapi.Mount {
	return openapi.Mount{Path: path, Type: "garden", Summary: "trees", Routes: engine.CompileRoutes([]engine.Route{
		answer[treeRequest, tree](engine.Route{Verb: engine.VerbRead, Path: "trees/{path...}", Summary: "read a tree"}),
		answer[treeRequest, empty](engine.Route{Verb: engine.VerbWrite, Path: "trees/{path...}", Summary: "plant a tree", Sudo: true}),
		answer[treeRequest, tree](engine.Route{Verb: engine.VerbList, Path: "trees/{path*}", Summary: "list trees"}),
		answer[treeRequest, tree](engine.Route{Verb: engine.VerbScan, Path: "trees/{path*}", Summary: "list all trees"}),
		answer[empty, pass](engine.Route{Verb: engine.VerbWrite, Path: "enter", Summary: "enter", Open: true}),
		answer[treeRequest, tree](engine.Route{Verb: engine.VerbRead, Path: "{path...}", Summary: "say that the path is wrong", Stray: true}),
	})}
}

// read returns a document as its readers get it, and checks it.
func read(t *testing.T, doc *openapi.Document) (paths map[string]any, text string) {
	t.Helper()
	raw, err := json.Marshal(doc)
	if err != nil {
		t.Fatal(err)
	}
	var all map[string]any
	if err := json.Unmarshal(raw, &all); err != nil {
		t.Fatal(err)
	}
	for _, wrong := range enginetest.CheckOpenAPI(all) {
		t.Error(wrong)
	}
	return all["paths"].(map[string]any), string(raw)
}

// A document has each route of each mount, as OpenAPI writes paths, and nothing of routes that explain wrong paths.
func TestDocument(t *testing.T) {
	for _, c := range []struct {
		generic bool
		want    string
	}{
		{false, "/park/enter /park/trees/ /park/trees/{path} /park/trees/{path}/ /yard/enter /yard/trees/ /yard/trees/{path} /yard/trees/{path}/"},
		{true, "/{garden_mount_path}/enter /{garden_mount_path}/trees/ /{garden_mount_path}/trees/{path} /{garden_mount_path}/trees/{path}/"},
	} {
		paths, text := read(t, describer.Document([]openapi.Mount{garden("park/"), garden("yard/")}, c.generic))
		if got := strings.Join(sorted(paths), " "); got != c.want {
			t.Errorf("generic %v: the paths are\n%s, want\n%s", c.generic, got, c.want)
		}
		if !strings.Contains(text, `"name":"scan"`) {
			t.Error("a listing does not offer to list everything below")
		}
	}
}

// From the document, a client learns whether a path takes a token or sudo, and what it answers.
func TestWhatAPathTakesAndAnswers(t *testing.T) {
	paths, _ := read(t, describer.Document([]openapi.Mount{garden("park/")}, false))
	enter, trees := paths["/park/enter"].(map[string]any), paths["/park/trees/{path}"].(map[string]any)
	if enter["x-vault-unauthenticated"] != true || trees["x-vault-unauthenticated"] != nil {
		t.Errorf("only enter needs no token: %v, %v", enter, trees)
	}
	if enter["x-vault-sudo"] != nil || trees["x-vault-sudo"] != true {
		t.Errorf("only trees need sudo: %v, %v", enter, trees)
	}
	for _, c := range []struct {
		op   any
		data bool
	}{{enter["post"], false}, {trees["post"], false}, {trees["get"], true}} {
		responses := c.op.(map[string]any)["responses"].(map[string]any)
		if _, none := responses["204"]; none == c.data {
			t.Errorf("the answer has data: want %v, got %v", c.data, responses)
		}
	}
}

// A client that knows no engine learns which reads write, and which fields it must not show.
func TestWritesAndSecrets(t *testing.T) {
	type key struct {
		Name string `json:"name"`
		Bits string `json:"bits" secret:"true"`
		Ring *pass  `json:"ring" secret:"true"`
	}
	doc := describer.Document([]openapi.Mount{{Path: "shed/", Type: "shed", Routes: engine.CompileRoutes([]engine.Route{
		answer[empty, key](engine.Route{Verb: engine.VerbRead, Path: "new", Writes: true}),
		answer[empty, key](engine.Route{Verb: engine.VerbRead, Path: "old"}),
		answer[key, empty](engine.Route{Verb: engine.VerbWrite, Path: "old", Writes: true}),
	})}}, false)
	read(t, doc)
	if !doc.Paths["/shed/new"].Get.Writes || doc.Paths["/shed/old"].Get.Writes {
		t.Error("only the read of new writes")
	}
	for _, s := range []*openapi.Schema{doc.Components.Schemas["OpenapiTestKey"], doc.Paths["/shed/old"].Post.RequestBody.Content["application/json"].Schema} {
		var got []string
		for _, name := range s.Order {
			got = append(got, fmt.Sprint(name, "=", s.Properties[name].Secret))
		}
		if want := "name=false bits=true ring=true"; strings.Join(got, " ") != want {
			t.Errorf("the secrets are %v, want %s", got, want)
		}
	}
}

// A cluster may have thousands of mounts. The document says that it leaves some out.
func TestManyMounts(t *testing.T) {
	var many []openapi.Mount
	for i := range 300 {
		many = append(many, garden(fmt.Sprintf("park%d/", i)))
	}
	paths, text := read(t, describer.Document(many, false))
	if len(paths) != 256*4 || !strings.Contains(text, "Of the 300 mounts that the caller may use, the first 256 are described.") {
		t.Errorf("%d paths: %.300s", len(paths), text)
	}
}

// Help is about one path or, if nothing answers there, about the whole mount.
func TestHelp(t *testing.T) {
	for path, want := range map[string]string{
		"enter":     "WRITE park/enter",
		"trees/oak": "READ park/trees/{path...}, WRITE park/trees/{path...}, LIST park/trees/{path*}, SCAN park/trees/{path*}",
		"":          "WRITE park/enter, READ park/trees/{path...}, WRITE park/trees/{path...}, LIST park/trees/{path*}, SCAN park/trees/{path*}",
	} {
		help := describer.Help(garden("park/"), path)
		read(t, help.OpenAPI)
		for route := range strings.SplitSeq(want, ", ") {
			if !strings.Contains(help.Help, "\n"+route+"\n") {
				t.Errorf("help for %q lacks %q:\n%s", path, route, help.Help)
			}
		}
		if got := strings.Count(help.Help, " park/"); got != strings.Count(want, " park/") {
			t.Errorf("help for %q tells of %d routes:\n%s", path, got, help.Help)
		}
	}
}

func sorted(m map[string]any) []string { return slices.Sorted(maps.Keys(m)) }
