package lint_test

import (
	"bytes"
	"go/ast"
	"go/types"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// topLevel lists the top-level directories from the lowest to the highest. Outside its tests, a package imports nothing
// from a higher directory, so the helpers in internal import no other part.
var topLevel = []string{"internal", "wal", "engine", "loadgen", "bench", "cmd", "check"}

// never also applies to tests. No package at or below a key may import a package at or below one of the values.
var never = map[string][]string{
	"engine":      {"bench", "loadgen", "cmd"},
	"wal":         {"engine", "bench", "loadgen", "cmd"},
	"loadgen":     {"engine", "wal", "bench", "cmd"},
	"bench":       {"cmd"},
	"bench/peers": {"engine"}, // its module has another version of Raft
}

// layers orders the packages of the engine and of the lab from the lowest layer to the highest. Outside its tests, a
// package imports only from lower layers, and not from its own layer. A name includes the packages below it that are
// not listed themselves. The name "." is the package in the top-level directory.
var layers = map[string][][]string{
	"engine": slices.Concat(dataPath, controlPlaneLayers(), [][]string{{"."}, {"enginetest", "internal/simulation"}}),
	"bench":  lab,
}

var dataPath = [][]string{
	{"ids", "internal/descriptors", "internal/memory", "internal/socket", "internal/usage"},
	{"internal/dialtarget"},
	{"admin", "events", "gossip", "placement", "replica", "transport"},
	{"metadata", "multiraft", "partition", "store", "transport/grpc", "transport/tcp"},
	{"coordinator", "variants"},
	{"internal/txn"},
	{"backup", "kafka"},
	{"internal/hosting"},
	{"internal/reclaim"},
}

var lab = [][]string{
	{"internal/limiteddisk", "internal/limitednet"},
	{"build", "draw", "stats", "internal/machine", "internal/pproftest", "internal/simtime/probe/wire"},
	{"attribute", "flame", "record", "internal/ratesearch/maxrate"},
	{"counters", "maxrate"},
	{"gate"},
	{"cell", "paired", "internal/conclusion"},
	{"raftcell", "internal/process", "internal/report"},
	{"internal/floor"},
	{"counters/replay", "micro", "peers", "internal/lab", "internal/simtime/probe"},
	{"internal/anybroker", "internal/kube", "internal/scenario", "internal/simtime", "internal/microchild"},
	{"internal/ratesearch"},
	{"internal/benchmark", "internal/experiments"},
	{"internal/compare"},
	{"bisect", "internal/history", "internal/scoreboard"},
	{"."},
}

// engineIn lists the only packages of the lab that may import the engine. The statistics, the gate, the records, the
// conclusions, the reports and the peers are in no higher layer, so they cannot import the engine indirectly either.
var engineIn = []string{"bench/counters/replay", "bench/micro", "bench/internal/lab", "bench/internal/simtime/probe",
	"bench/internal/scenario", "bench/internal/experiments"}

// separations lists imports that the design forbids outside tests, even if they go down the layers. A name includes the
// packages below it.
var separations = []struct {
	from, to []string
	why      string
}{
	{core, []string{"engine/admin", "engine/events", "engine/gossip", "engine/internal", "engine/multiraft",
		"engine/store", "engine/transport", "internal/textfile", "internal/tlsconn", "wal/vfs"},
		"the core is pure logic"},
	{[]string{"engine", "loadgen", "wal"}, []string{"internal/faultproxy", "internal/proc"},
		"only the lab and the tests start servers"},
	{[]string{"engine/metadata", "engine/partition", "engine/placement"}, []string{"wal"},
		"state machines and plans do not depend on the storage of the log"},
	{[]string{"engine/coordinator", "engine/internal/txn", "engine/kafka"},
		[]string{"engine/admin", "engine/events", "engine/gossip", "engine/metadata", "engine/multiraft",
			"engine/placement", "engine/store", "engine/transport", "wal"},
		"the Kafka server and the coordinators reach the node through interfaces"},
	{[]string{"engine/admin", "engine/gossip", "engine/transport"}, []string{"engine/replica", "wal"},
		"the network only carries messages"},
	{[]string{"engine/store"}, []string{"engine/replica", "engine/transport"}, "the files do not depend on Raft"},
	{[]string{"engine/backup"}, []string{"engine/multiraft", "engine/store", "engine/transport", "wal"},
		"a backup is a Kafka client"},
	{[]string{"bench/gate", "bench/record", "bench/stats"}, []string{"loadgen", "wal"},
		"statistics, verdicts and records do not depend on what is measured"},
	{[]string{"check/clients", "cmd/internal/fleet", "cmd/internal/kafkactl"}, []string{"bench", "engine", "wal"},
		"clients know a cluster only through the network"},
	{[]string{"cmd/internal/clusterctl", "cmd/internal/localcluster", "cmd/internal/nodeconfig"},
		[]string{"bench", "loadgen"}, "operating a cluster does not need the lab"},
}

func TestImports(t *testing.T) {
	atRoot(t)
	tr := load(t)
	for _, s := range tr.files {
		for _, i := range s.file.Imports {
			if strings.HasSuffix(imported(i), "/raftpb") && !belowAny(s.dir, raftpbIn) {
				t.Errorf("%s: raftpb is for %s only", tr.at(i.Pos()), strings.Join(raftpbIn, ", "))
			}
			if pkg, ours := strings.CutPrefix(imported(i), module); ours {
				if why := checkImport(s, pkg); why != "" {
					t.Errorf("%s: %s may not import %s: %s", tr.at(i.Pos()), s.dir, pkg, why)
				}
			}
		}
	}
}

// checkImport returns the reason why a file may not import a package of the module, or "" if the import is allowed.
func checkImport(s source, pkg string) string {
	for root, list := range never {
		if below(s.dir, root) && belowAny(pkg, list) {
			return "nothing in " + root + " does, not even a test"
		}
	}
	if s.test {
		return ""
	}
	for _, rule := range separations {
		if belowAny(s.dir, rule.from) && belowAny(pkg, rule.to) {
			return rule.why
		}
	}
	from, to := locate(s.dir), locate(pkg)
	switch {
	case slices.Index(topLevel, to.top) > slices.Index(topLevel, from.top):
		return "the imported package is in a higher top-level directory"
	case from.top == to.top && from.name != to.name && to.layer >= from.layer:
		return "the imported package is not in a lower layer"
	case from.top == "bench" && to.top == "engine" && !belowAny(s.dir, engineIn):
		return "the lab treats a broker as a black box"
	case strings.HasSuffix(pkg, "test") && !strings.HasSuffix(s.dir, "test") && pkg != "engine/enginetest":
		return "the imported package is for tests" // the lab also measures with enginetest
	}
	return ""
}

// position is the place of a package in layers. If layers does not list the package, name is empty.
type position struct {
	top, name string
	layer     int
}

// locate finds the longest name in layers that includes the package.
func locate(pkg string) position {
	top, rest, _ := strings.Cut(pkg, "/")
	p := position{top: top}
	for layer, names := range layers[top] {
		for _, name := range names {
			if below(path.Clean(rest), name) && len(name) > len(p.name) {
				p.name, p.layer = name, layer
			}
		}
	}
	return p
}

func TestEveryPackageHasALayer(t *testing.T) {
	atRoot(t)
	reported := map[string]bool{}
	for _, s := range load(t).files {
		if p := locate(s.dir); layers[p.top] != nil && p.name == "" && !s.test && !reported[s.dir] {
			reported[s.dir] = true
			t.Errorf("%s has no layer: add the package to a layer in imports_test.go", s.dir)
		}
	}
}

func belowAny(dir string, roots []string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return below(dir, root) })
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
	"lifecycle", "datadir", "health", "peers", "metastore", "membership", "controller", "leadership", "reconcile",
	"repair", "backend", "checksum", "diagnosis", "adminhttp",
}

func controlPlaneLayers() (list [][]string) {
	for _, part := range controlPlane {
		list = append(list, []string{"internal/" + part})
	}
	return list
}

// partLinesMax limits the size of each part of the control plane, without its tests.
const partLinesMax = 3000

// controlLayer returns the position of a package in controlPlane, or -1.
func controlLayer(dir string) int {
	return slices.IndexFunc(controlPlane, func(part string) bool { return below(dir, "engine/internal/"+part) })
}

// The control plane consists of small layers, and only Node itself can reach all of them.
func TestControlPlane(t *testing.T) {
	atRoot(t)
	tr, lines := load(t), map[string]int{}
	for _, s := range tr.files {
		if at := controlLayer(s.dir); at >= 0 {
			for _, i := range s.file.Imports {
				if pkg := strings.TrimPrefix(imported(i), module); pkg == "engine" || controlLayer(pkg) > at {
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
