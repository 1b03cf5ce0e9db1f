package memnet

import (
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// DefaultDelay is the initial value of SetDelay.
	DefaultDelay = time.Millisecond
	// DefaultWindow is the initial value of SetWindow. Linux lets a socket's send buffer grow to this size.
	DefaultWindow = 4 << 20
	// RetransmitTimeout is how long a link may lose a connection's bytes before the connection breaks.
	RetransmitTimeout = 5 * time.Second
	// SmallPacketBytes is the largest write that passes a link with the fault LosesLarge.
	SmallPacketBytes = 1500
)

// Switch carries bytes between hosts as TCP does: in order and with a delay. Host n has the address 127.0.0.n and the
// name "host-n". Bytes that a link loses arrive when the link heals, unless their connection has timed out by then.
// A seed determines all delays. A Switch is safe for concurrent use.
type Switch struct {
	network   Network // holds the listeners
	seed      uint64
	delivered func(from, to int, data []byte)

	mu          sync.Mutex // guards the fields below, the hosts, and all streams; never held while blocking
	wires       []*wire    // in the order of their creation
	created     uint64     // wires so far
	delayMin    time.Duration
	delayMax    time.Duration
	window      int
	lookupTime  time.Duration
	faults      map[link]LinkFault
	misdirected map[link]int
	slow        map[int]*SlowLink
	paused      map[int]bool
}

// link is the direction from one host to another.
type link struct{ from, to int }

func (l link) reverse() link { return link{l.to, l.from} }

// LinkFault is what the link from one host to another loses.
type LinkFault uint8

// The faults of a link. A link can have several.
const (
	// LosesAll cuts the link.
	LosesAll LinkFault = 1 << iota
	// LosesLarge loses each write above SmallPacketBytes, as a port with a wrong MTU does. The later writes of that
	// connection wait behind it.
	LosesLarge
	// LosesDialled loses only the connections that the sender has opened, as the receiver's firewall does.
	LosesDialled
)

// NewSwitch returns a switch without faults. It calls delivered under its lock whenever bytes arrive. The data is nil
// for the end of a stream.
func NewSwitch(seed uint64, delivered func(from, to int, data []byte)) *Switch {
	s := &Switch{
		seed: seed, delivered: delivered, window: DefaultWindow,
		faults: map[link]LinkFault{}, misdirected: map[link]int{}, slow: map[int]*SlowLink{}, paused: map[int]bool{},
	}
	s.SetDelay(DefaultDelay)
	return s
}

// change applies a change of the settings to all connections.
func (s *Switch) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	for _, w := range s.wires {
		w.schedule()
		w.stream.writer.changed.Broadcast()
	}
}

// SetFault begins or ends a fault of the link from one host to another.
func (s *Switch) SetFault(from, to int, fault LinkFault, on bool) {
	s.change(func() {
		if on {
			s.faults[link{from, to}] |= fault
		} else {
			s.faults[link{from, to}] &^= fault
		}
	})
}

// Cut begins or ends the fault LosesAll.
func (s *Switch) Cut(from, to int, on bool) { s.SetFault(from, to, LosesAll, on) }

// Heal ends every LinkFault.
func (s *Switch) Heal() { s.change(func() { clear(s.faults) }) }

// SetDelay sets the one-way latency, which varies between 0.1 and 1.1 times d.
func (s *Switch) SetDelay(d time.Duration) { s.SetDelayRange(d/10, d/10+d) }

// SetDelayRange makes the one-way latency vary evenly between two different values.
func (s *Switch) SetDelayRange(least, most time.Duration) {
	s.change(func() { s.delayMin, s.delayMax = least, most })
}

// SetWindow sets the number of bytes, in flight or unread, at which the writer of a connection blocks.
func (s *Switch) SetWindow(bytes int) { s.change(func() { s.window = bytes }) }

// SetLookupTime sets how long the lookup of a host name takes.
func (s *Switch) SetLookupTime(d time.Duration) { s.change(func() { s.lookupTime = d }) }

// SetLink makes a host's link slow. The value nil restores the link.
func (s *Switch) SetLink(host int, l *SlowLink) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.slow[host] = l
}

// Pause stops or resumes the traffic of a host, whose connections stay open and which still accepts new ones. To all
// other hosts, it then looks like a stopped process. Its timers keep running, which a real pause would stop too.
func (s *Switch) Pause(host int, paused bool) { s.change(func() { s.paused[host] = paused }) }

// Misdirect makes the connections that one host opens to another reach a third host, as a stale DNS record does. If the
// last two arguments differ, it also resets the open connections from the first host to the second.
func (s *Switch) Misdirect(from, to, reached int) {
	s.change(func() { s.misdirected[link{from, to}] = reached })
	if reached != to {
		s.Reset(from, to)
	}
}

// Reset breaks the connections that one host has opened to another.
func (s *Switch) Reset(from, to int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reset(func(w *wire) bool { return w.dialled && w.link == link{from, to} })
}

// reset breaks both directions of the chosen wires' connections. The caller holds s.mu.
func (s *Switch) reset(chosen func(*wire) bool) {
	for _, w := range slices.Clone(s.wires) {
		if chosen(w) {
			w.breakConnection(syscall.ECONNRESET)
		}
	}
}
