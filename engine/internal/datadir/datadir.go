package datadir

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/metadata"
	"dyno/wal"
	"dyno/wal/vfs"
)

// These are the format versions of a data directory. A dyno binary refuses a directory with a newer version than it
// knows, because it would misinterpret the contents.
const (
	FormatFirst = 1
	// FormatRejoined marks a node that has rejoined without its WAL. An older dyno would open the damaged WAL.
	FormatRejoined = 2
	// FormatLeases marks a cluster with leases. An older dyno would vote while a leader holds a lease.
	FormatLeases = 3
	// FormatRecovered marks a node whose metadata group was recreated by a forced recovery. An older dyno would contact
	// the group's former members.
	FormatRecovered = 4
)

// These are the names in a data directory. MetaFile is in the data directory itself, and the subdirectories are in the
// directory that Dir.Home returns.
const (
	MetaFile      = "meta.json"
	WALDir        = "wal"
	PartitionsDir = "partitions"
	MetadataDir   = "metadata"
)

// These errors describe an unusable data directory. They come wrapped in an error that tells the operator what to do.
var (
	ErrUnformatted = errors.New("data directory is not formatted")
	ErrForeign     = errors.New("data directory belongs to another node or cluster")
	ErrNewer       = errors.New("data directory was written by a newer dyno")
	ErrWiped       = errors.New("data directory lost its log")
	ErrFormatted   = errors.New("data directory is already formatted")
)

// Meta is the content of meta.json.
type Meta struct {
	Format    int        `json:"format"`
	ClusterID string     `json:"cluster_id"`
	NodeID    ids.NodeID `json:"node_id"`
	// Directory is the random id of this data directory. If a node returns with a different id, it has lost its Raft
	// votes and its records.
	Directory string `json:"directory"`
	// Rejoin means that the cluster knows the node, but the node has no WAL. The node must be readmitted before it
	// takes part in any group. The field is cleared when the node has registered.
	Rejoin bool `json:"rejoin,omitempty"`
	// Leases means that a partition's leader may serve reads without a quorum while it holds a lease.
	Leases bool `json:"leases,omitempty"`
	// Life is the number of damaged WALs that the node has abandoned in this directory; see Dir.Home.
	Life int `json:"life,omitempty"`
	// Place describes the node's replica of the metadata group after a readmission or a forced recovery. If Place is
	// nil, the node is an initial member of the metadata group.
	Place *Membership `json:"place,omitempty"`
	// Loss says why the node last had to give up a WAL.
	Loss *Loss `json:"loss,omitempty"`
	// Identity is a copy of the cluster's identity in the metadata. An older dyno ignores the field, and may drop it.
	Identity Identity `json:"identity,omitzero"`
}

// Loss describes a WAL that has lost synced data.
type Loss struct {
	Directory string `json:"directory"` // the directory id under which the WAL was used
	Cause     string `json:"cause"`
	// Witness is the node that has shown a rollback.
	Witness ids.NodeID `json:"witness,omitempty"`
}

// RolledBack reports whether the current WAL opens, but is known to have lost synced data.
func (m *Meta) RolledBack() bool { return m.Loss != nil && m.Loss.Directory == m.Directory }

// Membership describes the node's new replica of the metadata group after a readmission or a forced recovery.
type Membership struct {
	Replica ids.ReplicaID `json:"replica"`
	// Index is the index of the metadata entry that created the replica. Members holds the group's members as of that
	// entry, because an older metadata image does not list the replica.
	Index   ids.LogIndex       `json:"index"`
	Members []metadata.Replica `json:"members"`
	// Initial holds the members that the metadata group had when it was created.
	Initial []metadata.Replica `json:"initial"`
	// Since is the first replica id allocated after the last forced recovery, or 0 if there has been no recovery.
	Since ids.ReplicaID `json:"since,omitempty"`
}

// version returns the oldest format version that supports all fields that are set in m.
func (m *Meta) version() int {
	switch {
	case m.Place != nil && m.Place.Since > 0:
		return FormatRecovered
	case m.Leases:
		return FormatLeases
	case m.Rejoin || m.Life > 0 || m.Place != nil:
		return FormatRejoined
	}
	return FormatFirst
}

// Dir is an open data directory. It is safe for concurrent use.
type Dir struct {
	oldSpace atomic.Pointer[oldSpace] // see OldBytes

	FS        vfs.FS
	Path      string
	Node      ids.NodeID
	ClusterID string

	update sync.Mutex // serializes Update, including the file write; readers do not take the lock
	meta   atomic.Pointer[Meta]
}

