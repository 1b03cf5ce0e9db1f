package adminhttp

import (
	"bytes"
	"errors"
	"net/http"
	"runtime/trace"
	"sync"
	"time"
)

// Contention is sampled only during a profile request with ?seconds=N. The runtime then records one in every
// mutexFraction mutex events, and one blocking event for every blockRateNS nanoseconds spent blocked.
const (
	mutexFraction = 10
	blockRateNS   = 10_000
)

func rate(on bool, r int) int {
	if on {
		return r
	}
	return 0
}

// whileSampling returns a handler that enables contention sampling while h runs. It serves one request at a time.
func whileSampling(h http.Handler, set func(on bool)) http.HandlerFunc {
	var mu sync.Mutex
	return func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		set(true)
		defer set(false)
		h.ServeHTTP(w, r)
	}
}

// flightStart starts the flight recorder, which keeps the last few seconds of the execution trace. GET /debug/flight
// can then show what preceded a stall.
func (s *Server) flightStart(w http.ResponseWriter, _ *http.Request) {
	s.flightMu.Lock()
	defer s.flightMu.Unlock()
	if s.flight == nil {
		f := trace.NewFlightRecorder(trace.FlightRecorderConfig{MinAge: 5 * time.Second, MaxBytes: 16 << 20})
		if err := f.Start(); err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
			return
		}
		s.flight = f
	}
	writeOK(w, nil, 0)
}

var errNoFlight = errors.New("the flight recorder is off: POST /debug/flight/start first")

func (s *Server) flightDump(w http.ResponseWriter, _ *http.Request) {
	s.flightMu.Lock()
	defer s.flightMu.Unlock()
	if s.flight == nil {
		http.Error(w, errNoFlight.Error(), http.StatusConflict)
		return
	}
	var b bytes.Buffer
	if _, err := s.flight.WriteTo(&b); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(b.Bytes()) // an error means that the client has disconnected
}
