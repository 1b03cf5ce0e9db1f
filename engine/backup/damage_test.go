package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"dyno/engine/backup"
	"dyno/internal/simtest"

	"github.com/twmb/franz-go/pkg/kgo"
)

// memory is a Place in memory.
type memory struct {
	mu         sync.Mutex
	objects    map[string][]byte // guarded by mu
	unreadable string            // guarded by mu; the name of an object on a bad sector
	reads      int               // guarded by mu; the number of record objects that were read
}

func (m *memory) Put(_ context.Context, name string, data []byte) error {
	m.set(name, bytes.Clone(data))
	return nil
}

// set replaces an object, or removes it if data is nil.
func (m *memory) set(name string, data []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.objects[name] = data; data == nil {
		delete(m.objects, name)
	}
	if name == m.unreadable {
		m.unreadable = ""
	}
}

func (m *memory) Get(_ context.Context, name string, limit int64) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	data, ok := m.objects[name]
	if !ok || name == m.unreadable {
		return nil, fs.ErrInvalid
	}
	if strings.HasPrefix(name, "records/") {
		m.reads++
	}
	return bytes.Clone(data[:min(limit, int64(len(data)))]), nil
}

func (m *memory) List(_ context.Context, prefix string) (map[string]int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := map[string]int64{}
	for name, data := range m.objects {
		if strings.HasPrefix(name, prefix) {
			list[name] = int64(len(data))
		}
	}
	return list, nil
}

func (m *memory) clone() *memory { return &memory{objects: maps.Clone(m.objects)} }

// objectsOf returns the names of all objects of a backup, starting with the manifest and its copy.
func objectsOf(m *backup.Manifest) []string {
	names := []string{"backups/" + m.Name + ".json", "backups/" + m.Name + ".copy"}
	for _, t := range m.Topics {
		for i, p := range t.Partitions {
			for _, o := range p.Objects {
				names = append(names, fmt.Sprintf("records/%s/%s/%d/%s", t.Name, t.ID, i, o))
			}
		}
	}
	return names
}

// verify returns the names of the damaged objects.
func verify(t testing.TB, from backup.Place, which backup.Selection) (names []string) {
	t.Helper()
	err := backup.Verify(t.Context(), from, which, func(v backup.Verified) {
		for _, d := range v.Damage {
			names = append(names, d.Object)
		}
	})
	if len(names) == 0 && err != nil || len(names) > 0 && !errors.Is(err, backup.ErrDamaged) {
		t.Fatalf("the verification names %q, and returns %v", names, err)
	}
	return slices.Compact(names)
}

// repair takes a backup, and returns its warnings about damage.
func (c *cluster) repair(to backup.Place, check backup.Check, topics ...string) (warnings string) {
	c.t.Helper()
	if _, _, err := backup.Backup(soon(c.t), to, backup.Source{Client: c.opts(), Check: check, Topics: topics,
		ObjectBytes: 150, Warn: func(text string) { warnings += text + "\n" }}); err != nil {
		c.t.Fatal(err)
	}
	return warnings
}

// history is a cluster and two of its backups. The backups have shared objects, objects that only the older backup has,
// an object that contains the log start, placeholders, and the gaps of compaction.
type history struct {
	*cluster
	at           *memory
	older, newer *backup.Manifest
}

var historyTopics = []string{"compacted", "ledger", "plain"}

func newHistory(t *simtest.T) *history {
	h := &history{cluster: startQuick(t), at: &memory{objects: map[string][]byte{}}}
	take := func() *backup.Manifest {
		m, _, err := backup.Backup(soon(t), h.at, backup.Source{Client: h.opts(), ObjectBytes: 150})
		return must(m, err)
	}
	h.topic("compacted", 1, eager("compact"))
	put(t, h.client(), "compacted", "a=1 b=old c=1 b=new")
	h.awaitCleaned("compacted", "old")
	cleaned := h.at.clone() // a restore replaces the topic with one whose batches compaction leaves alone
	h.takeTiny(cleaned)
	must(h.admin().DeleteTopics(soon(t), "compacted"))
	must(backup.Restore(soon(t), cleaned, backup.Target{Client: h.opts(),
		Configs: map[string]string{"max.compaction.lag.ms": "", "min.compaction.lag.ms": "86400000"}}))
	h.topic("ledger", 1, nil)
	h.topic("plain", 1, nil)
	cl, txn := h.client(kgo.ProducerBatchCompression(kgo.NoCompression())), h.client(kgo.TransactionalID("x"))
	transact(t, txn, kgo.TryAbort, "ledger", "a=aborted")
	put(t, cl, "plain", "a=expired b=expired c=expired d=1")
	h.older = take()
	transact(t, txn, kgo.TryCommit, "ledger", "b=1")
	put(t, cl, "plain", "e=1")
	h.begin("plain", 0, 3)
	h.newer = take()
	return h
}