// Open reads a data directory and checks that it belongs to the given cluster and node. The cluster is not checked if
// clusterID is empty, and the node is not checked if node is 0. Errors: ErrUnformatted, ErrNewer, ErrForeign, ErrWiped.
func Open(disk vfs.FS, dir, clusterID string, node ids.NodeID) (*Dir, error) {
	m, err := ReadMeta(disk, dir)
	if err != nil {
		return nil, err
	}
	const advice = "correct --data, or format an empty directory"
	if clusterID != "" && clusterID != m.ClusterID {
		return nil, fmt.Errorf("%w: %s belongs to cluster %q, but the configuration says %q; %s",
			ErrForeign, dir, m.ClusterID, clusterID, advice)
	}
	if node != 0 && node != m.NodeID {
		return nil, fmt.Errorf("%w: %s belongs to node %d, but the configuration says %d; %s",
			ErrForeign, dir, m.NodeID, node, advice)
	}
	d := &Dir{FS: disk, Path: dir, Node: m.NodeID, ClusterID: m.ClusterID}
	d.meta.Store(&m)
	names, err := disk.List(path.Join(d.Home(), WALDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the WAL: %w", err)
	}
	if !slices.ContainsFunc(names, func(name string) bool { return name != "LOCK" }) {
		return nil, fmt.Errorf("%w: %s is formatted, but its WAL is missing; restore it, or, if the node has peers, "+
			"move the directory aside and run: %s", ErrWiped, dir, d.RejoinCommand())
	}
	return d, nil
}

// Lock locks the directory against other processes. Error: vfs.ErrLocked.
func (d *Dir) Lock() (io.Closer, error) {
	lock, err := d.FS.Lock(path.Join(d.Path, "LOCK"))
	if err != nil {
		return nil, fmt.Errorf("data directory %s: %w: another dyno has it open", d.Path, err)
	}
	return lock, nil
}

// Meta returns the current content of meta.json. The caller must not modify the result.
func (d *Dir) Meta() *Meta { return d.meta.Load() }

// Update calls the change function on the content of meta.json and makes the result durable. If the function increases
// Meta.Life, Update first creates an empty WAL in the new home directory.
func (d *Dir) Update(change func(*Meta)) error {
	d.update.Lock()
	defer d.update.Unlock()
	next := *d.Meta()
	change(&next)
	if next.Life != d.Meta().Life {
		for holdsData(d.FS, home(d.Path, next.Life)) { // meta.json is older than that directory
			next.Life++
		}
		if err := createHome(d.FS, home(d.Path, next.Life)); err != nil {
			return fmt.Errorf("create an empty WAL: %w", err)
		}
	}
	next.Format = next.version()
	if err := writeMeta(d.FS, d.Path, MetaFile, &next); err != nil {
		return err
	}
	d.meta.Store(&next)
	_ = writeMeta(d.FS, d.Path, metaCopyFile, &next) // Mend retries
	return nil
}

// Home returns the directory that holds the WAL, the partitions and the metadata snapshot. A damaged WAL stays in place
// for inspection, and the node continues in a new subdirectory.
func (d *Dir) Home() string { return home(d.Path, d.Meta().Life) }

func home(dir string, life int) string {
	if life == 0 {
		return dir
	}
	return path.Join(dir, fmt.Sprintf("life-%d", life))
}

// Free returns the free bytes of the directory's disk, or -1 if they are unknown.
func (d *Dir) Free() int64 {
	free, err := d.FS.Free(d.Path)
	if err != nil {
		return -1
	}
	return free
}

// Size returns the capacity in bytes of the directory's disk, or -1 if it is unknown.
func (d *Dir) Size() int64 {
	if fs, ok := d.FS.(vfs.Sizer); ok {
		if size, err := fs.Size(d.Path); err == nil {
			return size
		}
	}
	return -1
}

// OldLogs returns how many of the damaged WALs that the node has abandoned are still in the directory.
func (d *Dir) OldLogs() (count int) {
	for life := range d.Meta().Life {
		if names, _ := d.FS.List(path.Join(home(d.Path, life), WALDir)); len(names) > 0 {
			count++
		}
	}
	return count
}

// ClusterName returns the name that nodes compare when they connect. If leases are enabled, the name is the cluster id
// plus a suffix, so nodes with and without leases refuse each other. This is needed because leases rely on every voter
// keeping its promise not to vote (replica/lease.go). The suffix is unambiguous because a cluster id has no space.
func (d *Dir) ClusterName() string {
	if d.Meta().Leases {
		return d.ClusterID + " with leases"
	}
	return d.ClusterID
}

// RejoinCommand returns the shell command that formats a new data directory with which this node can rejoin.
func (d *Dir) RejoinCommand() string {
	flags := "--rejoin"
	if d.Meta().Leases {
		flags += " --leases"
	}
	return fmt.Sprintf("dyno format %s --data %s --cluster-id %s --node-id %d", flags, d.Path, d.ClusterID, d.Node)
}

// Format creates the data directory that m describes, with a new directory id. Errors: ErrFormatted,
// lifecycle.ErrConfig.
func Format(disk vfs.FS, dir string, m Meta) error {
	if m.ClusterID == "" || strings.ContainsAny(m.ClusterID, " \t\n/") || m.NodeID <= 0 {
		return fmt.Errorf("%w: format needs a cluster id without spaces and slashes, and a node id above 0",
			lifecycle.ErrConfig)
	}
	if err := mkdirDurable(disk, dir); err != nil {
		return fmt.Errorf("format %s: %w", dir, err)
	}
	lock, err := disk.Lock(path.Join(dir, "LOCK"))
	if err != nil {
		return fmt.Errorf("format %s: %w", dir, err)
	}
	defer lock.Close()
	if old, err := ReadMeta(disk, dir); err == nil {
		if _, err := disk.Stat(path.Join(dir, MetaFile)); errors.Is(err, fs.ErrNotExist) {
			_ = writeMeta(disk, dir, MetaFile, &old) // for the next run of a script that formats if the file is missing
		}
		return fmt.Errorf("%w: %s is node %d of cluster %q; choose an empty directory",
			ErrFormatted, dir, old.NodeID, old.ClusterID)
	} else if !errors.Is(err, ErrUnformatted) {
		return err
	}
	if holdsData(disk, dir) {
		return fmt.Errorf("%w: %s holds the data of a node, but lacks %s; restore that file, or choose an "+
			"empty directory", ErrFormatted, dir, MetaFile)
	}
	if err := createHome(disk, dir); err != nil {
		return fmt.Errorf("format %s: %w", dir, err)
	}
	m.Directory = NewID()
	m.Format = m.version()
	return writeMeta(disk, dir, MetaFile, &m)
}

// createHome creates an empty WAL and the node's other subdirectories in home. If an interrupted earlier attempt left a
// WAL behind, createHome deletes that WAL, which cannot have held any record.
func createHome(disk vfs.FS, home string) error {
	if err := disk.RemoveAll(path.Join(home, WALDir)); err != nil {
		return err
	}
	for _, d := range []string{WALDir, PartitionsDir, MetadataDir} {
		if err := disk.MkdirAll(path.Join(home, d)); err != nil {
			return err
		}
	}
	// The node chooses its segment size when it starts, so any segment that this WAL prepares has the minimum size.
	log, err := wal.Open(wal.Options{FS: disk, Dir: path.Join(home, WALDir), SegmentBytes: 64 << 10})
	if err != nil {
		return err
	}
	return log.Close()
}

// NewID returns a random value for Meta.Directory.
func NewID() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails; see crypto/rand
	return hex.EncodeToString(b[:])
}

