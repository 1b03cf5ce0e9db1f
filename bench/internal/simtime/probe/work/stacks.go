package work

import (
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// stack holds the return addresses of a goroutine, from the innermost.
type stack [28]uintptr

// call is a function in a stack.
type call struct {
	pkg, name string
	line      string // such as dyno/wal/log.go:12
}

var callsByAddress = map[uintptr][]call{}

// calls returns the functions of a stack, from the innermost. It may be called only after the simulation.
func (s *stack) calls() (list []call) {
	for _, pc := range s {
		if pc == 0 {
			break
		}
		if callsByAddress[pc] == nil {
			callsByAddress[pc] = callsAt(pc)
		}
		list = append(list, callsByAddress[pc]...)
	}
	return list
}

// callsAt returns the function of a return address, preceded by the functions that were inlined there.
func callsAt(pc uintptr) (list []call) {
	frames := runtime.CallersFrames([]uintptr{pc, 0}) // it reports inlined calls only if another address follows
	for more := true; more; {
		var f runtime.Frame
		if f, more = frames.Next(); f.Function != "" {
			pkg, name := splitName(f.Function)
			list = append(list, call{pkg, displayName(pkg, name), f.File + ":" + strconv.Itoa(f.Line)})
		}
	}
	return list
}

// splitName separates the import path from the rest of a function's name.
func splitName(function string) (pkg, name string) {
	qualified, _, _ := strings.Cut(function, "[")
	slash := strings.LastIndexByte(qualified, '/') + 1
	last, name, _ := strings.Cut(function[slash:], ".")
	return function[:slash] + last, name
}

func (c call) inProbe() bool { return c.pkg == "main" || strings.HasPrefix(c.pkg, "dyno/bench/") }

func (c call) inBroker() bool { return strings.HasPrefix(c.pkg, "dyno/") && !c.inProbe() }

// passesOn reports whether the function only carries out a wait, a lock or a disk operation for its caller.
func (c call) passesOn() bool {
	switch c.pkg {
	case "runtime", "time", "sync", "dyno/internal/sleep", "dyno/internal/waits", "dyno/internal/iosched",
		"dyno/wal/vfs":
		return true
	}
	return c.inProbe()
}

// placeOf returns the function that is responsible for what a stack does. That is the innermost function of the broker
// that does more than pass the work on, or else the innermost function of a library.
func placeOf(calls []call) (place call) {
	for _, c := range calls {
		switch {
		case c.passesOn():
		case c.inBroker():
			return c
		case place.name == "":
			place = c
		}
	}
	return place
}

// namesOf lists the functions of the broker in a stack: its place, the callers of that place, and at last the functions
// that have passed the work on.
func namesOf(calls []call) []string {
	names := []string{placeOf(calls).name}
	for _, passing := range []bool{false, true} {
		for _, c := range calls {
			if c.inBroker() && c.passesOn() == passing && !slices.Contains(names, c.name) {
				names = append(names, c.name)
			}
		}
	}
	return names
}