// expired reports whether retention has deleted any record of an object.
func (h *history) expired(name string) bool {
	return bytes.Contains(h.at.objects[name], []byte("expired"))
}

// warning returns the beginning of the next backup's warning about a damaged object.
func (h *history) warning(name string) string {
	if h.expired(name) {
		return "cannot repair " + name
	}
	return "repaired " + name
}

// damages returns a damaged version of an object for each kind of damage. nil stands for a missing object.
func damages(rng *rand.Rand, good, other []byte) map[string][]byte {
	flipped := bytes.Clone(good)
	flipped[rng.IntN(len(good))] ^= 1 << rng.IntN(8)
	return map[string][]byte{
		"flipped": flipped, "cut short": good[:rng.IntN(len(good))], "missing": nil,
		"extended": append(bytes.Clone(good), '\n'), "replaced": other,
	}
}

// TestAnyDamage damages each object of two backups in each way. A verification names exactly that object. A restore
// fails unless it does not need the object. The next backup repairs the object, unless retention has deleted its
// records, and says which. The interrupted restore then ends with the right records.
func TestAnyDamage(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		h, target, rng := newHistory(t), startQuick(t), rand.New(rand.NewPCG(1, 2))
		names, adm := slices.Sorted(maps.Keys(h.at.objects)), target.admin()
		for i, name := range names {
			good, inNewer := h.at.objects[name], slices.Contains(objectsOf(h.newer), name)
			kinds := damages(rng, good, h.at.objects[names[(i+2)%len(names)]])
			for _, kind := range slices.Sorted(maps.Keys(kinds)) {
				at, what := h.at.clone(), kind+" "+name
				at.set(name, kinds[kind])
				if got := verify(t, at, backup.Selection{All: true}); !slices.Equal(got, []string{name}) {
					t.Fatalf("%s: the verification names %q", what, got)
				}
				if got := verify(t, at, backup.Selection{}); (len(got) > 0) != inNewer {
					t.Fatalf("%s: the verification of the newest backup names %q", what, got)
				}
				to := backup.Target{Client: target.opts()}
				_, failed := backup.Restore(soon(t), at, to)
				if needed := inNewer && !strings.HasSuffix(name, ".copy"); !needed && failed != nil ||
					needed && (!errors.Is(failed, backup.ErrDamaged) || !strings.Contains(failed.Error(), name)) {
					t.Fatalf("%s: the restore returns %v", what, failed)
				}

				check, left := backup.CheckAll, []string(nil)
				if inNewer {
					check = ""
				}
				if to.Backup = h.newer.Name; h.expired(name) {
					to.Backup, left = "", []string{name}
				}
				if got := h.repair(at, check); !strings.HasPrefix(got, h.warning(name)) ||
					strings.Count(got, "\n") != 1 {
					t.Fatalf("%s: the next backup warns %q", what, got)
				}
				all, newest := verify(t, at, backup.Selection{All: true}), verify(t, at, backup.Selection{})
				if len(newest) > 0 || !slices.Equal(all, left) {
					t.Fatalf("%s: after the next backup, %q are damaged, and %q in that backup", what, all, newest)
				}
				if failed != nil && h.expired(name) { // the restore starts again with the new backup
					must(adm.DeleteTopics(soon(t), historyTopics...))
				}
				if failed != nil {
					must(backup.Restore(soon(t), at, to))
				}
				target.holds("compacted", "0:a=1 2:c=1 3:b=new end 4")
				target.holds("ledger", "0:- 1:- 2:b=1 3:- end 4")
				target.holds("plain", "3:d=1 4:e=1 end 5")
				must(adm.DeleteTopics(soon(t), historyTopics...))
			}
		}
	})
}

