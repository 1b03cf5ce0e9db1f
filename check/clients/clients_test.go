package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

// TestMain lets the test binary act as the franz-go client, as the clients command does.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "franz-go" {
		main()
		return
	}
	goleak.VerifyTestMain(m)
}

// TestLongFranzGo needs only Go. make clients runs the other clients.
func TestLongFranzGo(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("uses many seconds of CPU time; make test-slow runs it")
	}
	if testing.Short() {
		t.Skip("runs processes")
	}
	dir := t.TempDir()
	dyno := filepath.Join(dir, "dyno")
	build := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-w", "-o", dyno, "dyno/cmd/dyno")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	there, _, err := find(t.Context(), dir, []string{"franz-go"})
	if err != nil {
		t.Fatal(err)
	}
	sessions, err := runOn(t.Context(), dyno, filepath.Join(dir, "cluster"), 1, there)
	if err != nil {
		t.Fatal(err)
	}
	var table strings.Builder
	if failed := report(&table, 1, sessions); failed > 0 || len(sessions) != 2 {
		t.Errorf("%d of %d failed:\n%s", failed, len(sessions), &table)
	}
}