// writeMeta writes m to meta.json or to its copy.
func writeMeta(disk vfs.FS, dir, name string, m *Meta) error {
	b, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return fmt.Errorf("write %s: %w", MetaFile, err)
	}
	return WriteFile(disk, dir, name, append(b, '\n'))
}

func readMeta(disk vfs.FS, dir, name string) (Meta, error) {
	var m Meta
	b, err := ReadFile(disk, path.Join(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return m, fmt.Errorf("%w: run: dyno format --data %s --cluster-id ID --node-id N", ErrUnformatted, dir)
	}
	if err != nil {
		return m, fmt.Errorf("read %s: %w", MetaFile, err)
	}
	if err := json.Unmarshal(b, &m); err != nil {
		return m, fmt.Errorf("%w: %s in %s cannot be read: %v", ErrForeign, MetaFile, dir, err)
	}
	if m.Format > FormatRecovered {
		return m, fmt.Errorf("%w: %s has format %d, and this dyno reads formats up to %d; start the newer dyno",
			ErrNewer, dir, m.Format, FormatRecovered)
	}
	identified := m.ClusterID != "" && m.NodeID > 0 && m.Directory != ""
	if m.Format < FormatFirst || !identified || m.Life < 0 {
		return m, fmt.Errorf("%w: %s in %s lacks the cluster id or the node id", ErrForeign, MetaFile, dir)
	}
	return m, nil
}
