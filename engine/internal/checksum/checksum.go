package checksum

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/repair"
	"dyno/engine/partition"
	"dyno/internal/crc32c"
	"dyno/internal/sleep"
)

// Checksum is the response of GET /checksum: the CRC32C of a replica's stored record batches in [From, To). All
// replicas of a partition hold the same bytes in the same generation, so their checksums of one range must be equal.
type Checksum struct {
	Node      ids.NodeID    `json:"node"`
	Topic     string        `json:"topic"`
	Partition ids.Partition `json:"partition"`
	From      ids.Offset    `json:"from"`
	To        ids.Offset    `json:"to"`
	Bytes     int64         `json:"bytes"`
	CRC32C    uint32        `json:"crc32c"`
	// Generation identifies the result of log compaction that was read, and increases with each change. It is 0 if
	// the partition was never compacted. See partition.Generation.First.
	Generation ids.LogIndex `json:"generation,omitempty"`
}

// checksumPiece is the number of bytes that checksumOf reads at a time.
const checksumPiece = 1 << 20

var (
	// errRangeNotHeld means that a replica does not hold the range or the generation that was requested.
	errRangeNotHeld = errors.New("offsets out of range")
	// errCompacted means that a new generation has replaced the batches while they were read.
	errCompacted = errors.New("checksum interrupted: log compaction has changed the partition")
)

// batchReader is the part of a replica that a checksum needs.
type batchReader interface {
	Generation() partition.Generation
	Offsets() partition.Offsets
	Read(partition.ReadArgs) (partition.ReadResult, error)
}

// checksumOf returns the checksum of the batches in the offset range [from, to). Both offsets must be batch boundaries.
// If from is negative, the range begins at the log start. If to is negative, the range ends at the high watermark. The
// read stops early if ctx ends, or if log compaction changes a batch. If partBytes is not 0, the range ends early after
// about that many bytes, and errCompacted comes with a complete checksum.
func checksumOf(ctx context.Context, h batchReader, from, to ids.Offset, partBytes int64) (Checksum, error) {
	generation, o := h.Generation(), h.Offsets()
	if from < 0 {
		from = o.LogStart
	}
	if to < 0 {
		to = o.HighWatermark
	}
	sum := Checksum{From: from, To: to, Generation: generation.First}
	if from < o.LogStart || to > o.HighWatermark {
		return sum, fmt.Errorf("%w: [%d, %d) was requested, and the replica holds [%d, %d)", errRangeNotHeld, from, to,
			o.LogStart, o.HighWatermark)
	}
	for at := from; at < to; {
		if ctx.Err() != nil {
			return sum, context.Cause(ctx)
		} else if partBytes > 0 && sum.Bytes >= partBytes {
			sum.To = at
			break
		}
		res, err := h.Read(partition.ReadArgs{Offset: at, MaxBytes: checksumPiece, One: true})
		switch {
		case partBytes == 0 && h.Generation().First != generation.First:
			return sum, errCompacted
		case err != nil:
			return sum, err
		case len(res.Batches) == 0: // the next batch is not visible yet
			return sum, fmt.Errorf("%w: the replica returns no batch at offset %d", errRangeNotHeld, at)
		}
		for _, b := range res.Batches {
			base, end := partition.BatchRange(b)
			if base >= to {
				at = to
				break
			}
			sum.CRC32C = crc32c.Update(sum.CRC32C, b)
			sum.Bytes += int64(len(b))
			at = end
		}
	}
	if h.Generation().First != generation.First {
		return sum, errCompacted
	}
	return sum, nil
}

// awaitChecksum is like checksumOf, but first waits for the replica to reach the end of the range and the generation.
// The result may belong to a later generation.
func awaitChecksum(ctx context.Context, h batchReader, from, to ids.Offset, generation ids.LogIndex,
	partBytes int64) (Checksum, error) {
	limited, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for (h.Offsets().HighWatermark < to || h.Generation().First < generation) && sleep.For(limited, catchUpPoll) {
	}
	if has := h.Generation().First; has < generation {
		return Checksum{}, fmt.Errorf("%w: generation %d was requested, and the replica has generation %d",
			errRangeNotHeld, generation, has)
	}
	return checksumOf(ctx, h, from, to, partBytes)
}

