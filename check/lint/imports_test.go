package lint_test

import (
	"bytes"
	"go/ast"
	"go/types"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// imports lists the packages of the module that each package may import outside its tests. A name that ends in /...
// stands for all packages below it. A package without an entry may import no package of the module.
var imports = map[string][]string{
	"wal":              {"wal/vfs"},
	"engine/events":    {"engine/ids"},
	"engine/replica":   {"engine/ids", "internal/stages", "wal"},
	"engine/transport": {"engine/ids"},
	"engine/transport/...": {"engine/ids", "engine/internal/socket", "engine/transport",
		"engine/transport/internal/drops"},
	"engine/admin":               {"engine/ids"},
	"engine/gossip":              {"engine/ids"},
	"engine/replica/replicatest": {"engine/ids", "engine/replica", "wal"},
	"engine/multiraft": {"engine/ids", "engine/events", "engine/replica", "engine/transport",
		"internal/stages", "wal"},
	"engine/partition":       {"engine/ids", "engine/replica"},
	"engine/store":           {"engine/ids", "wal", "wal/vfs"},
	"engine/metadata":        {"engine/ids", "engine/replica", "internal/access"},
	"engine/placement":       {"engine/ids"},
	"engine/variants":        {"engine/partition", "engine/replica", "wal"},
	"engine/coordinator":     {"engine/ids", "engine/partition", "engine/replica"},
	"engine/coordinator/...": {"engine/ids", "engine/partition", "engine/replica"},
	"engine/kafka": {"engine/coordinator", "engine/ids", "engine/partition", "engine/replica",
		"engine/internal/socket", "internal/access", "internal/stages", "internal/tlsconn", "engine/internal/txn"},
	"engine/internal/txn": {"engine/coordinator", "engine/ids", "engine/partition"},
	"engine/enginetest": {"engine", "engine/...", "engine/internal/hosting", "engine/internal/reclaim", "wal",
		"wal/..."},
	"engine/internal/simulation": {"engine", "engine/admin", "engine/events", "engine/ids", "engine/metadata",
		"engine/replica", "engine/backup", "wal", "wal/vfs"},
	"engine": {"engine/...", "internal/access", "engine/internal/hosting", "engine/internal/reclaim",
		"internal/tlsconn", "wal", "wal/..."},
	"engine/internal/metastore/metatest": {"engine/...", "engine/internal/hosting/...", "engine/internal/hosting",
		"wal/vfs"},
	"loadgen": {"internal/timeseries", "internal/textfile", "loadgen/internal/client",
		"loadgen/internal/login", "loadgen/internal/nullsink", "loadgen/internal/proof", "loadgen/internal/rpc",
		"loadgen/internal/timeline"},
	"loadgen/internal/client":   {"internal/paging", "loadgen/internal/timeline"},
	"loadgen/internal/login":    {"internal/awskeys", "internal/textfile"},
	"loadgen/internal/loadtest": {"loadgen"},
	"bench": {"engine", "engine/...", "wal", "wal/...", "loadgen", "bench/...",
		"internal/textfile"},
	"bench/stats":    {"internal/timeseries"},
	"bench/draw":     {"internal/textfile"},
	"bench/raftcell": {"bench/cell"},
	"bench/counters": {"bench/record"},
	"bench/counters/replay": {"bench/counters", "bench/record", "engine/...", "engine/internal/hosting",
		"engine/internal/reclaim", "wal", "wal/..."},
	"bench/gate":             {"bench/stats", "bench/counters", "internal/textfile"},
	"bench/internal/machine": {"internal/proc", "wal/vfs"},
	"bench/record":           {"bench/internal/machine", "internal/textfile"},
	"bench/internal/process": {"bench/cell", "internal/proc", "internal/stages", "internal/textfile", "loadgen"},
	"bench/internal/conclusion": {"bench/attribute", "bench/draw", "bench/gate", "bench/record",
		"bench/stats", "internal/textfile", "loadgen"},
	"bench/internal/report": {"bench/draw", "bench/flame", "bench/gate", "bench/internal/conclusion",
		"bench/record", "bench/stats", "internal/stages", "internal/textfile", "loadgen"},
	"bench/internal/lab": {"bench/cell", "bench/internal/conclusion", "bench/internal/machine",
		"bench/internal/process", "bench/internal/report", "bench/record", "bench/stats", "engine", "loadgen",
		"internal/proc", "internal/stages"},
	"bench/internal/benchmark": {"bench/internal/anybroker", "internal/textfile", "bench/internal/machine",
		"bench/attribute", "bench/build", "bench/gate", "bench/internal/conclusion",
		"bench/internal/lab", "bench/internal/machine", "bench/internal/process", "bench/internal/report",
		"bench/micro", "bench/paired", "bench/record", "loadgen"},
	"bench/internal/scenario": {"bench/cell", "bench/internal/conclusion", "bench/internal/lab",
		"bench/internal/machine", "bench/internal/process", "bench/record", "bench/stats", "engine", "engine/...",
		"internal/proc", "loadgen", "wal/..."},
	"bench/internal/ratesearch/maxrate": {"bench/stats"},
	"bench/internal/ratesearch": {"bench/cell", "bench/internal/conclusion", "bench/internal/lab",
		"bench/internal/process", "bench/internal/ratesearch/maxrate", "bench/record", "loadgen"},
	"bench/internal/experiments": {"bench/cell", "bench/internal/conclusion", "bench/internal/lab",
		"bench/internal/machine", "bench/internal/process", "bench/internal/ratesearch",
		"bench/internal/ratesearch/maxrate", "bench/internal/scenario", "bench/raftcell", "bench/record", "engine/...",
		"internal/tlsconn"},
	"bench/internal/anybroker": {"bench/build", "bench/gate", "bench/internal/conclusion", "bench/internal/lab",
		"bench/internal/process", "bench/paired", "bench/record", "internal/proc", "internal/textfile", "loadgen"},
	"bench/internal/simtime": {"bench/build", "bench/gate", "bench/internal/simtime/probe/wire", "bench/stats",
		"internal/seeded"},
	"bench/internal/simtime/probe":       {"bench/internal/simtime/probe/wire", "engine", "engine/ids", "wal/vfs"},
	"engine/internal/simulation/overlay": {"internal/seeded"},
	"bench/internal/compare": {"bench/attribute", "bench/build", "bench/flame", "bench/gate",
		"bench/internal/anybroker", "bench/internal/simtime", "loadgen",
		"bench/internal/benchmark", "bench/internal/conclusion", "bench/internal/lab", "bench/internal/machine",
		"bench/internal/process", "bench/paired", "bench/record", "bench/stats", "internal/proc", "internal/textfile"},
	"bench/internal/history": {"bench/draw", "bench/gate", "bench/internal/benchmark",
		"bench/internal/compare", "bench/internal/conclusion", "bench/internal/lab", "bench/internal/report",
		"bench/internal/simtime", "bench/paired", "bench/record", "bench/stats"},
	// never engine: it has another version of Raft
	"bench/peers":          {"bench/cell", "bench/peers/...", "bench/raftcell", "loadgen"},
	"bench/peers/launch":   {"bench/internal/process", "internal/proc"},
	"bench/peers/natspeer": {"bench/internal/process", "bench/peers/launch", "loadgen"},
	"bench/peers/kafkapeer": {"bench/internal/process", "bench/peers/launch", "internal/proc", "internal/tlsconn",
		"loadgen"},
	"bench/...": {"engine", "engine/...", "wal", "wal/...", "loadgen", "bench/...", "internal/proc"},
	"cmd/dyno": {"engine", "engine/...", "wal", "wal/...", "loadgen", "bench", "bench/...",
		"engine/backup", "internal/textfile", "cmd/internal/clusterctl", "cmd/internal/countergate",
		"cmd/internal/exitcode",
		"internal/access", "cmd/internal/fleet", "cmd/internal/kafkactl", "cmd/internal/localcluster",
		"cmd/internal/nodeconfig"},
	"cmd/internal/clusterctl": {"engine", "engine/admin", "engine/ids", "engine/metadata",
		"cmd/internal/exitcode", "internal/textfile"},
	"cmd/internal/kafkactl": {"internal/access", "cmd/internal/exitcode", "internal/paging", "internal/textfile"},
	"cmd/internal/countergate": {"bench", "bench/build", "bench/counters", "bench/gate", "bench/record",
		"cmd/internal/exitcode"},
	"cmd/internal/localcluster": {"engine", "engine/ids", "cmd/internal/exitcode",
		"internal/access", "cmd/internal/nodeconfig", "internal/textfile", "internal/tlsconn", "wal/vfs"},
	"cmd/internal/nodeconfig": {"engine", "engine/ids", "engine/metadata", "engine/variants",
		"internal/access", "cmd/internal/exitcode", "internal/textfile", "internal/tlsconn", "wal"},
	"check/clients":                       {"internal/proc", "internal/tlsconn", "loadgen"},
	"internal/tlsconn":                    {"internal/textfile"},
	"engine/internal/hosting":             {"engine/...", "engine/internal/txn", "wal", "wal/vfs"},
	"engine/internal/hosting/hostingtest": {"engine/...", "engine/internal/hosting", "wal", "wal/vfs"},
	"engine/internal/reclaim":             {"engine/...", "engine/internal/hosting", "wal", "wal/vfs"},
	"internal/awskeys":                    {"internal/textfile"},
	"cmd/internal/fleet":                  {"internal/textfile", "loadgen"},
	"engine/backup": {"engine/ids", "engine/metadata", "engine/partition", "internal/awskeys",
		"internal/paging"},
}

// importedByAll lists the packages that need no entry in imports, because any package may use them.
var importedByAll = []string{"internal/mutant", "internal/problem", "internal/sleep"}

// never also applies to tests. No package at or below a key may import a package at or below one of the values.
var never = map[string][]string{
	"engine":  {"bench", "loadgen", "cmd"},
	"wal":     {"engine", "bench", "loadgen", "cmd"},
	"loadgen": {"engine", "wal", "bench", "cmd"},
	"bench":   {"cmd"},
}

// topLevel lists the top-level directories from the lowest to the highest.
var topLevel = []string{"internal", "wal", "engine", "loadgen", "bench", "cmd", "check"}

// Outside its tests, a package imports nothing from a higher top-level directory.
func TestTopLevelImports(t *testing.T) {
	rank := func(pkg string) int {
		return slices.IndexFunc(topLevel, func(root string) bool { return below(pkg, root) })
	}
	tr := load(t)
	for _, s := range tr.files {
		for _, i := range s.file.Imports {
			if pkg, ours := strings.CutPrefix(imported(i), module); ours && !s.test && rank(pkg) > rank(s.dir) {
				t.Errorf("%s: %s may not import %s, which is in a higher directory", tr.at(i.Pos()), s.dir, pkg)
			}
		}
	}
}

func matches(pkg string, list []string) bool {
	for _, l := range list {
		if root, all := strings.CutSuffix(l, "/..."); pkg == l || all && strings.HasPrefix(pkg, root+"/") {
			return true
		}
	}
	return false
}

func imported(s *ast.ImportSpec) string {
	p, err := strconv.Unquote(s.Path.Value)
	if err != nil {
		panic("BUG: the parser accepted an invalid import path: " + s.Path.Value)
	}
	return p
}

// controlPlane lists the parts of a node, which lie below engine/internal, from the lowest layer to the highest. A part
// may import the parts before it and the data path. It may not import a later part or package engine, not even in a
// test.
var controlPlane = []string{
	"lifecycle", "datadir", "peers", "metastore", "membership", "controller", "leadership", "reconcile", "repair",
	"backend", "checksum", "adminhttp",
}

// partLinesMax limits the size of each part of the control plane, without its tests.
const partLinesMax = 3000

// layer returns the position of a package in controlPlane, or -1.
func layer(dir string) int {
	return slices.IndexFunc(controlPlane, func(part string) bool { return below(dir, "engine/internal/"+part) })
}

// The control plane consists of small layers, and only Node itself can reach all of them.
func TestControlPlane(t *testing.T) {
	tr, lines := load(t), map[string]int{}
	for _, s := range tr.files {
		if at := layer(s.dir); at >= 0 {
			for _, i := range s.file.Imports {
				if pkg := strings.TrimPrefix(imported(i), module); pkg == "engine" || layer(pkg) > at {
					t.Errorf("%s: %s may not import %s, which is a higher layer", tr.at(i.Pos()), s.dir, pkg)
				}
			}
			if !s.test {
				lines[s.dir] += bytes.Count(s.text, []byte("\n"))
			}
		}
		if s.dir != "engine" || s.test {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if st, ok := n.(*ast.StructType); ok {
				for _, f := range st.Fields.List {
					if types.ExprString(f.Type) == "*Node" {
						t.Errorf("%s: a type holds a *Node: give it only the parts that it uses", tr.at(f.Pos()))
					}
				}
			}
			return true
		})
	}
	for _, part := range controlPlane {
		if n := lines["engine/internal/"+part]; n == 0 || n > partLinesMax {
			t.Errorf("engine/internal/%s has %d lines, want 1 to %d", part, n, partLinesMax)
		}
	}
}

