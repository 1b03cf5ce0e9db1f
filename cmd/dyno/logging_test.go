package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/engine"
	"dyno/engine/ids"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/grpclog"
)

// TestJSONLog checks the lines of libraries, and the last line of a removed node. The loggers are global, so the test
// runs itself in a child process.
func TestJSONLog(t *testing.T) {
	if os.Getenv("DYNO_TEST_LOG") != "" {
		err := withLogger(&cobra.Command{}, "", "json", func(l *slog.Logger) error {
			log.Print("http: one\ntwo")
			grpclog.Error("grpc")
			l.Info("own", "level", 6, "for", time.Second, "event", struct{ Err error }{errors.New("inner")})
			return failureError(ids.NodeID(4), fmt.Errorf("%w: advice", engine.ErrStranger))
		})
		if exitcode.Of(err) != exitcode.Usage {
			t.Errorf("a removed node ends with %v and the exit code %d", err, exitcode.Of(err))
		}
		return
	}
	child := exec.Command(os.Args[0], "-test.run=^TestJSONLog$")
	child.Env = append(os.Environ(), "DYNO_TEST_LOG=1")
	var stderr strings.Builder
	child.Stderr = &stderr
	out, err := child.Output()
	lines := strings.Split(strings.TrimSpace(stderr.String()), "\n")
	want := []string{
		`"level":"WARN","msg":"http: one\ntwo"`,
		`"level":"ERROR","msg":"`,
		`"level":"INFO","msg":"own","cluster_level":6,"for":"1s","event":"{Err:`,
		`"level":"WARN","msg":"exiting","err":"node 4 has stopped: it was removed from the cluster"`,
	}
	if err != nil || len(lines) != len(want) {
		t.Fatalf("%v\n%s\n%s", err, out, stderr.String())
	}
	for i, line := range lines {
		if !json.Valid([]byte(line)) || !strings.Contains(line, want[i]) {
			t.Errorf("line %d is %s, want JSON with %s", i, line, want[i])
		}
	}
}