// A checksum request waits up to catchUpTimeout for the replica to reach the end of the requested range. An in-sync
// replica needs much less time than that.
const (
	catchUpTimeout = 5 * time.Second
	catchUpPoll    = 10 * time.Millisecond
)

// checked is the response of GET /checksum. If the replica is damaged, the response has no valid checksum.
type checked struct {
	Checksum
	Damage []admin.Damage `json:"damage,omitempty"`
	// Changed means that log compaction has changed the partition while a part was read. The checksum is complete, but
	// may belong to two generations.
	Changed bool `json:"changed,omitempty"`
}

// Handler serves the checksums of one node's replicas.
type Handler struct {
	Node     ids.NodeID
	Replicas *hosting.Manager
	Repairer *repair.Repairer
}

// findDamage lists all damage of a replica, which is nil if it is not open. An open replica is read from the disk.
func (n Handler) findDamage(ctx context.Context, h *hosting.Replica, topic string, p ids.Partition) ([]admin.Damage,
	error) {
	if h != nil {
		return n.Repairer.Verify(ctx, h)
	}
	return slices.DeleteFunc(n.Repairer.Damage(), func(d admin.Damage) bool {
		return d.Topic != topic || d.Partition != p
	}), nil
}

// ServeHTTP handles GET /checksum?topic=T&partition=N[&from=O&to=O][&generation=G][&part=BYTES][&damage=1]. With the
// last parameter, the node first looks for damage on its disk, and starts to repair what it finds. With part, the range
// ends early after about that many bytes. Without part, the status is 412 if log compaction has interrupted the
// checksum.
func (n Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	number := func(name string, missing int64) int64 {
		v := r.FormValue(name)
		if v == "" {
			return missing
		}
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil || n < 0 {
			return -2
		}
		return n
	}
	p := number("partition", -2)
	from := number("from", -1)
	to := number("to", -1)
	generation := number("generation", 0)
	part := number("part", 0)
	badPartition := r.FormValue("topic") == "" || p < 0 || p > math.MaxInt32
	badRange := from < -1 || to < -1 || part < 0
	if badPartition || badRange || generation < 0 {
		http.Error(w, "want topic=NAME and partition=N, and from and to as offsets", http.StatusBadRequest)
		return
	}
	h := n.Replicas.Directory.ByName(r.FormValue("topic"), ids.Partition(p))
	if r.FormValue("damage") == "1" {
		damage, err := n.findDamage(r.Context(), h, r.FormValue("topic"), ids.Partition(p))
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		} else if len(damage) > 0 {
			writeJSON(w, checked{Checksum: Checksum{Node: n.Node}, Damage: damage})
			return
		}
	}
	if h == nil {
		http.Error(w, fmt.Sprintf("node %d holds no replica of %s-%d", n.Node, r.FormValue("topic"), p),
			http.StatusNotFound)
		return
	}
	sum, err := awaitChecksum(r.Context(), h, ids.Offset(from), ids.Offset(to), ids.LogIndex(generation), part)
	sum.Node = n.Node
	sum.Topic = h.Name
	sum.Partition = h.Number
	if part > 0 && errors.Is(err, errCompacted) {
		writeJSON(w, checked{Checksum: sum, Changed: true})
		return
	} else if err != nil {
		code := http.StatusInternalServerError
		if errors.Is(err, errRangeNotHeld) {
			code = http.StatusConflict
		} else if errors.Is(err, errCompacted) {
			code = http.StatusPreconditionFailed
		}
		http.Error(w, err.Error(), code)
		return
	}
	writeJSON(w, sum)
}

func writeJSON(w http.ResponseWriter, value any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(value) // an error means that the client has disconnected
}
