package simtime

import (
	"context"
	"go/ast"
	gobuild "go/build"
	"go/parser"
	"go/scanner"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// declaration is a function, a constant or a variable of the broker.
type declaration struct {
	function bool
	tokens   []string // without the name, the comments and the layout
}

// Changes describes what a commit has changed in the broker.
type Changes struct {
	// Changed lists the functions whose code differs from the base's, or that use a constant or a variable whose value
	// differs. A function that was only renamed or moved is not listed. The list is nil if the changes are not known.
	Changed []string
	Kept    map[string]bool // the functions that both commits have, and that have not changed
	Blocks  []ChangedBlock
}

// FindChanges compares the sources of two commits.
func FindChanges(ctx context.Context, base, head *Built) (c Changes, _ error) {
	var declarations [2]map[string]declaration
	var blocks [2][]sourceBlock
	for i, commit := range []*Built{base, head} {
		var err error
		if declarations[i], err = commit.declarations(); err != nil {
			return c, err
		}
		if blocks[i], err = commit.blocks(ctx, declarations[i]); err != nil {
			return c, err
		}
	}
	functions, values := changedDeclarations(declarations[0], declarations[1])
	c = Changes{functions, map[string]bool{}, changedBlocks(blocks[0], blocks[1], functions, values)}
	for name, d := range declarations[1] {
		if d.function && declarations[0][name].function && !slices.Contains(functions, name) {
			c.Kept[name] = true
		}
	}
	return c, nil
}

// changedDeclarations returns the changed functions, and the changed constants and variables.
func changedDeclarations(before, after map[string]declaration) (functions, values []string) {
	removed, changed := map[string]bool{}, map[string]bool{}
	for name, d := range before {
		if _, ok := after[name]; !ok && d.function {
			removed[strings.Join(d.tokens, " ")] = true
		}
	}
	mark := func(name string) {
		if !changed[name] && !after[name].function {
			values = append(values, name)
		}
		changed[name] = true
	}
	for name, d := range after {
		old, existed := before[name]
		edited := existed && !slices.Equal(old.tokens, d.tokens)
		newFunction := !existed && d.function && !removed[strings.Join(d.tokens, " ")] // a renamed function is not new
		if edited || newFunction {
			mark(name)
		}
	}
	for i := 0; i < len(values); i++ {
		for name, d := range after {
			if d.uses(name, values[i]) {
				mark(name)
			}
		}
	}
	maps.DeleteFunc(changed, func(name string, _ bool) bool { return !after[name].function })
	return append([]string{}, slices.Sorted(maps.Keys(changed))...), values
}

// uses reports whether the declaration with the given name mentions a constant or a variable.
func (d declaration) uses(name, value string) bool {
	pkg, identifier, _ := strings.Cut(value, ".")
	for i, t := range d.tokens {
		if t != identifier {
			continue
		}
		selected := i > 1 && d.tokens[i-1] == "."
		qualified := selected && d.tokens[i-2] == pkg
		samePackage := !selected && strings.HasPrefix(name, pkg+".")
		if qualified || samePackage {
			return true
		}
	}
	return false
}

// declarations reads the engine, the WAL and the shared packages that they import, but no support for tests. The names
// have the form of wire.Outcome.Called.
func (b *Built) declarations() (map[string]declaration, error) {
	all := map[string]declaration{}
	return all, fs.WalkDir(os.DirFS(b.tree.Dir()), ".", func(name string, e fs.DirEntry, err error) error {
		dir, file := path.Dir(name), path.Base(name)
		top, _, _ := strings.Cut(name, "/")
		switch {
		case err != nil || name == ".":
			return err
		case e.IsDir() && !isBrokerDir(top, file):
			return fs.SkipDir
		case e.IsDir() || dir == ".":
			return nil
		case path.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go"):
			return nil
		case top == "internal" && !slices.Contains(b.packages, "dyno/"+dir):
			return nil
		}
		if built, err := gobuild.Default.MatchFile(filepath.Join(b.tree.Dir(), dir), file); !built {
			return err
		}
		text, err := os.ReadFile(filepath.Join(b.tree.Dir(), name))
		addDeclarations(all, path.Base(dir), text)
		return err
	})
}

// isBrokerDir reports whether a directory can hold code of the broker. The arguments are the first and the last
// element of its path.
func isBrokerDir(top, name string) bool {
	supportsTests := strings.HasSuffix(name, "test") ||
		slices.Contains([]string{"testdata", "simulation", "simdisk"}, name)
	return slices.Contains([]string{"engine", "wal", "internal"}, top) && !supportsTests
}

// addDeclarations skips what it cannot parse, because only the compiler judges the syntax.
func addDeclarations(to map[string]declaration, pkg string, text []byte) {
	files := token.NewFileSet()
	file, _ := parser.ParseFile(files, "", text, parser.SkipObjectResolution)
	add := func(name string, function bool, from, end token.Pos) {
		code := text[files.Position(from).Offset:files.Position(end).Offset]
		to[pkg+"."+name] = declaration{function, append(to[pkg+"."+name].tokens, tokensOf(code)...)}
	}
	for _, d := range file.Decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			if d.Body != nil {
				add(receiverOf(d)+d.Name.Name, true, d.Name.End(), d.End())
			}
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				if v, ok := spec.(*ast.ValueSpec); ok {
					for _, name := range v.Names {
						if name.Name != "_" {
							add(name.Name, false, v.Pos(), v.End())
						}
					}
				}
			}
		}
	}
}

// receiverOf returns the type of a method and a dot. Like Go's coverage, it omits a type that has parameters.
func receiverOf(f *ast.FuncDecl) string {
	if f.Recv == nil || len(f.Recv.List) == 0 {
		return ""
	}
	t := f.Recv.List[0].Type
	if pointer, ok := t.(*ast.StarExpr); ok {
		t = pointer.X
	}
	if name, ok := t.(*ast.Ident); ok {
		return name.Name + "."
	}
	return ""
}

func tokensOf(code []byte) (tokens []string) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(code)), code, nil, 0)
	for {
		switch _, t, literal := s.Scan(); {
		case t == token.EOF:
			return tokens
		case t == token.SEMICOLON || t == token.COMMA: // both depend on the line breaks
		case t.IsLiteral():
			tokens = append(tokens, literal)
		default:
			tokens = append(tokens, t.String())
		}
	}
}
