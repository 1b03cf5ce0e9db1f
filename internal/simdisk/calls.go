package simdisk

import "time"

// Kind is the kind of a Call.
type Kind uint8

// The kinds of calls.
const (
	Read   Kind = iota // also a read that the page cache serves
	Write              // also a write into the page cache
	Sync               // of a file or a directory
	Free               // removes, truncates or punches a file
	Lookup             // opens, creates, renames, lists or measures files
	Kinds              // the number of kinds
)

var kindNames = [Kinds]string{"a disk read", "a disk write", "a sync", "the freeing of disk space",
	"a lookup of a file"}

func (k Kind) String() string { return kindNames[k] }

// Call is a call of the file system that can wait for a real disk.
type Call struct {
	Kind  Kind
	Class string // see FS.InClass; empty if the call has passed no scheduler
	// Bytes is what the disk reads, writes or frees for this call.
	Bytes int64
	// Continued marks a later step of a call that has been reported.
	Continued bool
}

// Observe makes the disk report each call, on the goroutine of the caller and before the call waits. Call Observe
// before the disk is mounted.
func (d *Disk) Observe(observe func(Call)) { d.observe = observe }

// begin runs one step of a call on the model, and returns when the disk is done with that step.
func (d *Disk) begin(c Call, step func() time.Time) time.Time {
	d.mu.Lock()
	before := d.counters.Bytes()
	done := step()
	c.Bytes = d.counters.Bytes() - before
	d.mu.Unlock()
	d.observe(c)
	return done
}

// free runs a step that frees space, and waits until the disk has discarded that space.
func (d *Disk) free(class string, step func() (freed int64)) {
	d.mu.Lock()
	freed := step()
	done := d.discard(freed)
	d.mu.Unlock()
	d.observe(Call{Kind: Free, Class: class, Bytes: freed})
	awaitFree(done)
}

// sync runs the steps of a sync in turn, and then flushes the disk.
func (d *Disk) sync(class string, steps ...func() time.Time) {
	for i, step := range steps {
		awaitSync(d.begin(Call{Kind: Sync, Class: class, Continued: i > 0}, step))
	}
	d.mu.Lock()
	done := d.flush()
	d.mu.Unlock()
	awaitSync(done)
}

// Each kind of call waits in its own function, so that a stack says what its goroutine waits for.

func awaitRead(done time.Time)  { sleepUntil(done) }
func awaitWrite(done time.Time) { sleepUntil(done) }
func awaitSync(done time.Time)  { sleepUntil(done) }
func awaitFree(done time.Time)  { sleepUntil(done) }

func sleepUntil(t time.Time) {
	if !t.IsZero() {
		time.Sleep(time.Until(t))
	}
}
