package natspeer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"dyno/bench/internal/process"
	"dyno/loadgen"

	"github.com/nats-io/nats-server/v2/server"
)

// ServerArg is the command-line argument that makes the program call ServeNode.
const ServerArg = "nats-server"

const (
	serverCount     = 3
	startTimeout    = 30 * time.Second
	shutdownTimeout = 10 * time.Second // time that a server has to shut down cleanly
	host            = "127.0.0.1"
	user            = "dyno"
	nodeNames       = "n%d"

	// The lab mounts disks with limits under these names, and writes a manifest beside them.
	diskNames, diskManifest = "node-%d", "cluster.yaml"
)

// servers describes a cluster of three server processes. Each server receives this struct as JSON through a pipe, which
// keeps the password secret.
type servers struct {
	Config   *Config
	Made     bool // whether the data directory was created for this run
	Password string
	Port     int // client port of the first server; its route port is Port + process.RaftOffset
	Node     int // index of the server that receives the struct
}

// nodeName returns the name of server i.
func nodeName(i int) string { return fmt.Sprintf(nodeNames, i+1) }

// dir returns the data directory of server i, which is on the server's own disk if the lab has mounted one.
func (s *servers) dir(i int) string {
	parent := filepath.Join(s.Config.Dir, fmt.Sprintf(diskNames, i+1))
	if _, err := os.Stat(parent); err != nil {
		parent = s.Config.Dir
	}
	return filepath.Join(parent, nodeName(i))
}

// url returns the URL of server i. The port offset is 0 for clients and process.RaftOffset for routes, the connections
// between servers.
func (s *servers) url(scheme string, i, offset int) *url.URL {
	return &url.URL{Scheme: scheme, User: url.UserPassword(user, s.Password),
		Host: fmt.Sprintf("%s:%d", host, s.Port+offset+i)}
}

// urls returns the client URLs of all servers, including the password.
func (s *servers) urls() (all []string) {
	for i := range serverCount {
		all = append(all, s.url("nats", i, 0).String())
	}
	return all
}

// options returns the options of server s.Node. The server listens only on loopback and requires a password for clients
// and routes. Performance settings keep their defaults.
func (s *servers) options() *server.Options {
	o := &server.Options{
		ServerName: nodeName(s.Node), Host: host, Port: s.Port + s.Node, Username: user, Password: s.Password,
		Cluster: server.ClusterOpts{Name: "dyno-peer", Host: host, Port: s.Port + process.RaftOffset + s.Node,
			Username: user, Password: s.Password},
		JetStream: true, StoreDir: s.dir(s.Node), SyncAlways: s.Config.Sync == SyncAlways,
		NoSigs: true, // main handles the signals
	}
	for i := range serverCount {
		if i != s.Node {
			o.Routes = append(o.Routes, s.url("nats-route", i, process.RaftOffset))
		}
	}
	return o
}

// ServeNode is the main function of a server process. It reads its configuration from the given reader and serves until
// ctx ends. The process must exit when ServeNode returns. The server logs to stderr.
//
// Unless Config.Keep is set, the parent stops its servers with SIGKILL. A clean shutdown without Keep therefore means
// that the parent has died, so the server removes the data itself.
func ServeNode(ctx context.Context, in io.Reader) error {
	var s servers
	if err := json.NewDecoder(in).Decode(&s); err != nil || s.Config == nil {
		return fmt.Errorf("%w: read server configuration (only `dyno-peers nats` should start a server): %v",
			loadgen.ErrUsage, err)
	}
	srv, err := server.NewServer(s.options())
	if err != nil {
		return fmt.Errorf("create server: %w", err)
	}
	srv.ConfigureLogger()
	go srv.Start() // exits the process if the server cannot start
	// Wait for startup to finish. A server that is shut down while it starts would continue to create files.
	_ = srv.ReadyForConnections(startTimeout)
	<-ctx.Done()
	down := make(chan struct{})
	go func() {
		srv.Shutdown()
		close(down)
	}()
	select {
	case <-down:
	case <-time.After(shutdownTimeout):
		err = fmt.Errorf("the server did not shut down within %v", shutdownTimeout)
	}
	if !s.Config.Keep {
		_ = s.clear() // only the last server to exit can remove everything
	}
	return err
}

// isLabDisk reports whether a name in the data directory belongs to the empty disks that the lab has mounted.
func (s *servers) isLabDisk(name string) bool {
	for i := range serverCount {
		if name == fmt.Sprintf(diskNames, i+1) {
			_, err := os.Stat(s.dir(i))
			return errors.Is(err, fs.ErrNotExist)
		}
	}
	return name == diskManifest && filepath.Dir(s.dir(0)) != filepath.Clean(s.Config.Dir)
}

// makeDir creates the data directory, or accepts an existing directory that holds nothing but the lab's disks.
func (s *servers) makeDir() error {
	dir := s.Config.Dir
	names, err := os.ReadDir(dir)
	names = slices.DeleteFunc(names, func(e fs.DirEntry) bool { return s.isLabDisk(e.Name()) })
	switch {
	case errors.Is(err, fs.ErrNotExist):
		s.Made = true
		return os.MkdirAll(dir, 0o700)
	case err != nil:
		return fmt.Errorf("%w: data directory: %v", loadgen.ErrUsage, err)
	case len(names) > 0:
		return fmt.Errorf("%w: %s is not empty: name a new or an empty directory", loadgen.ErrUsage, dir)
	}
	return nil
}

// clear removes the servers' data, and also the data directory if makeDir created it.
func (s *servers) clear() error {
	var errs []error
	for i := range serverCount {
		errs = append(errs, os.RemoveAll(s.dir(i)))
	}
	if s.Made {
		errs = append(errs, os.Remove(s.Config.Dir))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("clear data directory: %w", err)
	}
	return nil
}
