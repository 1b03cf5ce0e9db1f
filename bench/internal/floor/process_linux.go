package floor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strings"

	"dyno/bench/internal/process"
)

// configVariable holds the Config in the environment of the floor's process.
const configVariable = "DYNO_FLOOR"

// gcPercent makes collections rare, because each collection waits for the syncs of all nodes.
const gcPercent = 1600

// Start runs a cluster in a child process, whose main function must call Serve if IsChild is true. The result has one
// Node, which stands for the whole process.
func Start(ctx context.Context, child []string, cfg Config) (*process.Cluster, error) {
	encoded, err := json.Marshal(cfg)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(child[0], child[1:]...)
	cmd.Env = append(os.Environ(), configVariable+"="+string(encoded))
	return process.StartServer(ctx, cmd)
}

// IsChild reports whether Start has started this process.
func IsChild() bool { return os.Getenv(configVariable) != "" }

// Serve runs the cluster until ctx ends. It prints the addresses as `dyno up --json` does.
func Serve(ctx context.Context, out io.Writer) (err error) {
	var cfg Config
	if err := json.Unmarshal([]byte(os.Getenv(configVariable)), &cfg); err != nil {
		return fmt.Errorf("read %s: %w", configVariable, err)
	}
	runtime.GOMAXPROCS(cfg.Nodes + 1)
	debug.SetGCPercent(gcPercent)
	c, err := Open(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	defer context.AfterFunc(ctx, c.Stop)()
	addresses := &process.Cluster{Bootstrap: strings.Join(c.Brokers(), ","),
		Nodes: []process.Node{{ID: 1, PID: os.Getpid()}}}
	if err := json.NewEncoder(out).Encode(addresses); err != nil {
		return err
	}
	return c.Run()
}
