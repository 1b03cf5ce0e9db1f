package gossip

import (
	"context"
	"errors"
	"log"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// logs rate-limits warnings to one a minute for each message and cause. It also receives memberlist's log output.
type logs struct {
	log    *slog.Logger
	closed atomic.Bool // memberlist's timers may still log after it has shut down

	mu   sync.Mutex
	last map[logged]time.Time // guarded by mu
}

type logged struct {
	what string
	why  error // a sentinel error, or nil for any other error
}

const logEvery = time.Minute

func newLogs(log *slog.Logger) *logs { return &logs{log: log, last: map[logged]time.Time{}} }

// warn logs err as a warning. The log message (the first argument) must be a constant. args are slog keys and values.
func (l *logs) warn(what string, err error, args ...any) {
	key := logged{what: what}
	for _, why := range []error{ErrForeignCluster, ErrMalformed, ErrLimit} {
		if errors.Is(err, why) {
			key.why = why
		}
	}
	if l.allow(key) {
		l.log.Warn("gossip: "+what, append(args, "err", err)...)
	}
}

// allow reports whether the message s may be logged now, which is once per logEvery. If so, it records the time.
func (l *logs) allow(s logged) bool {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if at, ok := l.last[s]; ok && now.Sub(at) < logEvery {
		return false
	}
	l.last[s] = now
	return true
}

// logger returns the logger to which memberlist writes.
func (l *logs) logger() *log.Logger { return log.New(l, "", 0) }

// close discards all further output of memberlist.
func (l *logs) close() { l.closed.Store(true) }

// Write implements io.Writer. It receives one log line of memberlist, such as "[WARN] memberlist: Refuting a suspect
// message (from: …)". The log level is lowered by one, because gossip is only a hint to this node. Above debug level,
// each kind of line is logged at most once a minute.
func (l *logs) Write(line []byte) (int, error) {
	level, text := parse(strings.TrimSpace(string(line)))
	enabled := !l.closed.Load() && l.log.Enabled(context.Background(), level)
	if enabled && (level == slog.LevelDebug || l.allow(logged{what: logKey(text)})) {
		l.log.Log(context.Background(), level, "memberlist: "+text)
	}
	return len(line), nil
}

// parse splits a log line of memberlist into its level and its text. It returns the level lowered by one.
func parse(line string) (slog.Level, string) {
	level, text, _ := strings.Cut(line, " ")
	text = strings.TrimPrefix(text, "memberlist: ")
	switch level {
	case "[DEBUG]", "[INFO]":
		return slog.LevelDebug, text
	case "[WARN]":
		return slog.LevelInfo, text
	case "[ERR]", "[ERROR]":
		return slog.LevelWarn, text
	}
	return slog.LevelWarn, line
}

// logKey returns the constant prefix of a memberlist log line, which identifies the kind of message.
func logKey(text string) string {
	if at := strings.IndexAny(text, "0123456789:('\""); at >= 0 {
		return text[:at]
	}
	return text
}
