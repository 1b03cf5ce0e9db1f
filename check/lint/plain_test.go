package lint_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// These tests check that each statement has one idea.

const (
	assignedValuesMax = 2
	conditionTermsMax = 3
	// pairBytesMax limits the text of two values in one assignment. A reader cannot match longer ones to their names.
	pairBytesMax = 70
)

func TestStatementsArePlain(t *testing.T) {
	atRoot(t)
	tr := load(t)
	for _, s := range tr.files {
		if s.test || ast.IsGenerated(s.file) {
			continue
		}
		findPacked(s.file, func(pos token.Pos, advice string) { t.Errorf("%s: %s", tr.at(pos), advice) })
	}
}

func TestPackedStatementsAreFound(t *testing.T) {
	long := strings.Repeat("x", pairBytesMax)
	for code, want := range map[string]int{
		"if err = f(); err != nil {}":              0,
		"if v, ok := m[k]; ok {}":                  0,
		"if _, s.err = f(); s.err != nil {}":       0,
		"if s.n++; s.n > 3 {}":                     1,
		"if f(); a {}":                             1,
		"if s.done = true; a {}":                   1,
		"if a, b := f(), g(); a {}":                1,
		"switch s.n++; {}":                         1,
		"a, b = b, a":                              0,
		"a, b, c := f()":                           0,
		"a, b, c := 1, 2, 3":                       1,
		"a, b := f(" + long + ")":                  0,
		"a, b := 1, " + long:                       1,
		"if a && (b || c) {}":                      0,
		"if a && !(b || c) && d {}":                1,
		"return a || b || c || d || e":             1,
		"return a && f(b || c || d)":               0,
		"return a && f(b || c || d || e) && g(ok)": 1,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p\nfunc _() {\n"+code+"\n}", 0)
		if err != nil {
			t.Fatal(err)
		}
		found := 0
		findPacked(file, func(token.Pos, string) { found++ })
		if found != want {
			t.Errorf("%s: %d findings, want %d", code, found, want)
		}
	}
}

// findPacked reports each statement or condition that holds too much.
func findPacked(file *ast.File, report func(pos token.Pos, advice string)) {
	const moveOut = "move the statement out of the header: it is not just the value that the condition tests"
	var visit func(ast.Node) bool
	visit = func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.IfStmt:
			if n.Init != nil && !onlyFeeds(n.Init, n.Cond) {
				report(n.Pos(), moveOut)
			}
		case *ast.SwitchStmt:
			if n.Init != nil && !onlyFeeds(n.Init, n.Body) && !onlyFeeds(n.Init, n.Tag) {
				report(n.Pos(), moveOut)
			}
		case *ast.AssignStmt:
			longPair := len(n.Rhs) == 2 && n.End()-n.Rhs[0].Pos() > pairBytesMax
			if len(n.Rhs) > assignedValuesMax || longPair {
				report(n.Pos(), "assign each value in its own statement")
			}
		case *ast.BinaryExpr:
			list := terms(n)
			if len(list) > conditionTermsMax {
				report(n.Pos(), "name the parts of the long condition, or test them one after another")
				for _, term := range list {
					ast.Inspect(term, visit)
				}
				return false
			}
		}
		return true
	}
	ast.Inspect(file, visit)
}

// onlyFeeds reports whether a statement evaluates one expression, and test uses one of its results.
func onlyFeeds(statement ast.Stmt, test ast.Node) bool {
	assign, ok := statement.(*ast.AssignStmt)
	if !ok || len(assign.Rhs) != 1 || test == nil {
		return false
	}
	if assign.Tok != token.DEFINE && assign.Tok != token.ASSIGN {
		return false
	}
	return slices.ContainsFunc(assign.Lhs, func(result ast.Expr) bool { return mentions(test, result) })
}

func mentions(node ast.Node, want ast.Expr) bool {
	for n := range ast.Preorder(node) {
		if e, ok := n.(ast.Expr); ok && types.ExprString(e) == types.ExprString(want) {
			return true
		}
	}
	return false
}

// terms returns the operands that && and || combine, also within parentheses and negations.
func terms(expr ast.Expr) []ast.Expr {
	switch e := ast.Unparen(expr).(type) {
	case *ast.BinaryExpr:
		if e.Op == token.LAND || e.Op == token.LOR {
			return append(terms(e.X), terms(e.Y)...)
		}
	case *ast.UnaryExpr:
		if e.Op == token.NOT {
			return terms(e.X)
		}
	}
	return []ast.Expr{expr}
}
