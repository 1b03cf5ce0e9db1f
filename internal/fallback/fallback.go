// Package fallback records the features that the kernel or the file system lacks, and that a node works without.
//
// The code that falls back calls Note. A node logs each fallback once, and lists it in its status. Unlike the cases of
// package problem, a fallback never ends and does not affect the cluster's health. The record belongs to the process,
// as its kernel and its filter of system calls do, and holds at most one entry for each Feature.
package fallback

import (
	"log/slog"
	"sync/atomic"
)

// Feature is something that a node uses if its environment has it.
type Feature struct {
	name, effect string
	noted        atomic.Pointer[Fallback]
}

var features []*Feature

func define(name, effect string) *Feature {
	f := &Feature{name: name, effect: effect}
	features = append(features, f)
	return f
}

// The features, each with the effect of its absence.
var (
	DirectIO      = define("direct I/O", "the WAL and the scrub use the page cache")
	AsyncIO       = define("asynchronous I/O", "direct reads and writes run one at a time")
	Preallocation = define("preallocation", "the WAL cannot reserve its space before it writes")
	InPlaceWrites = define("writes in place", "the node keeps a margin of free space for its WAL")
	Holes         = define("hole punching", "the node frees space by copying segments")
	FileLeases    = define("file leases", "a large file is freed at once, which can delay commits")
	WriteBack     = define("early writeback", "each sync of a partition file has more to write")
	DiskSize      = define("the disk's size", "the node cannot warn before its disk is full")
	Cachestat     = define("cachestat", "finding cached pages takes more system calls")
	Mincore       = define("mincore", "the node does not read ahead, and charges the disk for each read that waited")
	NoWaitReads   = define("reads with RWF_NOWAIT", "a small cached read takes more system calls")
	HugePages     = define("huge pages", "a large write needs more disk requests")
	CgroupLimit   = define("the cgroup's memory limit", "the node may not know its limit unless GOMEMLIMIT is set")
	FileLimit     = define("the limit on open files", "the node assumes the lowest limit that it supports")
	TimerSlack    = define("timer slack", "the node uses more CPU time while it waits for the disk")
	UserTimeout   = define("TCP_USER_TIMEOUT", "a broken connection between nodes is noticed later")
	UnsentLimit   = define("TCP_NOTSENT_LOWAT", "a slow consumer holds more of the kernel's memory")
)

// Fallback describes a missing feature. It includes its texts, so that any version of dyno can show it.
type Fallback struct {
	Feature string `json:"feature"`
	Cause   string `json:"cause"`
	Effect  string `json:"effect"`
}

func (f Fallback) String() string { return f.Feature + " (" + f.Cause + "): " + f.Effect }

// Note records that the feature is missing, unless cause is nil. It keeps the first cause, and later calls cost only an
// atomic load.
func (f *Feature) Note(cause error) {
	if cause != nil && f.noted.Load() == nil {
		f.noted.CompareAndSwap(nil, &Fallback{f.name, cause.Error(), f.effect})
	}
}

// List returns the fallbacks of this process.
func List() (list []Fallback) {
	for _, f := range features {
		if noted := f.noted.Load(); noted != nil {
			list = append(list, *noted)
		}
	}
	return list
}

// Reporter passes the fallbacks to one node. It is safe for concurrent use.
type Reporter struct {
	log    *slog.Logger
	logged map[string]*atomic.Bool // by feature; the keys never change
}

// NewReporter returns a Reporter that has logged nothing.
func NewReporter(log *slog.Logger) *Reporter {
	r := &Reporter{log, map[string]*atomic.Bool{}}
	for _, f := range features {
		r.logged[f.name] = new(atomic.Bool)
	}
	return r
}

// List returns the fallbacks for the node's status. A nil Reporter has no fallbacks.
func (r *Reporter) List() []Fallback {
	if r == nil {
		return nil
	}
	return List()
}

// LogNew logs the fallbacks that the Reporter has not logged yet.
func (r *Reporter) LogNew() {
	for _, f := range r.List() {
		if !r.logged[f.Feature].Swap(true) {
			r.log.Info("falling back", "without", f.Feature, "cause", f.Cause, "effect", f.Effect)
		}
	}
}
