package work

import (
	"cmp"
	"runtime"
	"strings"
)

// Amounts holds a quantity of work.
type Amounts []amount

// amount belongs either to a function with counters or to a stack that allocates.
type amount struct {
	function *function
	stack    *[12]uintptr
	n        int64
}

// Compare orders two numbers of statements.
func (a Amounts) Compare(b Amounts) int { return cmp.Compare(a.total(), b.total()) }

func (a Amounts) total() (n int64) {
	for _, x := range a {
		n += x.n
	}
	return n
}

// ByFunction may be called only after the simulation.
func (a Amounts) ByFunction() map[string]float64 {
	out := map[string]float64{}
	for _, x := range a {
		if x.function != nil {
			out[x.function.displayName()] += float64(x.n)
		} else if name := ownerOf(x.stack); name != "" {
			out[name] += float64(x.n)
		}
	}
	return out
}

// frame is what a return address says about the owner of an allocation.
type frame struct {
	name     string
	decisive bool // the frame belongs to the broker or, if it has no name, to the clients or the model
}

var frames = map[uintptr]frame{}

// ownerOf returns the innermost function of the broker in a stack, or else the innermost function of a library. It
// returns "" for an allocation of the clients, the model or the runtime.
func ownerOf(stack *[12]uintptr) (library string) {
	for _, pc := range stack {
		f, ok := frames[pc]
		if !ok {
			f = frameAt(pc)
			frames[pc] = f
		}
		if f.decisive {
			return f.name
		}
		library = cmp.Or(library, f.name)
	}
	return library
}

func frameAt(pc uintptr) (library frame) {
	inlined := runtime.CallersFrames([]uintptr{pc, 0}) // it reports inlined calls only if another address follows
	for more := true; more; {
		var f runtime.Frame
		f, more = inlined.Next()
		switch pkg, name := splitName(f.Function); {
		case isHarness(pkg, f.File, name):
			return frame{"", true}
		case strings.HasPrefix(pkg, "dyno/"):
			return frame{displayName(pkg, name), true}
		case library.name == "" && isLibrary(pkg):
			library.name = displayName(pkg, name)
		}
	}
	return library
}

// isLibrary reports whether a package is known and is not a part of the Go runtime.
func isLibrary(pkg string) bool {
	return pkg != "" && pkg != "runtime" && !strings.HasPrefix(pkg, "internal/")
}
