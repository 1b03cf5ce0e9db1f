package engine

import (
	"errors"
	"fmt"
	"math"
	"path"
	"time"

	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/replica"
	"dyno/internal/diskreserve"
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
	inodes := n.dir.ScarceInodes()
	if inodes.UsedUp() {
		cause = fmt.Errorf("all %d inodes of the file system are in use: %w", inodes.Total, cause)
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
		if inodes.UsedUp() && !n.dir.ScarceInodes().UsedUp() {
			break
		}
	}
	return n.Close()
}

// admitOversize implements multiraft.Config.AdmitOversize.
func (n *Node) admitOversize(bytes int) bool {
	free, err := n.cfg.FS.Free(path.Join(n.dir.Home(), datadir.WALDir))
	if needed := diskreserve.OversizeBytes(bytes, n.workers()); err == nil && free < needed {
		err = fmt.Errorf("the batch has %d bytes, and needs %d bytes of free disk space", bytes, needed)
	}
	problem.Attempt(n.logger, problem.TaskFailing, "replicate a batch that exceeds a WAL segment", err)
	return err == nil && bytes <= entryBytesMax+pieceSlackBytes
}

func (c *Config) reserves() diskreserve.Plan {
	return diskreserve.Plan{SegmentBytes: c.WAL.SegmentBytes}
}

// spareBytes implements multiraft.Config.SpareBytes.
func (n *Node) spareBytes() int64 { return n.cfg.reserves().SpareBytes(n.log.Room()) }

// compactionBytes implements reclaim.CleanerConfig.SpareBytes.
func (n *Node) compactionBytes() int64 {
	if !n.log.Full() {
		return math.MaxInt64
	}
	return n.cfg.reserves().CompactionBytes(n.log.Room(), n.log.HeldBack())
}
