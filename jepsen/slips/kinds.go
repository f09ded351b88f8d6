package slips

import (
	"bytes"
	"go/ast"
	"go/token"
	"regexp"
	"slices"
)

// cases mutates a switch on conditions by disabling each case.
func (f *finder) cases(list []ast.Stmt) {
	for _, s := range list {
		if clause := s.(*ast.CaseClause); len(clause.List) == 1 {
			f.add("guard", clause.List[0], "false", f.around(clause.List[0], "(", ") && !slip(%d)")...)
		}
	}
}

// condition mutates an if: it removes a guard clause, or makes a conditional block unconditional.
func (f *finder) condition(n *ast.IfStmt) {
	forgotten := f.around(n.Cond, "(", ") && !slip(%d)")
	if leaves(n.Body) && n.Else == nil {
		kind := "guard"
		if comparison, ok := n.Cond.(*ast.BinaryExpr); ok && comparison.Op == token.NEQ && f.text(comparison.X) == "err" {
			kind = "error check"
			if unfailing.MatchString(f.before(n.Cond, 1)) {
				return
			}
		}
		f.add(kind, n.Cond, "false", forgotten...)
		return
	}
	f.add("condition", n.Cond, "false", forgotten...)
	f.add("condition", n.Cond, "true", f.around(n.Cond, "(", ") || slip(%d)")...)
}

// unfailing matches calls that cannot fail on the program's own data.
var unfailing = regexp.MustCompile(
	`\b((proto|json)\.Marshal|engine\.MarshalJSON|MarshalOptions\{.*\}\.Marshal|x509\.(MarshalPKCS8PrivateKey|CreateCertificate)|ecdsa\.GenerateKey|([cC]onfig|cfg)\.Marshal)\(`)

// before returns the source before a node, including some earlier lines.
func (f *finder) before(n ast.Node, lines int) string {
	text := f.source[:f.offset(n.Pos())]
	from := len(text)
	for range lines + 1 {
		from = max(bytes.LastIndexByte(text[:from], '\n'), 0)
	}
	return string(text[from:])
}

// leaves reports whether a block ends in a return or jump.
func leaves(b *ast.BlockStmt) bool {
	if len(b.List) == 0 {
		return false
	}
	switch b.List[len(b.List)-1].(type) {
	case *ast.ReturnStmt, *ast.BranchStmt:
		return true
	}
	return false
}

// refusals matches error expressions: constructors and named errors.
var refusals = regexp.MustCompile(`^(fmt\.Errorf|errors\.New|&?(\w+\.)?\w*Error\{|(\w+\.)?([eE]rr|refuse)[A-Z]\w*)`)

// refusal mutates a returned error to nil.
func (f *finder) refusal(n *ast.ReturnStmt) {
	if len(n.Results) == 0 {
		return
	}
	if last := n.Results[len(n.Results)-1]; refusals.MatchString(f.text(last)) && !unfailing.MatchString(f.before(n, 2)) {
		f.add("refusal", last, "nil", f.around(last, "slipNil(%d, ", ")")...)
	}
}

// moved maps each comparison to its off-by-one mutation, and the function that implements it.
var moved = map[token.Token]struct{ to, by string }{
	token.LSS: {"<=", "slipLSS"}, token.LEQ: {"<", "slipLEQ"}, token.GTR: {">=", "slipGTR"}, token.GEQ: {">", "slipGEQ"},
}

// binary removes or negates one side of && and ||, and moves bounds by one.
func (f *finder) binary(n *ast.BinaryExpr) {
	x, y := f.text(n.X), f.text(n.Y)
	switch n.Op {
	case token.LAND, token.LOR:
		alone := ") || slip(%d))" // disables one side of &&
		if n.Op == token.LOR {
			alone = ") && !slip(%d))"
		}
		f.add("side", n, y, f.around(n.X, "((", alone)...)
		f.add("side", n, x, f.around(n.Y, "((", alone)...)
		f.add("negation", n, "!("+x+") "+n.Op.String()+" "+y, f.around(n.X, "((", ") != slip(%d))")...)
		f.add("negation", n, x+" "+n.Op.String()+" !("+y+")", f.around(n.Y, "((", ") != slip(%d))")...)
	case token.LSS, token.LEQ, token.GTR, token.GEQ:
		m := moved[n.Op]
		at := f.offset(n.OpPos)
		f.add("bound", n, x+" "+m.to+" "+y, append(f.around(n, m.by+"(%d, ", ")"), edit{from: at, to: at + len(n.Op.String()), text: ","})...)
	case token.ADD, token.SUB:
		if y == "1" {
			plain := x
			if n.Op == token.SUB {
				plain = x + "-2"
			}
			f.add("bound", n, plain, f.around(n, "slipLess(%d, ", ")")...)
		}
	}
}

