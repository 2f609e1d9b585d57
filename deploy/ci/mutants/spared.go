package main

// This file says which code gets no mutants. It judges by syntax and names alone.

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
)

var (
	// reportCall matches the functions that write a log line, count a metric or word an error.
	reportCall = regexp.MustCompile(`\b(?i:log(ger)?)(\(\))?(\.(Debug|Info|Warn|Error|Log|LogAttrs))?$|\.(Inc|Observe)$|^fmt\.Errorf$|^gulmerr\.New$`)
	// idleCall matches the functions whose absence is a data race or a leak. The race detector and the leak tests look for those.
	idleCall = regexp.MustCompile(`(?i:mu)\.R?Lock$|\.R?Unlock$|^(cancel|panic)$|(?i:timer|ticker|tick)\.Stop$|\.Close$|^os\.Remove$`)
)

func makesText(f *ast.FuncDecl) bool {
	return slices.Contains([]string{"String", "Error", "LogValue"}, f.Name.Name)
}

func isReport(call *ast.CallExpr) bool { return reportCall.MatchString(types.ExprString(call.Fun)) }

// callOf returns the call that a statement consists of, or nil.
func callOf(statement ast.Stmt) *ast.CallExpr {
	var e ast.Expr
	switch s := statement.(type) {
	case *ast.ExprStmt:
		e = s.X
	case *ast.DeferStmt:
		e = s.Call
	case *ast.AssignStmt:
		if len(s.Lhs) == 1 && types.ExprString(s.Lhs[0]) == "_" {
			e = s.Rhs[0]
		}
	}
	call, _ := e.(*ast.CallExpr)
	return call
}

// isIdle reports whether a statement only reports, locks or cleans up.
func isIdle(statement ast.Stmt) bool {
	call := callOf(statement)
	return call != nil && (isReport(call) || idleCall.MatchString(types.ExprString(call.Fun)))
}

// onlyReports reports whether an if statement does nothing but decide on a log line or a metric.
func onlyReports(n *ast.IfStmt) bool {
	doesMore := func(statement ast.Stmt) bool {
		call := callOf(statement)
		return call == nil || !isReport(call)
	}
	return n.Else == nil && !slices.ContainsFunc(n.Body.List, doesMore)
}

func isErrorTest(e ast.Expr) bool { return types.ExprString(e) == "err != nil" }

// passesErrorOfValue reports whether an if statement only returns the error that came in place of a value. Without it the function
// would continue with no value, which is not a mistake that people make. The error of a call that has no other result is easily
// dropped, so that form does get a mutant.
func passesErrorOfValue(n *ast.IfStmt) bool {
	if !isErrorTest(n.Cond) || n.Else != nil || len(n.Body.List) != 1 {
		return false
	}
	if call, ok := n.Init.(*ast.AssignStmt); ok && call.Tok == token.DEFINE && len(call.Lhs) == 1 {
		return false
	}
	_, returns := n.Body.List[0].(*ast.ReturnStmt)
	return returns
}
