package simtime

import (
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dyno/bench/internal/simtime/probe/wire"
)

// coveredMin is the share of the statements of engine and wal that the workloads must run.
const coveredMin = 0.75

// withoutWorkload matches the functions that start goroutines although no workload runs them. They belong to
// experiments, tests, the verification of a backup, and the adoption of an identity.
var withoutWorkload = regexp.MustCompile(`^(variants|transport\.Network)\.|^backup\.[vV]erif|^peers\.gate\.survey$`)

// Each Kafka API and each function that starts a goroutine has a workload.
func TestLongWorkloadsCoverTheBroker(t *testing.T) {
	b, with := buildFaulty(t)
	dir, names, called := t.TempDir(), wire.Workloads(), map[string]bool{}
	probe, outcomes := with("none", "GOCOVERDIR="+dir), make([]wire.Outcome, len(names))
	err := inOrder(t.Context(), len(names), 2, func(ctx context.Context, i int) (err error) {
		outcomes[i], err = probe(ctx, wire.Job{Scenario: names[i], Seed: 1})
		return err
	}, func(i int) bool {
		if outcomes[i].Failure != "" {
			t.Errorf("%s: %s", names[i], outcomes[i].Failure)
		}
		for _, name := range outcomes[i].Called {
			called[name] = true
		}
		return true
	})
	all, readErr := b.declarations()
	if err != nil || readErr != nil {
		t.Fatal(err, readErr)
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		code := " " + strings.Join(all[name].tokens, " ")
		starts := strings.Contains(code, " go ") || strings.Contains(code, " . Go (")
		if all[name].function && !called[name] && (strings.HasPrefix(name, "kafka.handle") ||
			starts && !withoutWorkload.MatchString(name)) {
			t.Errorf("no workload runs %s", name)
		}
	}
	profile := filepath.Join(t.TempDir(), "profile")
	if out, err := exec.Command("go", "tool", "covdata", "textfmt", "-i", dir, "-o", profile,
		"-pkg", "dyno/engine/...,dyno/wal/...").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if share := coveredShare(t, b.tree.Dir(), profile); share < coveredMin {
		t.Errorf("the workloads run %.1f %% of the statements, want %.0f %%", 100*share, 100*coveredMin)
	}
}

// testSupport matches the files that only tests and experiments use.
var testSupport = regexp.MustCompile(`^engine/variants/|^wal/vfs/(mem|faulty|slow|limited)|memorylog|mutant|` +
	`/memlog.go$|^engine/transport/(memory|tcp/lockstep|grpc/stock).go$`)

// coveredShare leaves out test support, and the branches that end by returning an error.
func coveredShare(t *testing.T, root, profile string) float64 {
	text, err := os.ReadFile(profile)
	if err != nil {
		t.Fatal(err)
	}
	failing, ran, total := map[string]map[int]bool{}, map[string]int{}, map[string]int{}
	for line := range strings.Lines(string(text)) {
		file, block, _ := strings.Cut(strings.TrimPrefix(line, "dyno/"), ":")
		var first, column, last, statements, count int
		if _, err := fmt.Sscanf(block, "%d.%d,%d.%d %d %d", &first, &column, &last, &column, &statements,
			&count); err != nil || testSupport.MatchString(file) {
			continue
		}
		if failing[file] == nil {
			failing[file] = errorReturns(t, filepath.Join(root, file))
		}
		for _, part := range []string{"all", filepath.Dir(file)} {
			if !failing[file][first] || !failing[file][last] {
				total[part], ran[part] = total[part]+statements, ran[part]+statements*min(count, 1)
			}
		}
	}
	for _, part := range slices.Sorted(maps.Keys(total)) {
		t.Logf("%s: %d of %d statements (%.1f %%)", part, ran[part], total[part],
			100*float64(ran[part])/float64(total[part]))
	}
	return float64(ran["all"]) / float64(total["all"])
}

var errorValue = regexp.MustCompile(`^(\w*[eE]rr|(\w+\.)?[eE]rr[A-Z]\w*|(fmt\.Errorf|errors\.\w+)\(.*)$`)

// errorReturns returns the lines of the branches that end by returning an error.
func errorReturns(t *testing.T, name string) map[int]bool {
	files, lines := token.NewFileSet(), map[int]bool{}
	file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	mark := func(from, to token.Pos, body []ast.Stmt) {
		if len(body) == 0 {
			return
		}
		if r, ok := body[len(body)-1].(*ast.ReturnStmt); ok && len(r.Results) > 0 &&
			errorValue.MatchString(types.ExprString(r.Results[len(r.Results)-1])) {
			for line := files.Position(from).Line; line <= files.Position(to).Line; line++ {
				lines[line] = true
			}
		}
	}
	for n := range ast.Preorder(file) {
		switch n := n.(type) {
		case *ast.IfStmt:
			mark(n.Body.Pos(), n.Body.End(), n.Body.List)
		case *ast.CaseClause:
			mark(n.Colon, n.End(), n.Body)
		case *ast.CommClause:
			mark(n.Colon, n.End(), n.Body)
		}
	}
	return lines
}
