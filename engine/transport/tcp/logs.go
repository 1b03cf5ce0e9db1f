package tcp

import (
	"log/slog"
	"sync"
	"time"
)

// logs rate-limits warnings to one a minute for each message and cause, because a faulty peer repeats its fault.
// Messages and causes are constants, so the map stays small.
type logs struct {
	log *slog.Logger

	mu   sync.Mutex
	last map[logged]time.Time // guarded by mu
}

type logged struct {
	what string
	why  error // a sentinel error
}

const logEvery = time.Minute

func newLogs(log *slog.Logger) logs { return logs{log: log, last: map[logged]time.Time{}} }

// warn logs err as a warning. The log message (the first argument) must be a constant. args are slog keys and values.
func (l *logs) warn(what string, err error, args ...any) {
	key, now := logged{what, reasonOf(err)}, time.Now()
	l.mu.Lock()
	at, ok := l.last[key]
	if ok && now.Sub(at) < logEvery {
		l.mu.Unlock()
		return
	}
	l.last[key] = now
	l.mu.Unlock()
	l.log.Warn(what, append(args, "err", err)...)
}
