// Package cloud finds secrets in the JSON or YAML output of cloud CLIs: in the environments, metadata and user data of functions,
// containers and VMs. It sends no requests.
package cloud

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/content"
	"github.com/conclave-secrets/conclave/scan/fields"
	"github.com/conclave-secrets/conclave/scan/folder"
)

// A Source is a file, or a folder with files.
type Source struct {
	Root string
	// In is read instead of Root if it is not nil.
	In io.Reader
}

// Name implements scan.Source.
func (s *Source) Name() string {
	if s.In != nil {
		return "cloud:-"
	}
	return "cloud:" + strings.TrimPrefix((&folder.Source{Root: s.Root}).Name(), "folder:")
}

// Read implements scan.Source.
func (s *Source) Read(ctx context.Context, out scan.Out) error {
	reader := &content.Reader{Out: out, Depth: content.Depth, Also: func(text io.Reader, at scan.Place) error {
		search := fields.Search{Out: out, Place: at, Literal: true}
		return search.File(text, func(names []string, n *fields.Node) error {
			search := search
			search.Place.Origin = label(n)
			return Resource(search, names, n)
		})
	}}
	if s.In != nil {
		return reader.Read(s.In, scan.Place{Path: "-"})
	}
	return (&folder.Source{Root: s.Root, Content: reader}).Read(ctx, out)
}

// Resource finds the secrets in the description of a resource, whose key path is names.
func Resource(search fields.Search, names []string, n *fields.Node) error {
	marked := map[*fields.Node]bool{}
	mark(n, marked)
	return n.Fields(names, func(f fields.Field) error { return field(search, f, marked[f.Node]) })
}

// label returns the name of the resource that a node describes.
func label(n *fields.Node) string {
	if n.At("value") != nil { // a name-value pair, not a resource
		return ""
	}
	for _, path := range [][]string{{"FunctionName"}, {"InstanceId"}, {"taskDefinition", "family"}, {"family"},
		{"LaunchTemplateName"}, {"metadata", "name"}, {"name"}} {
		if text := n.Text(path...); text != "" {
			return text
		}
	}
	return ""
}

var (
	environment = regexp.MustCompile(`(?i)^(env|environment|(build)?environmentvariables|slotsetting)$`)
	metadata    = regexp.MustCompile(`(?i)^(metadata|tags|labels|annotations)$`)
	userData    = regexp.MustCompile(`(?i)^(user-?data|custom-?data)$`)
)

// mark marks values that are secrets regardless of their names: Azure storage account keys and AWS SecureString parameters.
func mark(n *fields.Node, marked map[*fields.Node]bool) {
	if n.At("keyName") != nil && n.At("permissions") != nil {
		marked[n.At("value")] = true
	}
	if n.Text("Type") == "SecureString" {
		marked[n.At("Value")] = true
	}
	for _, item := range n.Each() {
		mark(item, marked)
	}
}

// field examines one value of a resource.
func field(s fields.Search, f fields.Field, marked bool) error {
	has := func(name *regexp.Regexp) bool { return slices.ContainsFunc(f.Names, name.MatchString) }
	switch {
	case has(userData):
		s.Rule, s.Title = "cloud-user-data", "Secret in a VM's user data"
		text, ok := decode(f.Value)
		if !ok {
			break
		}
		s.Lies = f.Node
		f.Node = &fields.Node{Kind: fields.Text, Value: text, Line: f.Line, Column: f.Column}
		f.Names = f.Names[:slices.IndexFunc(f.Names, userData.MatchString)+1]
		if err := s.Raw(f); err != nil {
			return err
		}
	case has(environment):
		s.Rule, s.Title = "cloud-environment-value", "Secret-named environment variable of a cloud workload"
	case has(metadata):
		s.Rule, s.Title = "cloud-metadata-value", "Secret-named value in a VM's metadata"
	default:
		s.Rule, s.Title = "cloud-value", "Secret-named cloud setting"
	}
	if marked || slices.Contains(f.Names, "secrets") && strings.EqualFold(f.Name, "value") { // Azure lists the secrets of a container app
		return s.Marked(f)
	}
	return s.Field(f)
}

// decode decodes user data, which is base64 and may be compressed.
func decode(value string) (string, bool) {
	const most = 16 << 20
	data, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(value), ""))
	if err != nil || len(data) == 0 {
		return "", false // already plain text
	}
	if unpacked, err := gzip.NewReader(bytes.NewReader(data)); err == nil {
		var out bytes.Buffer
		if _, err := io.Copy(&out, io.LimitReader(unpacked, most)); err != nil && out.Len() == 0 {
			return "", false
		}
		data = out.Bytes()
	}
	return string(data), true
}
