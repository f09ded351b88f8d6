package fields

import (
	"bufio"
	"io"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"
)

// readHCL calls each with the literal values of an HCL file. It skips computed values.
func readHCL(text *bufio.Reader, each func(names []string, n *Node) error) error {
	all, err := io.ReadAll(io.LimitReader(text, maxDocument))
	if err != nil {
		return err
	}
	parsed, wrong := hclsyntax.ParseConfig(all, "", hcl.InitialPos)
	if wrong.HasErrors() {
		if n := lines(string(all), 1, settings); n != nil {
			if err := each(nil, n); err != nil {
				return err
			}
		}
		first := wrong.Errs()[0]
		e := &Error{1, "it is not valid HCL"}
		if d, ok := first.(*hcl.Diagnostic); ok && d.Subject != nil {
			e = &Error{d.Subject.Start.Line, d.Summary}
		}
		return e
	}
	if body, ok := parsed.Body.(*hclsyntax.Body); ok {
		return each(nil, hclBody(body))
	}
	return nil
}

func hclBody(body *hclsyntax.Body) *Node {
	n := &Node{Kind: Map, Line: body.SrcRange.Start.Line, Column: 1}
	for name, attribute := range body.Attributes {
		n.add(name, hclValue(attribute.Expr))
	}
	for _, block := range body.Blocks {
		inner := hclBody(block.Body)
		for _, v := range slices.Backward(block.Labels) {
			inner.Name = v
			inner = &Node{Kind: Map, Line: inner.Line, Column: inner.Column, Items: []*Node{inner}}
		}
		n.add(block.Type, inner)
	}
	return n
}

func (n *Node) add(name string, item *Node) {
	if item != nil {
		item.Name = name
		n.Items = append(n.Items, item)
	}
}

// hclValue returns an expression's literal value, or nil if it contains none.
func hclValue(e hclsyntax.Expression) *Node {
	at := e.Range().Start
	n := &Node{Line: at.Line, Column: at.Column}
	switch e := e.(type) {
	case *hclsyntax.ObjectConsExpr:
		n.Kind = Map
		for _, item := range e.Items {
			if name := hclValue(item.KeyExpr); name != nil {
				n.add(name.Value, hclValue(item.ValueExpr))
			}
		}
		return n
	case *hclsyntax.TupleConsExpr:
		n.Kind = List
		for _, element := range e.Exprs {
			n.add("", hclValue(element))
		}
		return n
	case *hclsyntax.FunctionCallExpr: // jsonencode({password = "x"})
		n.Kind = List
		for _, argument := range e.Args {
			n.add("", hclValue(argument))
		}
		return n
	case *hclsyntax.ObjectConsKeyExpr:
		if name := hcl.ExprAsKeyword(e.Wrapped); name != "" {
			n.Kind, n.Value = Text, name
			return n
		}
	}
	value, wrong := e.Value(nil)
	if wrong.HasErrors() || value.IsNull() || !value.IsKnown() {
		return nil
	}
	text, err := convert.Convert(value, cty.String)
	if err != nil {
		return nil // not a scalar
	}
	n.Value = text.AsString()
	if value.Type() == cty.String {
		n.Kind, n.Column = Text, n.Column+1
	}
	if e.Range().End.Line > at.Line { // a heredoc starts on the next line
		n.Block, n.Line, n.Column = true, at.Line+1, 1
	}
	return n
}
