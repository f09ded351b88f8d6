package deptest

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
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
	want := []string{module, "golang.org/x/net", "golang.org/x/sys", "golang.org/x/text", "google.golang.org/genproto/googleapis/rpc", "google.golang.org/grpc", "google.golang.org/protobuf"}
	if got := modulesOf(t, "client", "linux"); !slices.Equal(got, want) {
		t.Errorf("the SDK needs %q, want %q", got, want)
	}
}
