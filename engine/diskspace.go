package engine

import (
	"errors"
	"fmt"
	"path"
	"time"

	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/replica"
	"dyno/internal/problem"
	"dyno/wal"
)

// IsDiskFull reports whether an error of Open or Node.Err is due to a full disk. A node normally keeps serving from
// reserved space, but a snapshot of the file system or a thinly provisioned volume can void the reservation. The caller
// should close the node and call Open again.
func IsDiskFull(err error) bool {
	return hosting.IsDiskFull(err) || errors.Is(err, wal.ErrDiskFull) || errors.Is(err, replica.ErrDiskFull)
}

// spacePauseMax is the longest pause between two attempts to start on a full disk. Each attempt reads the whole WAL.
const spacePauseMax = time.Minute

// awaitSpace gives up the space that is held back for retention. It then waits until the free space has grown by a
// segment, or until the pause is over. Meanwhile the admin port reports the cause, and passes the liveness probe.
func awaitSpace(c Config, cause error, pause time.Duration) error {
	n, err := prepareNode(c)
	if err != nil {
		return err
	}
	n.life.SetProgress("waiting for free disk space: %v", cause)
	if n.lock() == nil { // the next attempt reports an error
		n.reserve.Release()
	}
	if err := n.listenAdmin(); err != nil {
		return errors.Join(err, n.Close())
	}
	n.logger.Error("the disk is too full to start: delete other files or snapshots, or enlarge the disk", "err", cause)
	for wanted := n.dir.Free() + n.cfg.WAL.SegmentBytes; pause > 0; pause -= time.Second {
		time.Sleep(time.Second)
		if free := n.dir.Free(); free < 0 || free >= wanted {
			break
		}
	}
	return n.Close()
}

// admitOversize implements multiraft.Config.AdmitOversize. It asks for room for one such entry from each worker, and
// for one more in the WAL's queue.
func (n *Node) admitOversize(bytes int) bool {
	free, err := n.cfg.FS.Free(path.Join(n.dir.Home(), datadir.WALDir))
	if needed := int64(n.workers()+1) * int64(bytes); err == nil && free < needed {
		err = fmt.Errorf("the batch has %d bytes, and needs %d bytes of free disk space", bytes, needed)
	}
	problem.Attempt(n.logger, problem.TaskFailing, "replicate a batch that exceeds a WAL segment", err)
	return err == nil && bytes <= entryBytesMax+pieceSlackBytes
}

// queueBytes is how much the Raft workers may have queued for the WAL. drainBytes is how much they may add in one pass
// over their mailboxes, for proposals and again for entries from peers. The sum must fit into the segment that is
// reserved for a full disk.
func (n *Node) queueBytes() int64 { return min(64<<20, n.cfg.WAL.SegmentBytes/2) }
func (n *Node) drainBytes() int64 { return n.cfg.WAL.SegmentBytes / 8 }
