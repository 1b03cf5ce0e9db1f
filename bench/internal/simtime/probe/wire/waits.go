package wire

// From joins the functions of a stack in the name of a part of a figure. The responsible function comes first.
const From = ", from "

// These are the kinds of waits beside the calls of the disk. A goroutine that waits for another goroutine counts only
// if simulated time passes meanwhile, which means that the other goroutine has waited too.
const (
	ForPeer  = "the network"
	ForTurn  = "a turn at the disk"
	ForTimer = "a timer or another goroutine"
)

// These are the roles that many clients share.
const Worker, Flusher = "a Raft worker", "the WAL's flusher"

// Dependency says that a role can wait for a kind of operation. Two commits are compared by their dependencies.
type Dependency struct {
	Role, Kind string
	// Place is the function that waits. If the role waits through a lock, Place is the function in which the holder
	// takes that lock.
	Place  string
	Locked bool `json:",omitempty"`
}

// Wait is the first occurrence of a dependency at one line of its place.
type Wait struct {
	Dependency
	Line string // such as dyno/wal/log.go:12
	// These fields list the functions of stacks, beginning with the responsible function. Holder and Waiter are the
	// stacks that take a lock.
	Operation      []string
	Holder, Waiter []string `json:",omitempty"`
	WaiterLine     string   `json:",omitempty"`
}

// Classes lists the classes of the I/O scheduler.
var Classes = []string{Commit, "metadata", "checkpoint", "consumer", "catch_up", "compaction", "reclaim", "repair",
	"sort", "scrub", Zeros, OtherClass}

// OtherClass holds the calls that pass no scheduler, and those of a class that is newer than the probe.
const Commit, Zeros, OtherClass = "commit", "zeros", "other"
