package deptest

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/modfile"
)

// modulesOf returns the modules that a package is linked from on a system, sorted. Ours is among them.
func modulesOf(t *testing.T, pkg, system string) []string {
	t.Helper()
	list := exec.Command("go", "list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}", module+"/"+pkg)
	list.Env = append(os.Environ(), "GOOS="+system)
	out, err := list.Output()
	if err != nil {
		t.Fatalf("listing packages: %v", err)
	}
	all := strings.Fields(string(out))
	slices.Sort(all)
	return slices.Compact(all)
}

// Whoever uses the Go SDK gets the modules that gRPC needs, and none of the server's.
func TestModulesOfTheSDK(t *testing.T) {
	want := []string{module, "golang.org/x/net", "golang.org/x/sys", "golang.org/x/text", "google.golang.org/genproto/googleapis/rpc",
		"google.golang.org/grpc", "google.golang.org/protobuf"}
	if got := modulesOf(t, "client", "linux"); !slices.Equal(got, want) {
		t.Errorf("the SDK needs %q, want %q", got, want)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// DESIGN.md gives a reason for each direct dependency, and lists no module that is gone.
func TestDependenciesAreDocumented(t *testing.T) {
	used := map[string]bool{}
	for _, m := range regexp.MustCompile("(?:\\||,) `(\\w+\\.\\S+)`").FindAllStringSubmatch(read(t, "../../DESIGN.md"), -1) {
		used[m[1]] = false
	}
	for _, path := range []string{"../../go.mod", "../../cmd/conclave-keeper/go.mod"} {
		file, err := modfile.Parse(path, []byte(read(t, path)), nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range file.Require {
			documented := false
			for prefix := range used {
				if strings.HasPrefix(r.Mod.Path+"/", prefix+"/") {
					used[prefix], documented = true, true
				}
			}
			if !documented && !r.Indirect {
				t.Errorf("add %s to DESIGN.md, with its reason", r.Mod.Path)
			}
		}
	}
	for prefix, required := range used {
		if !required {
			t.Errorf("remove %s from DESIGN.md", prefix)
		}
	}
}

// Only internal/network/httpclient builds an HTTP transport, so the rules of docs/operations/outbound-http.md hold for every request.
func TestOneHTTPTransport(t *testing.T) {
	const files = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{end}}`
	out, err := exec.Command("go", "list", "-deps", "-f", files, module+"/cmd/conclave").Output()
	if err != nil {
		t.Fatalf("listing files: %v", err)
	}
	transport := regexp.MustCompile(`\bhttp\.(Transport\{|DefaultTransport|DefaultClient|(Get|Head|Post|PostForm)\()`)
	var found []string
	for line := range strings.Lines(string(out)) {
		if path := strings.TrimSpace(line); transport.MatchString(read(t, path)) {
			found = append(found, path)
		}
	}
	if len(found) != 1 || !strings.HasSuffix(found[0], "internal/network/httpclient/client.go") {
		t.Errorf("HTTP transports are built in %q, want only internal/network/httpclient", found)
	}
}

// "go install …@VERSION" ignores the godebug lines of go.mod, and would build a program that behaves differently from a release.
func TestTheProgramRepeatsEachGodebugLine(t *testing.T) {
	file, err := modfile.Parse("go.mod", []byte(read(t, "../../go.mod")), nil)
	if err != nil {
		t.Fatal(err)
	}
	main := read(t, "../../cmd/conclave/main.go")
	for _, setting := range file.Godebug {
		if line := "//go:debug " + setting.Key + "=" + setting.Value; !strings.Contains(main, "\n"+line+"\n") {
			t.Errorf("add %s to cmd/conclave/main.go", line)
		}
	}
}
