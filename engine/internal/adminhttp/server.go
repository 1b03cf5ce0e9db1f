package adminhttp

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"runtime/trace"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/events"
	"dyno/engine/internal/backend"
	"dyno/engine/internal/controller"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/diagnosis"
	"dyno/engine/internal/health"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/leadership"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/membership"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/peers"
	"dyno/engine/internal/reclaim"
	"dyno/engine/internal/repair"
	"dyno/engine/internal/usage"
	"dyno/engine/kafka"
	"dyno/engine/multiraft"
	"dyno/engine/variants"
	"dyno/internal/access"
	"dyno/internal/fallback"
	"dyno/internal/httplimit"
	"dyno/internal/problem"
	"dyno/internal/tlsconn"
)

// Config holds the node components that the admin server can use from the beginning of startup.
type Config struct {
	Dir        *datadir.Dir
	Life       *lifecycle.State
	Meta       *metastore.Store
	View       *health.View
	Replicas   *hosting.Manager
	Peers      *peers.Peers // nil for a single node
	Members    *membership.Manager
	Rebalancer *controller.Rebalancer
	Events     *events.Queue
	// Damage lists the records that the node's replicas cannot read. It is also called during startup. Nil means none.
	Damage func() []Damage
	Guard  *access.Guard // checks the logins and permissions of operators; nil allows everything
	TLS    *tls.Config   // nil for plain HTTP
	// Problems holds the problems that the parts of the node have reported.
	Problems     *problem.Board
	Fallbacks    *fallback.Reporter
	Certificates *tlsconn.Watch
	Version      string
	Settings     map[string]string // the settings that must agree on all nodes, except the broker configs
}

// Parts holds the node components that the HTTP endpoints report on. All fields are set only once the node has started.
type Parts struct {
	Config
	KafkaAddr, AdminAddr string

	Storage      *hosting.Storage
	Raft         *multiraft.Manager
	Kafka        *kafka.Server
	Backend      *backend.Backend
	Groups       *backend.Groups
	Leadership   *leadership.Loop
	Readiness    *leadership.Readiness
	Offloader    *reclaim.Offloader
	OffloadLoop  *reclaim.Loop
	Repairer     *repair.Repairer
	Retention    *reclaim.Retention
	Cleaner      *reclaim.Cleaner
	Eraser       *reclaim.Eraser
	Transactions *backend.Transactions
	ClockJumps   *atomic.Int64
	Usage        func() *usage.Report
	Variant      *variants.Produce
	Experiment   bool // the node runs with an experimental configuration

	diskMeter diskMeter
}

// Server is the admin HTTP server of one node.
type Server struct {
	Config
	Addr net.Addr

	parts    atomic.Pointer[Parts] // set by Attach
	http     *http.Server
	served   chan struct{} // closed when the accept loop has ended
	flightMu sync.Mutex    // guards flight
	flight   *trace.FlightRecorder
	close    sync.Once
	closeErr error

	meter        meter
	sampler      *lifecycle.Loop // samples the meter; set by Attach
	peersStarted atomic.Bool
	gathering    atomic.Bool // A slow computation of the health is shared, however old it is.

	healthMu    sync.Mutex               // guards the fields below
	health      func() *diagnosis.Health // computes the result once, and makes other callers wait for it
	healthAt    time.Time
	healthReady bool // the node was ready at healthAt
}

// Listen starts to serve on l, which the Server then owns.
func Listen(l net.Listener, cfg Config) *Server {
	s := &Server{Config: cfg, Addr: l.Addr(), served: make(chan struct{})}
	s.http = httplimit.NewServer(s.mux())
	if cfg.TLS != nil {
		l = tls.NewListener(l, cfg.TLS)
		s.http.ErrorLog = log.New(io.Discard, "", 0) // Each failed handshake would otherwise write a line.
		s.http.ConnState = s.followTrust
	}
	go func() {
		defer close(s.served)
		_ = s.http.Serve(l) // returns ErrServerClosed after Close
	}()
	return s
}

// followTrust lets the port's Trust follow each HTTPS connection, and log a refused certificate.
func (s *Server) followTrust(nc net.Conn, state http.ConnState) {
	c, trust := nc.(*tls.Conn), s.Certificates.Trust("admin_tls")
	switch state {
	case http.StateActive:
		trust.Track(c, nil)
	case http.StateClosed:
		trust.Forget(c)
		_ = trust.LogRefusal(c.RemoteAddr().String(), c.Handshake()) // Handshake repeats its first result.
	}
}

// Attach enables the routes that depend on a fully started node.
func (s *Server) Attach(p *Parts) {
	last := time.Now()
	p.diskMeter.add(p.diskSample())
	s.sampler = lifecycle.Every(sampleInterval, func(context.Context) {
		s.meter.sample(p, time.Since(last))
		p.diskMeter.add(p.diskSample())
		last = time.Now()
	})
	s.parts.Store(p)
}

// Close stops the server. Requests in progress get one second to finish. Close is idempotent.
func (s *Server) Close() error {
	s.close.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if err := s.http.Shutdown(ctx); err != nil {
			s.closeErr = s.http.Close()
		}
		<-s.served
		if s.sampler != nil {
			_ = s.sampler.Close() // never fails
		}
		s.flightMu.Lock()
		defer s.flightMu.Unlock()
		if s.flight != nil {
			s.flight.Stop()
		}
	})
	return s.closeErr
}

// writeOK responds with "ok" if err is nil. Otherwise it responds with the error text and the given status code.
func writeOK(w http.ResponseWriter, err error, code int) {
	if err != nil {
		http.Error(w, err.Error(), code)
		return
	}
	fmt.Fprintln(w, "ok")
}

func writeJSON(w http.ResponseWriter, value any) {
	w.Header().Set("Content-Type", "application/json")
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	_ = enc.Encode(value) // an error means that the client has disconnected
}
