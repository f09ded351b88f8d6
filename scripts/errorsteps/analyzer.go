package main

import (
	"go/ast"
	"go/types"
	"slices"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/types/typeutil"
)

var analyzer = &analysis.Analyzer{
	Name: "errorsteps",
	Doc: `report statements that hide the order of a call and its check

It reports an if statement that begins with a statement which its condition does not depend on, and a cmp.Or of errors that makes a call
after its first argument. cmp.Or evaluates all its arguments, so that call also runs after a failure.`,
	Run: run,
}

func run(pass *analysis.Pass) (any, error) {
	for _, file := range pass.Files {
		if ast.IsGenerated(file) {
			continue
		}
		for node := range ast.Preorder(file) {
			switch node := node.(type) {
			case *ast.IfStmt:
				checkIf(pass, node)
			case *ast.CallExpr:
				checkCmpOr(pass, node)
			}
		}
	}
	return nil, nil
}

func checkIf(pass *analysis.Pass, statement *ast.IfStmt) {
	if statement.Init == nil {
		return
	}
	set := assignedExpressions(statement.Init)
	for node := range ast.Preorder(statement.Cond) {
		if read, ok := node.(ast.Expr); ok && slices.Contains(set, types.ExprString(read)) {
			return
		}
	}
	pass.Reportf(statement.Init.Pos(), "the condition does not test what this statement sets: give the statement its own line")
}

// assignedExpressions returns the source text of what a statement assigns to.
func assignedExpressions(statement ast.Stmt) (texts []string) {
	switch statement := statement.(type) {
	case *ast.AssignStmt:
		for _, target := range statement.Lhs {
			texts = append(texts, types.ExprString(target))
		}
	case *ast.IncDecStmt:
		texts = append(texts, types.ExprString(statement.X))
	}
	return texts
}

func checkCmpOr(pass *analysis.Pass, call *ast.CallExpr) {
	function := typeutil.StaticCallee(pass.TypesInfo, call)
	if function == nil || function.FullName() != "cmp.Or" || len(call.Args) < 2 {
		return
	}
	if !types.Identical(pass.TypesInfo.TypeOf(call), types.Universe.Lookup("error").Type()) {
		return
	}
	for _, later := range call.Args[1:] {
		if makesCall(pass.TypesInfo, later) {
			pass.Reportf(call.Pos(), "cmp.Or makes a call even after an error: write one if statement for each step")
			return
		}
	}
}

// makesCall reports whether an expression calls a function. Conversions and built-in functions do not count.
func makesCall(info *types.Info, expression ast.Expr) bool {
	for node := range ast.Preorder(expression) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		if callee := info.Types[call.Fun]; !callee.IsType() && !callee.IsBuiltin() {
			return true
		}
	}
	return false
}