// TestAnyBitOfAManifest: a verification finds every flipped bit of a manifest, also outside of the checksummed part.
func TestAnyBitOfAManifest(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, at := startQuick(t), &memory{objects: map[string][]byte{}}
		c.topic("t", 1, nil)
		m, _ := c.takeTiny(at)
		name := objectsOf(m)[0]
		good := at.objects[name]
		for bit := range 8 * len(good) {
			bad := bytes.Clone(good)
			bad[bit/8] ^= 1 << (bit % 8)
			at.set(name, bad)
			if got := verify(t, at, backup.Selection{}); !slices.Equal(got, []string{name}) {
				t.Fatalf("the verification names %q for %s", got, bad)
			}
		}
	})
}

// TestBackupAvoidsDamage: a new backup is intact, even if the damage is beyond repair or outside the previous backup.
func TestBackupAvoidsDamage(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		h := newHistory(t)
		next := func(at *memory, want string) {
			t.Helper()
			if got := h.repair(at, backup.CheckPrevious); !strings.Contains(got, want) {
				t.Errorf("the backup warns %q, want %q", got, want)
			}
			if got := verify(t, at, backup.Selection{}); len(got) > 0 {
				t.Errorf("after the warning %q, the new backup has the damaged objects %q", want, got)
			}
		}
		zeroed := func(name string) *memory {
			at := h.at.clone()
			at.set(name, make([]byte, len(at.objects[name])))
			return at
		}
		h.topic("empty", 1, nil)
		names := objectsOf(h.newer)
		for _, name := range names[2:] {
			at := zeroed(name)
			h.repair(at, backup.CheckPrevious, "empty") // the previous backup then lacks the object
			next(at, h.warning(name))

			at = h.at.clone()
			at.unreadable = name
			next(at, h.warning(name))
		}

		at := zeroed(names[0])
		at.set(names[1], nil)
		next(at, "cannot repair "+names[0])
	})
}

// TestUnreadableManifest: an unreadable file of a manifest is damaged if the other file is intact. Otherwise the read
// error is returned, because the manifest may still exist.
func TestUnreadableManifest(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, good := startQuick(t), &memory{objects: map[string][]byte{}}
		c.topic("t", 1, nil)
		m, _ := c.takeTiny(good)
		names := objectsOf(m)[:2]
		for i, name := range names {
			at := good.clone()
			at.unreadable = name
			if got := verify(t, at, backup.Selection{}); !slices.Equal(got, []string{name}) {
				t.Errorf("the verification names %q, want %s", got, name)
			}
			if got := c.repair(at, backup.CheckPrevious); !strings.HasPrefix(got, "repaired "+name) {
				t.Errorf("the backup warns %q, want a repair of %s", got, name)
			}
			if got := verify(t, at, backup.Selection{All: true}); len(got) > 0 {
				t.Errorf("after the repair of %s, the verification names %q", name, got)
			}

			at = good.clone()
			at.unreadable = name
			at.set(names[1-i], []byte("damaged"))
			err := backup.Verify(t.Context(), at, backup.Selection{}, func(backup.Verified) {})
			if !errors.Is(err, fs.ErrInvalid) {
				t.Errorf("%s is unreadable and the other file is damaged: the verification returns %v", name, err)
			}
		}
	})
}

// TestReadsOfABackup: a backup reads each object once. With CheckNone it reads none, but repairs a missing object.
func TestReadsOfABackup(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		h := newHistory(t)
		names := objectsOf(h.newer)[2:]
		if h.at.reads = 0; h.repair(h.at, backup.CheckPrevious) != "" || h.at.reads != len(names) {
			t.Errorf("a backup has read %d objects, want %d and no warning", h.at.reads, len(names))
		}
		h.at.reads = 0
		h.at.set(names[1], nil)
		if got := h.repair(h.at, backup.CheckNone); h.at.reads > 0 || !strings.HasPrefix(got, "repaired "+names[1]) {
			t.Errorf("a backup without checks has read %d objects, and warns %q", h.at.reads, got)
		}
	})
}

// TestVerifyOlderFormat: a manifest that was written without a copy is intact.
func TestVerifyOlderFormat(t *testing.T) {
	if got := verify(t, place(t, "testdata/format2"), backup.Selection{All: true}); len(got) > 0 {
		t.Errorf("the verification names %q", got)
	}
}
