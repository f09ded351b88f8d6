package servercmd

import (
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// A fileValue is one setting in a configuration file, with its position.
type fileValue struct {
	setting Setting
	text    string
	place   string // file:line:column
}

// readConfigFile reads an HCL file. The list of settings is its schema, so an unknown key or a duplicate block is rejected, with
// its position.
func readConfigFile(name string, readFile func(string) ([]byte, error)) ([]fileValue, error) {
	source, err := readFile(name)
	if err != nil {
		return nil, err
	}
	text, err := textfile.Text(source)
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", name, err)
	}
	file, diagnostics := hclsyntax.ParseConfig([]byte(text), name, hcl.InitialPos)
	if diagnostics.HasErrors() {
		return nil, configErrors(diagnostics)
	}
	values := blockValues("", file.Body, &diagnostics)
	if diagnostics.HasErrors() {
		return nil, configErrors(diagnostics)
	}
	return values, nil
}

// fileSettings returns all settings that a file can have.
func fileSettings() []Setting { return slices.Concat(Settings, secondSettings) }

// blockValues reads a block and those in it; the prefix "" is the file itself.
func blockValues(prefix string, body hcl.Body, diagnostics *hcl.Diagnostics) []fileValue {
	content, more := body.Content(schemaOf(prefix))
	*diagnostics = append(*diagnostics, more...)
	values := append(valuesOf(prefix, content, diagnostics), sinkValues(content.Blocks.OfType(sinkBlock), diagnostics)...)
	seen := map[string]hcl.Range{}
	for _, block := range content.Blocks {
		switch first, twice := seen[block.Type]; {
		case block.Type == sinkBlock:
		case twice:
			*diagnostics = append(*diagnostics, &hcl.Diagnostic{Severity: hcl.DiagError, Subject: block.DefRange.Ptr(),
				Summary: fmt.Sprintf("block %s is defined twice", block.Type), Detail: "the first is at " + place(first)})
		default:
			seen[block.Type] = block.DefRange
			if itself, ok := providerBlock(prefix + block.Type); ok {
				values = append(values, fileValue{setting: itself, place: place(block.DefRange)})
			}
			values = append(values, blockValues(prefix+block.Type+".", block.Body, diagnostics)...)
		}
	}
	return values
}

// schemaOf returns the schema of a block; "" is the file itself.
func schemaOf(prefix string) *hcl.BodySchema {
	schema := &hcl.BodySchema{}
	if prefix == "audit." {
		schema.Blocks = append(schema.Blocks, hcl.BlockHeaderSchema{Type: sinkBlock, LabelNames: []string{"name"}})
	}
	var blocks []string
	for _, s := range fileSettings() {
		rest, inside := strings.CutPrefix(s.Key, prefix)
		block, _, deeper := strings.Cut(rest, ".")
		switch {
		case !inside || s.NoFile:
		case !deeper:
			schema.Attributes = append(schema.Attributes, hcl.AttributeSchema{Name: rest})
		case !slices.Contains(blocks, block):
			blocks = append(blocks, block)
			schema.Blocks = append(schema.Blocks, hcl.BlockHeaderSchema{Type: block})
		}
	}
	return schema
}

func valuesOf(prefix string, body *hcl.BodyContent, diagnostics *hcl.Diagnostics) []fileValue {
	var out []fileValue
	if body == nil {
		return nil
	}
	for _, s := range fileSettings() {
		attribute, ok := body.Attributes[strings.TrimPrefix(s.Key, prefix)]
		if !ok || !strings.HasPrefix(s.Key, prefix) {
			continue
		}
		if value, ok := valueOf(attribute, s, diagnostics); ok {
			out = append(out, value)
		}
	}
	return out
}

// valueOf reads one attribute as a setting.
func valueOf(attribute *hcl.Attribute, s Setting, diagnostics *hcl.Diagnostics) (fileValue, bool) {
	if hcl.ExprAsKeyword(attribute.Expr) == "off" { // the manual shows it without quotes, as for a flag
		attribute.Expr = hcl.StaticExpr(cty.StringVal("off"), attribute.Expr.Range())
	}
	value, more := attribute.Expr.Value(nil)
	*diagnostics = append(*diagnostics, more...)
	if more.HasErrors() {
		return fileValue{}, false
	}
	text, err := textOf(value, s)
	if err != nil {
		*diagnostics = append(*diagnostics, &hcl.Diagnostic{Severity: hcl.DiagError, Subject: attribute.Expr.Range().Ptr(),
			Summary: s.Key + " " + err.Error()})
		return fileValue{}, false
	}
	return fileValue{s, text, place(attribute.Expr.Range())}, true
}

var (
	errNotText = errors.New("must be a string or a number")
	errNotBool = errors.New("must be true or false")
)

// textOf converts a value to the string form that flags and variables have.
func textOf(v cty.Value, s Setting) (string, error) {
	if s.truth {
		if v.IsNull() || v.Type() != cty.Bool {
			return "", errNotBool
		}
		return strconv.FormatBool(v.True()), nil
	}
	if s.list {
		errNotList := fmt.Errorf("must be a list of strings, such as [%q]", s.Value)
		if s.Value == "N" {
			errNotList = errors.New("must be a list of numbers, such as [7]")
		}
		if v.IsNull() || !v.Type().IsTupleType() {
			return "", errNotList
		}
		var items []string
		for _, item := range v.AsValueSlice() {
			text, err := textOf(item, Setting{})
			if err != nil || item.Type() != cty.String && s.Value != "N" {
				return "", errNotList
			}
			items = append(items, text)
		}
		return strings.Join(items, ","), nil
	}
	switch {
	case v.IsNull():
		return "", errNotText
	case v.Type() == cty.String:
		return v.AsString(), nil
	case v.Type() == cty.Number:
		if n, accuracy := v.AsBigFloat().Int(nil); accuracy == big.Exact {
			return n.String(), nil
		}
		if s.Value == "RATIO" {
			return v.AsBigFloat().Text('g', -1), nil
		}
	}
	return "", errNotText
}

func place(r hcl.Range) string {
	return fmt.Sprintf("%s:%d:%d", r.Filename, r.Start.Line, r.Start.Column)
}

// configErrors formats each diagnostic as a line that begins with its position.
func configErrors(diagnostics hcl.Diagnostics) error {
	var out []error
	for _, d := range diagnostics {
		if d.Severity != hcl.DiagError {
			continue
		}
		text := d.Summary
		if d.Detail != "" {
			text += ": " + d.Detail
		}
		if d.Subject != nil {
			text = place(*d.Subject) + ": " + text
		}
		out = append(out, errors.New(text))
	}
	return errors.Join(out...)
}
