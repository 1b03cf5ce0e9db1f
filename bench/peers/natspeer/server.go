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
	"time"

	"dyno/bench/internal/process"
	"dyno/loadgen"

	"github.com/nats-io/nats-server/v2/server"
)

// ServerArg is the argument that makes a program of ours call ServeNode.
const ServerArg = "nats-server"

const (
	serverCount = 3
	startWait   = 30 * time.Second
	shutWait    = 10 * time.Second // for a server to end in order
	host        = "127.0.0.1"
	user        = "dyno"
	nodeNames   = "n%d"
)

// servers are three, each a process. This is also what each is told, through a pipe:
// nobody else knows the password.
type servers struct {
	Config   *Config
	Made     bool // the directory of the data, for them
	Password string
	Port     int // of loopback, where clients reach the first one; routes are process.RaftOffset above
	Node     int // which of them is told
}

// nodeName is the name of server i.
func nodeName(i int) string { return fmt.Sprintf(nodeNames, i+1) }

func (s *servers) dir(i int) string { return filepath.Join(s.Config.Dir, nodeName(i)) }

// url is the address of server i for clients, or with an offset for other servers.
func (s *servers) url(scheme string, i, offset int) *url.URL {
	return &url.URL{Scheme: scheme, User: url.UserPassword(user, s.Password), Host: fmt.Sprintf("%s:%d", host, s.Port+offset+i)}
}

// urls are the servers' addresses for clients, with the password.
func (s *servers) urls() (all []string) {
	for i := range serverCount {
		all = append(all, s.url("nats", i, 0).String())
	}
	return all
}

// options configure the server that is told: loopback only, a password for clients and
// routes, and nothing tuned.
func (s *servers) options() *server.Options {
	o := &server.Options{
		ServerName: nodeName(s.Node), Host: host, Port: s.Port + s.Node, Username: user, Password: s.Password,
		Cluster: server.ClusterOpts{Name: "dyno-peer", Host: host, Port: s.Port + process.RaftOffset + s.Node,
			Username: user, Password: s.Password},
		JetStream: true, StoreDir: s.dir(s.Node), SyncAlways: s.Config.Sync == SyncAlways,
		NoSigs: true, // ours are handled where the program starts
	}
	for i := range serverCount {
		if i != s.Node {
			o.Routes = append(o.Routes, s.url("nats-route", i, process.RaftOffset))
		}
	}
	return o
}

// ServeNode is the whole life of a server process: it reads from in what it is told, and
// serves until ctx ends. The process is to end with it. A server that ends in order though
// its data are not to be kept has lost its parent, which would have killed it: it removes
// them. What the server says goes to standard error.
func ServeNode(ctx context.Context, in io.Reader) error {
	var s servers
	if err := json.NewDecoder(in).Decode(&s); err != nil || s.Config == nil {
		return fmt.Errorf("%w: a server process is started by `dyno-peers nats`: %v", loadgen.ErrUsage, err)
	}
	srv, err := server.NewServer(s.options())
	if err != nil {
		return fmt.Errorf("make server: %w", err)
	}
	srv.ConfigureLogger()
	go srv.Start()                         // it ends the process where it cannot serve
	_ = srv.ReadyForConnections(startWait) // one that is shut down while it starts would go on to make files
	<-ctx.Done()
	down := make(chan struct{})
	go func() {
		srv.Shutdown()
		close(down)
	}()
	select {
	case <-down:
	case <-time.After(shutWait):
		err = fmt.Errorf("the server did not shut down within %v", shutWait)
	}
	if !s.Config.Keep {
		_ = s.clear() // the last server to end succeeds
	}
	return err
}

// makeDir makes the data directory, or takes an empty one.
func (s *servers) makeDir() error {
	dir := s.Config.Dir
	names, err := os.ReadDir(dir)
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

// clear removes what the servers made, and the directory if it was made for them.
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