// allowed returns the packages that a package may import.
func allowed(dir string) []string {
	if list, ok := imports[dir]; ok {
		return list
	}
	if layer(dir) >= 0 { // TestControlPlane checks the order
		return []string{"engine/...", "internal/access", "engine/internal/hosting", "engine/internal/reclaim",
			"internal/textfile",
			"internal/stages", "internal/tlsconn", "engine/internal/txn", "wal", "wal/vfs"}
	}
	for pattern, list := range imports {
		if root, all := strings.CutSuffix(pattern, "/..."); all && strings.HasPrefix(dir, root+"/") {
			return list
		}
	}
	return nil
}

func TestImports(t *testing.T) {
	tr := load(t)
	for _, s := range tr.files {
		for _, i := range s.file.Imports {
			p := imported(i)
			if strings.HasSuffix(p, "/raftpb") &&
				!slices.ContainsFunc(raftpbIn, func(root string) bool { return below(s.dir, root) }) {
				t.Errorf("%s: raftpb is for %s only", tr.at(i.Pos()), strings.Join(raftpbIn, ", "))
			}
			pkg, ours := strings.CutPrefix(p, module)
			if !ours || pkg == s.dir {
				continue
			}
			for root, list := range never {
				if below(s.dir, root) && slices.ContainsFunc(list, func(l string) bool { return below(pkg, l) }) {
					t.Errorf("%s: %s never imports %s", tr.at(i.Pos()), root, pkg)
				}
			}
			if !s.test && !matches(pkg, allowed(s.dir)) && !matches(pkg, importedByAll) {
				t.Errorf("%s: %s may not import %s; see the table in imports_test.go", tr.at(i.Pos()), s.dir, pkg)
			}
		}
	}
}
