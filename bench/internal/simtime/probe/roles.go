package main

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/bench/internal/simtime/probe/work"
	"dyno/internal/waits"
)

// Package simtime removes this file from a commit that has no package waits.

func init() { observeRoles = func(w *work.Waits) { waits.Observe(newRoleObserver(w)) } }

// roleObserver passes the events of package waits on.
type roleObserver struct {
	waits    *work.Waits
	requests []string // the roles by API key
}

func newRoleObserver(w *work.Waits) *roleObserver {
	o := &roleObserver{waits: w}
	for key := range int16(kmsg.MaxKey + 1) {
		o.requests = append(o.requests, "a request of the type "+kmsg.NameForKey(key))
	}
	return o
}

func (o *roleObserver) TookRole(r waits.Role) {
	switch {
	case r == waits.Worker:
		o.waits.TookRole(wire.Worker)
	case r == waits.Flusher:
		o.waits.TookRole(wire.Flusher)
	case r >= 0 && int(r) < len(o.requests):
		o.waits.TookRole(o.requests[r])
	default:
		o.waits.TookRole("a client's connection")
	}
}

func (o *roleObserver) Locked(lock chan struct{}, wouldWait bool) {
	o.waits.Locked(reflect.ValueOf(lock).Pointer(), wouldWait)
}

func (o *roleObserver) Unlocked(lock chan struct{}) {
	o.waits.Unlocked(reflect.ValueOf(lock).Pointer())
}
