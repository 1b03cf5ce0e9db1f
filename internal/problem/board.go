// Package problem lets any part of a node report a lasting failure to the operator. The status page,
// `dyno cluster status`, the metric dyno_node_problems and the alerts all show the node's Board.
//
// A part reaches the Board through the node's logger, so each part that can log a failure can also report it. A state,
// such as a missing file, is reported with Raise and Clear. A loop that retries reports each result with Attempt. These
// functions take a lock and may log, so do not call them for each record. They do nothing if the logger has no Board.
//
// A Board is held in memory. After a restart, each part must find its problems again.
package problem

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
)

const (
	// Lasting is how long the attempts of an operation must keep failing before they count as a problem.
	Lasting = 10 * time.Second
	// Memory is how long a Board remembers an event, or a failed attempt that is not repeated.
	Memory = 2 * time.Minute
	// DetailsMax limits the cases of one kind that are described. The other cases are only counted.
	DetailsMax = 5
	// casesMax limits the cases of one kind that a Board holds. A Count of casesMax means "at least".
	casesMax = 10_000
	// detailBytesMax limits the description of one case.
	detailBytesMax = 500
)

// Board holds the current problems of one node. It is safe for concurrent use.
type Board struct {
	mu    sync.Mutex
	cases map[*Kind]map[string]entry // by subject
}

type entry struct {
	detail  string
	since   time.Time
	expires time.Time // zero if the entry stays until it is cleared
	shown   bool
}

func (e entry) expired(now time.Time) bool { return !e.expires.IsZero() && now.After(e.expires) }

// handler passes a Board on to all loggers that are derived from the logger of NewBoard.
type handler struct {
	slog.Handler
	board *Board
}

func (h handler) WithAttrs(a []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(a), h.board}
}
func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.board}
}

// NewBoard returns an empty Board, and a logger that writes to log and leads to the Board.
func NewBoard(log *slog.Logger) (*Board, *slog.Logger) {
	b := &Board{cases: map[*Kind]map[string]entry{}}
	return b, slog.New(handler{log.Handler(), b})
}

func boardOf(log *slog.Logger) *Board {
	if log == nil {
		return nil
	}
	h, _ := log.Handler().(handler)
	return h.board
}

// Raise shows a problem until Clear is called with the same kind and subject. The operator reads
// "Node 2: SUBJECT: ERROR". If err is nil, Raise clears the problem.
func Raise(log *slog.Logger, k *Kind, subject string, err error) { record(log, k, subject, err, 0, 0) }

// Note shows an event that has no end of its own, such as a refused request, for the duration Memory.
func Note(log *slog.Logger, k *Kind, subject string, err error) {
	record(log, k, subject, err, 0, Memory)
}

// Attempt records the result of an operation that is retried. The problem is shown once the attempts have failed for
// the duration Lasting. It ends with a nil error, or when there has been no attempt for the duration Memory.
func Attempt(log *slog.Logger, k *Kind, operation string, err error) {
	record(log, k, operation, err, Lasting, Memory)
}

// Round is like Attempt, for an operation that repeats as long as the node runs, at an interval that may exceed Memory.
// Only a nil error ends the problem.
func Round(log *slog.Logger, k *Kind, operation string, err error) {
	record(log, k, operation, err, Lasting, 0)
}

func record(log *slog.Logger, k *Kind, subject string, err error, delay, memory time.Duration) {
	b := boardOf(log)
	if b == nil || err == nil {
		Clear(log, k, subject)
		return
	}
	now, detail := time.Now(), subject+": "+err.Error()
	if len(detail) > detailBytesMax {
		detail = detail[:detailBytesMax] + "…"
	}
	detail = strings.Join(strings.FieldsFunc(strings.ToValidUTF8(detail, ""), unicode.IsControl), " ")

	b.mu.Lock()
	if b.cases[k] == nil {
		b.cases[k] = map[string]entry{}
	}
	e, known := b.cases[k][subject]
	if !known || e.expired(now) {
		e = entry{since: now}
	}
	begins := !e.shown && now.Sub(e.since) >= delay
	e.detail = detail
	e.shown = e.shown || begins
	e.expires = time.Time{}
	if memory > 0 {
		e.expires = now.Add(memory)
	}
	fits := known || len(b.cases[k]) < casesMax
	if fits {
		b.cases[k][subject] = e
	}
	b.mu.Unlock()

	if begins && fits {
		level := slog.LevelWarn
		if k.Critical {
			level = slog.LevelError
		}
		log.Log(context.Background(), level, "problem found", "kind", k.Name, "detail", detail)
	}
}

// Clear ends a problem. It does nothing if the problem does not exist.
func Clear(log *slog.Logger, k *Kind, subject string) {
	b := boardOf(log)
	if b == nil {
		return
	}
	b.mu.Lock()
	shown := b.cases[k][subject].shown
	delete(b.cases[k], subject)
	b.mu.Unlock()
	if shown {
		log.Info("problem ended", "kind", k.Name, "subject", subject)
	}
}

// Cases describes all current problems of one kind.
type Cases struct {
	*Kind
	Count   int
	Details []string // of the oldest DetailsMax cases
}

// List returns the current problems in the order of Kinds, and forgets expired problems. A nil Board has no problems.
func (b *Board) List() (list []Cases) {
	if b == nil {
		return nil
	}
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, k := range Kinds {
		maps.DeleteFunc(b.cases[k], func(_ string, e entry) bool { return e.expired(now) })
		shown := slices.DeleteFunc(slices.Collect(maps.Values(b.cases[k])), func(e entry) bool { return !e.shown })
		if len(shown) == 0 {
			continue
		}
		slices.SortFunc(shown, func(a, b entry) int {
			return cmp.Or(a.since.Compare(b.since), cmp.Compare(a.detail, b.detail))
		})
		c := Cases{Kind: k, Count: len(shown)}
		for _, e := range shown[:min(len(shown), DetailsMax)] {
			c.Details = append(c.Details, e.detail)
		}
		list = append(list, c)
	}
	return list
}
