package deptest

import (
	_ "embed"
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"strings"
	"testing"
)

//go:embed layers.txt
var layers string

const module = "github.com/conclave-secrets/conclave"

// Every package of the module keeps to layers.txt.
func TestLayers(t *testing.T) {
	rules, err := Parse(layers)
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("go", "list", "-json=ImportPath,Imports,Deps", module+"/...").Output()
	if err != nil {
		t.Fatalf("listing packages: %v", err)
	}
	decoder := json.NewDecoder(strings.NewReader(string(out)))
	seen := 0
	for {
		var p struct {
			ImportPath    string
			Imports, Deps []string
		}
		if err := decoder.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		seen++
		for _, wrong := range rules.Check(within(p.ImportPath)[0], within(p.Imports...), within(p.Deps...)) {
			t.Error(wrong)
		}
	}
	if seen < 20 {
		t.Errorf("only %d packages were looked at", seen)
	}
}

// within drops the standard library, and the name of this module from its paths.
func within(paths ...string) []string {
	var own []string
	for _, p := range paths {
		if external(p) {
			own = append(own, strings.TrimPrefix(p, module+"/"))
		}
	}
	return own
}

// The rules reject imports that would break the design.
func TestRulesReject(t *testing.T) {
	rules, err := Parse(layers)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		pkg     string
		imports []string
		wrong   bool
	}{
		{"seal", []string{"fsm"}, false},
		{"seal", []string{"cluster"}, true},
		{"core", []string{"seal", "engine"}, false},
		{"core", []string{"transport/grpc"}, true},
		{"core", []string{"cluster"}, true},
		{"cluster", []string{"core"}, true},
		{"engine/kv", []string{"fsm"}, true},
		{"client", []string{"core"}, true},
		{"fsm", []string{"storage/raftlog"}, true},
		{"engine/another", []string{"engine"}, false},
		{"engine/another", []string{"policy"}, true},
		{"core/sys", []string{"engine/kv"}, true},
		{"core/sys", []string{"cli/show"}, true},
		{"rule", []string{"scan/fields"}, true},
		{"server", []string{"internal/testkit/testenv"}, true},
		{"engine/another", []string{"cli"}, true},
		{"engine/another/anothercmd", []string{"cli", "cli/row"}, false},
		{"engine/another/anothercmd", []string{"core"}, true},
		{"auth/another", []string{"auth", "engine"}, false},
		{"auth/another", []string{"core"}, true},
		{"core", []string{"auth/another"}, true},
		{"policy", []string{"auth/userpass"}, true},
		{"core", []string{"github.com/google/go-github/v94/github"}, true},
		{"engine/another", []string{"k8s.io/client-go/rest"}, true},
		{"engine/kv", []string{"internal/provider/awsapi", "github.com/aws/smithy-go"}, true},
		{"engine/aws", []string{"internal/provider/awsapi", "github.com/aws/smithy-go"}, false},
		{"engine/aws", []string{"internal/driver/awsdriver"}, true},
		{"cmd/conclave", []string{"internal/driver/awsdriver"}, true},
		{"catalogue", []string{"internal/driver/awsdriver"}, false},
		{"nowhere", nil, true},
	} {
		if got := rules.Check(c.pkg, c.imports, c.imports); (len(got) > 0) != c.wrong {
			t.Errorf("%s importing %v: got %q, want wrong=%v", c.pkg, c.imports, got, c.wrong)
		}
	}
}
