package kafka

import (
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/problem"
)

const (
	closeLogEvery    = 10 * time.Second // minimum interval between log lines with the same cause
	clientIDBytesMax = 100              // longer client ids are truncated in the log
)

// closeCauses holds the log text for each reason for closing a connection. Reasons without a text are not logged.
var closeCauses = [reasonCount]string{
	closedSlow:      "the request did not arrive in time",
	closedTooLarge:  "the request is too large",
	closedGarbage:   "the request cannot be decoded",
	closedVersion:   "the API or its version is not supported",
	closedNoReader:  "the client does not read its responses",
	closedUnacked:   "a Produce with acks=0 failed",
	closedLimit:     "there are too many connections; see limits.connections_max",
	closedHandshake: "the TLS handshake failed",

	closedNotLoggedIn:  "the client sent a request without logging in; this listener requires SASL",
	closedLoginTimeout: "the client did not finish its TLS handshake or its login in time",
	closedQuota:        "the client has exceeded its produce quota by more than five minutes",
	closedOverloaded:   "the client's Produce request has waited too long for an overloaded partition",
	closedSessionEnded: "the session or the client's certificate has expired, or the user or the CA was removed",
	closedUnencodable:  "the response has a string of more than 32,767 bytes, which the protocol does not allow",
}

// closeLog logs why the broker closed connections. It is rate-limited, so a client that reconnects in a loop cannot
// flood the log.
type closeLog struct {
	mu      sync.Mutex
	next    [reasonCount]time.Time // for each reason, the earliest time of the next log line
	skipped [reasonCount]int
}

// write logs that a connection was closed. The last argument holds the bytes received of the request that caused the
// close, without the length prefix. It may be empty.
func (l *closeLog) write(log *slog.Logger, why reason, client net.Conn, request []byte) {
	if log == nil || closeCauses[why] == "" {
		return
	}
	skipped, due := l.due(why)
	if !due {
		return
	}
	attrs := append([]any{"cause", closeCauses[why], "address", client.RemoteAddr().String()},
		describeRequest(request)...)
	if skipped > 0 {
		attrs = append(attrs, "not_logged", skipped)
	}
	log.Warn("closed a client's connection", attrs...)
	if why == closedLimit {
		problem.Note(log, problem.LimitReached, "accept a client's connection", errors.New(closeCauses[why]))
	}
}

// acceptFailed logs that a connection could not be accepted, for example because the process has no file descriptor
// left. It shares the rate limit of refused connections.
func (l *closeLog) acceptFailed(log *slog.Logger, err error) {
	if _, due := l.due(closedLimit); due && log != nil {
		log.Warn("cannot accept a client's connection; will retry", "err", err)
		problem.Note(log, problem.LimitReached, "accept a client's connection", err)
	}
}

// due reports whether the rate limit allows a log line now, and returns the number of lines suppressed in the meantime.
func (l *closeLog) due(why reason) (skipped int, due bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.Before(l.next[why]) {
		l.skipped[why]++
		return 0, false
	}
	skipped = l.skipped[why]
	l.skipped[why] = 0
	l.next[why] = now.Add(closeLogEvery)
	return skipped, true
}

// describeRequest returns log attributes for a request's API and client id. It returns nothing if the bytes are not a
// Kafka request, because the bytes of another protocol may contain a secret.
func describeRequest(request []byte) []any {
	d := dec{b: request}
	key, version := d.i16(), d.i16()
	if d.bad || kmsg.RequestForKey(key) == nil {
		return nil
	}
	attrs := []any{"api", kmsg.NameForKey(key), "version", version}
	d.i32() // correlation id
	if id := d.nullable(false); len(id) > 0 {
		attrs = append(attrs, "client", string(id[:min(len(id), clientIDBytesMax)]))
	}
	return attrs
}
