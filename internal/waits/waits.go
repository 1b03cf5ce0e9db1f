// Package waits tells the latency check of the gate whose waits it must judge. The check fails a commit if a goroutine
// in one of the roles can newly wait for the disk, a timer or a peer, directly or through the holder of a lock. Outside
// of that check, each function only finds that there is no Observer.
package waits

// Role is what a goroutine does. A value that is not negative is the API key of the Kafka request that it handles.
type Role int16

// These roles keep their values, because the check compares different commits.
const (
	Worker     Role = -1 // runs Raft groups
	Flusher    Role = -2 // writes the WAL
	Connection Role = -3 // serves a Kafka client between its requests
)

// Observer is called on the goroutine that causes the event. The patched runtime reports the locks of package sync.
type Observer interface {
	TookRole(Role)
	// Locked says that the goroutine has taken a sleep.Mutex, and whether it was prepared to wait for it.
	Locked(lock chan struct{}, wouldWait bool)
	Unlocked(lock chan struct{})
}

var observer Observer

// Observe installs the observer. Call it before any node starts.
func Observe(o Observer) { observer = o }

// Take gives the calling goroutine a role, until it takes another one.
func Take(r Role) {
	if observer != nil {
		observer.TookRole(r)
	}
}

// Locked calls Observer.Locked.
func Locked(lock chan struct{}, wouldWait bool) {
	if observer != nil {
		observer.Locked(lock, wouldWait)
	}
}

// Unlocked calls Observer.Unlocked.
func Unlocked(lock chan struct{}) {
	if observer != nil {
		observer.Unlocked(lock)
	}
}
