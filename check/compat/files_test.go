package compat_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dyno/bench"
	"dyno/bench/attribute"
	"dyno/bench/counters"
	"dyno/bench/gate"
	"dyno/bench/paired"
	"dyno/bench/record"
	"dyno/check/compat"
	"dyno/engine"
	"dyno/engine/admin"
	"dyno/engine/backup"
	"dyno/loadgen"
)

// TestJSON checks that the JSON that scripts read from result files, --json output and nodes still has every field,
// with the same type.
func TestJSON(t *testing.T) {
	var list []string
	for name, of := range map[string]reflect.Type{
		"dyno load --json":              reflect.TypeFor[loadgen.Report](),
		"dyno load --out: detail.json":  reflect.TypeFor[loadgen.Detail](),
		"result: run.json":              reflect.TypeFor[record.Run](),
		"results: history.jsonl":        reflect.TypeFor[bench.HistoryLine](),
		"results: trials.jsonl":         reflect.TypeFor[bench.TrialLine](),
		"dyno compare: verdict.json":    reflect.TypeFor[bench.Verdict](),
		"dyno gate: verdict.json":       reflect.TypeFor[gate.Report](),
		"dyno cluster status --json":    reflect.TypeFor[engine.ClusterStatus](),
		"dyno cluster verify --json":    reflect.TypeFor[[]engine.Compared](),
		"GET /status":                   reflect.TypeFor[engine.Status](),
		"GET /cluster/health":           reflect.TypeFor[engine.Health](),
		"GET /checksum":                 reflect.TypeFor[engine.Checksum](),
		"dyno cluster rebalance --json": reflect.TypeFor[admin.Plan](),
		"dyno cluster recover --json":   reflect.TypeFor[admin.Loss](),
		"dyno load: progress":           reflect.TypeFor[loadgen.Progress](),
		"dyno backup: progress":         reflect.TypeFor[backup.Progress](),
		"dyno backup: manifest":         reflect.TypeFor[backup.Manifest](),
		"dyno gate: baseline.json":      reflect.TypeFor[counters.Set](),
		"dyno compare: attribution":     reflect.TypeFor[attribute.Attribution](),
		"dyno compare: ledger header":   reflect.TypeFor[paired.Header](),
		"dyno compare: ledger line":     reflect.TypeFor[paired.Line](),
		"data directory: meta.json":     reflect.TypeFor[engine.Meta](),
	} {
		list = append(list, compat.FieldsOf(name, of)...)
	}
	compat.Keeps(t, "json.txt", slices.Concat(list, index(t),
		tagsOf(t, "dyno topic, group, user, acl and quota --json", "../../cmd/internal/kafkactl"),
		tagsOf(t, "dyno.yaml", "../../bench/internal/anybroker"),
		tagged(t, "dyno maxrate --json", "dyno.maxrate/1"),
		tagged(t, "results: trial-blocks.jsonl", "dyno.trial-block/1")))
}

var jsonTag = regexp.MustCompile(`json:"(\w+)`)

// tagged lists the JSON tags in the source file that contains the schema name. It is used for output that has
// unexported types and takes seconds to produce.
func tagged(t *testing.T, output, schema string) (list []string) {
	t.Helper()
	err := filepath.WalkDir("../../bench", func(name string, d fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		text, err := os.ReadFile(name)
		if strings.Contains(string(text), `"`+schema+`"`) {
			for _, m := range jsonTag.FindAllStringSubmatch(string(text), -1) {
				list = append(list, output+": "+m[1])
			}
		}
		return err
	})
	if err != nil || len(list) == 0 {
		t.Fatalf("found no JSON fields for %s: %v", output, err)
	}
	return list
}

var fieldTag = regexp.MustCompile(`(?:json|yaml):"(\w+)`)

// tagsOf lists the JSON and YAML tags of a package whose types this test cannot name.
func tagsOf(t *testing.T, output, dir string) (list []string) {
	t.Helper()
	names, _ := filepath.Glob(dir + "/*.go") // the pattern is valid
	for _, name := range slices.DeleteFunc(names, func(n string) bool { return strings.HasSuffix(n, "_test.go") }) {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range fieldTag.FindAllStringSubmatch(string(text), -1) {
			list = append(list, output+": "+m[1])
		}
	}
	return list
}

// index lists the fields of the index of results.
func index(t *testing.T) []string {
	t.Helper()
	const result = "20261127.02-replication"
	root := t.TempDir()
	err := errors.Join(os.CopyFS(filepath.Join(root, result), os.DirFS("../../results/"+result)),
		record.WriteIndex(root))
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(root, record.IndexFile))
	if err != nil {
		t.Fatal(err)
	}
	var line any
	if err := json.Unmarshal(text, &line); err != nil {
		t.Fatal(err)
	}
	return compat.Fields("results: INDEX.jsonl", line)
}

// TestVerdicts checks the exit codes of dyno compare and dyno gate, on which CI jobs depend.
func TestVerdicts(t *testing.T) {
	var list []string
	for _, v := range []gate.Verdict{gate.Pass, gate.Fail, gate.Inconclusive, gate.Unmeasurable} {
		list = append(list, fmt.Sprintf("%s exits %d", v, v.Exit()))
	}
	compat.Keeps(t, "verdicts.txt", list)
}

var (
	target   = regexp.MustCompile(`(?m)^([a-z][a-z-]*):`)
	variable = regexp.MustCompile(`(?m)^([A-Z]+) *\?=`)
)

func TestMakeTargets(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, m := range target.FindAllStringSubmatch(string(makefile), -1) {
		list = append(list, "make "+m[1])
	}
	for _, m := range variable.FindAllStringSubmatch(string(makefile), -1) {
		list = append(list, "make "+m[1]+"=")
	}
	compat.Keeps(t, "make.txt", list)
}

// workload is a file for dyno load --workload with all the keys that can be combined.
const workload = `
size: "200"
keys: uniform:50
compressibility: 0.5
compression: lz4
acks: "1"
rate: 100
arrivals: burst
burst: {period: 2s, duty: 0.25}
warmup: 1s
duration: 7s
records: 900
producers: 3
consumers: 4
linger: 5ms
seed: 6
`

// TestWorkloadFile checks that each key of a workload file is still accepted and sets the same field.
func TestWorkloadFile(t *testing.T) {
	file := t.TempDir() + "/workload.yaml"
	var list []string
	for _, text := range []string{workload, "rate: 100\narrivals: step\nsteps: 3\nduration: 7s\n", "closed-loop: 8\n"} {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		var cfg loadgen.Config
		if err := loadgen.ApplyWorkloadFile(file, &cfg, func(string) bool { return false }); err != nil {
			t.Fatal(err)
		}
		list = append(list, set("Config", reflect.ValueOf(cfg))...)
	}
	for _, key := range loadgen.WorkloadKeys() {
		list = append(list, "key "+key.Name)
	}
	for _, key := range loadgen.OpenMessagingKeys() {
		list = append(list, "OpenMessaging key "+key.Name)
	}
	compat.Keeps(t, "workload.txt", list)
}

// set lists the fields that are not zero.
func set(name string, v reflect.Value) (list []string) {
	switch {
	case v.IsZero():
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			list = append(list, set(name+"."+v.Type().Field(i).Name, v.Field(i))...)
		}
	default:
		return []string{fmt.Sprint(name, " = ", v)}
	}
	return list
}
