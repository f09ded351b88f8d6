package client_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// A program that uses the SDK needs few modules, although the server's are in the same go.mod: Go omits those that no package
// needs.
func TestModulesOfTheSDK(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}", ".", "./clienttest").Output()
	if err != nil {
		t.Fatal(err)
	}
	got := slices.Compact(slices.Sorted(strings.FieldsSeq(string(out))))
	want := []string{"github.com/conclave-secrets/conclave", "golang.org/x/net", "golang.org/x/sys", "golang.org/x/text",
		"google.golang.org/genproto/googleapis/rpc", "google.golang.org/grpc", "google.golang.org/protobuf"}
	if !slices.Equal(got, want) {
		t.Errorf("the SDK needs %q, want %q", got, want)
	}
}
