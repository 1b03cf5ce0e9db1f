// Package descriptors divides the process's limit on open files (RLIMIT_NOFILE) among the parts of a node.
//
// The division happens once, when the node starts. The storage gets its shares first, because a node that cannot open
// a file cannot serve any client. Client connections get the rest.
package descriptors

import (
	"math"
	"syscall"

	"dyno/internal/fallback"
)

// These are the descriptors that one unit of each user can hold. A file that has been used with direct I/O holds two.
const (
	// reserved covers the runtime, the listeners, admin connections, locks, the WAL's spare segments, the metadata,
	// the scrub, sorting, compaction and repairs.
	reserved = 56
	perPeer  = 8 // Raft's lanes, gossip and requests, in both directions
	// perWALSegment allows for a WAL of twice its budget, at which it has throttled the producers.
	perWALSegment = 2 * 2
	perCachedFile = 3 // the data, the index, and direct reads of the data
	// perReader is a file beyond the cache, and a shared segment.
	perReader = perCachedFile + 2
	// perStaged is the files that a partition writes. The other descriptor is for the partitions that the offloader
	// opens only for their checkpoints.
	perStaged = 3 + 1
	// perWriter is the files and the directory of one partition, for the offloader and for retention.
	perWriter = 2 * 4
)

const (
	// LimitMin is the lowest limit from which shares are derived. A node cannot keep to a lower limit.
	LimitMin = 256
	// These maximums apply if descriptors are plentiful. Concurrent writers can share one commit of the file system's
	// journal.
	cachedFilesMax, stagedMax, writersMax = 256, 4096, 8
)

// Limit returns the limit of this process. The Go runtime has raised it to the hard limit.
func Limit() int {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		fallback.FileLimit.Note(err)
		return LimitMin
	}
	return int(min(files.Cur, math.MaxInt32))
}

// Node describes a node whose descriptors are to be divided.
type Node struct {
	Limit, Peers int
	// Connections and WALSegments are what the node would use without a limit.
	Connections, WALSegments int
}

// Shares is the result of Divide. Each share is at least 1.
type Shares struct {
	Connections int // of clients
	WALSegments int // the segments in the WAL's budget
	CachedFiles int // the slots of store.Cache
	Readers     int // concurrent reads of records that have left the WAL
	Staged      int // the partitions that keep their files open during an offload
	Writers     int // the partitions that the offloader and retention each write at a time
}

// Divide returns shares that fit into the limit.
func Divide(n Node) Shares {
	limit := max(n.Limit, LimitMin)
	all := limit - reserved - min(n.Peers*perPeer, limit/4)
	share := func(sixteenths, each, most int) int { return max(1, min(all/16*sixteenths/each, most)) }
	s := Shares{
		WALSegments: share(4, perWALSegment, n.WALSegments), CachedFiles: share(2, perCachedFile, cachedFilesMax),
		Readers: share(1, perReader, n.Connections), Staged: share(3, perStaged, stagedMax),
		Writers: share(1, perWriter, writersMax),
	}
	s.Connections = max(1, min(all-s.sum(), n.Connections))
	s.Readers = min(s.Readers+(all-s.sum())/perReader, s.Connections) // readers get what the connections leave
	return s
}

// sum returns the descriptors that the shares take if all of them are used up.
func (s Shares) sum() int {
	return s.Connections + s.WALSegments*perWALSegment + s.CachedFiles*perCachedFile + s.Readers*perReader +
		s.Staged*perStaged + s.Writers*perWriter
}