// extreme swaps min and max.
func (f *finder) extreme(n *ast.CallExpr) {
	name, ok := n.Fun.(*ast.Ident)
	if !ok || len(n.Args) != 2 || name.Name != "min" && name.Name != "max" {
		return
	}
	other, by := "max", "slipMin(%d, "
	if name.Name == "max" {
		other, by = "min", "slipMax(%d, "
	}
	f.add("bound", name, other, edit{from: f.offset(name.Pos()), to: f.offset(n.Lparen) + 1, text: by})
}

// steps removes one statement, or swaps two.
func (f *finder) steps(list []ast.Stmt) {
	for i, s := range list {
		if !f.step(s) {
			continue
		}
		f.add("left out", s, "", f.around(s, "if !slip(%d) { ", " }")...)
		if i+1 < len(list) && call(s) && call(list[i+1]) && f.step(list[i+1]) {
			f.swap(s, list[i+1])
		}
	}
}

var jumps = regexp.MustCompile(`\b(break|continue|goto)\b`)

// pair is two statements as one node.
type pair struct{ first, second ast.Stmt }

func (p pair) Pos() token.Pos { return p.first.Pos() }
func (p pair) End() token.Pos { return p.second.End() }

func (f *finder) swap(a, b ast.Stmt) {
	if jumps.MatchString(f.text(pair{a, b})) { // the swap wraps them in a loop, which would capture their jumps
		return
	}
	from, between, next, to := f.offset(a.Pos()), f.offset(a.End()), f.offset(b.Pos()), f.offset(b.End())
	f.add("order", pair{a, b}, f.text(b)+string(f.source[between:next])+f.text(a),
		edit{from: from, to: from, text: "for slipTurn := range 2 { if (slipTurn == 0) != slip(%d) { "},
		edit{from: between, to: between, text: " } else { "}, edit{from: to, to: to, text: " } }"})
}

// unplanted matches calls whose removal breaks no guarantee: logging, and calls without which tests would only hang or leak.
var unplanted = regexp.MustCompile(`(^|\.)(R?Lock|R?Unlock|Done|Add|Wait|cancel|stop|Stop|Close|Debug|Info|Warn|Error|Log|Helper|Grow|panic)$`)

// step reports whether a statement can be removed.
func (f *finder) step(s ast.Stmt) bool {
	switch s := s.(type) {
	case *ast.ExprStmt:
		c, ok := s.X.(*ast.CallExpr)
		return ok && !unplanted.MatchString(f.text(c.Fun))
	case *ast.DeferStmt:
		_, literal := s.Call.Fun.(*ast.FuncLit)
		return !literal && !unplanted.MatchString(f.text(s.Call.Fun))
	case *ast.AssignStmt:
		return s.Tok != token.DEFINE && !slices.ContainsFunc(s.Lhs, func(e ast.Expr) bool { return f.text(e) == "_" })
	case *ast.IncDecStmt:
		return true
	case *ast.IfStmt: // if err := step(); err != nil { return err }
		assign, ok := s.Init.(*ast.AssignStmt)
		return ok && s.Else == nil && len(assign.Lhs) == 1 && f.text(assign.Lhs[0]) == "err" && leaves(s.Body)
	}
	return false
}

// call reports whether a statement is a call rather than an assignment.
func call(s ast.Stmt) bool {
	switch s.(type) {
	case *ast.ExprStmt, *ast.IfStmt:
		return true
	}
	return false
}
