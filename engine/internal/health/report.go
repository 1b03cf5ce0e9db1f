package health

import (
	"encoding/binary"
	"math"
	"time"

	"dyno/engine/ids"
)

// report is what a node tells another node in a heartbeat. Times are measured from the start of the sender's process.
type report struct {
	run  uint64        // identifies the sender's process
	sent time.Duration // orders the reports of a run, which can overtake each other if some are relayed
	flags

	// The receiver of a timed report or of a probe returns its time in echo, and says how long it has held it.
	echo, held time.Duration

	metadata   ids.LogIndex // the applied index
	disk       sample
	delay      time.Duration // of the link to the receiver
	otherLinks sample        // the median of the sender's links to other nodes, and the load of all its links
	routes     []route       // the nodes to which the sender can relay

	replicasMax int64 // present only with the flag limitsReplicas
}

// route says over how many links a node reaches another node.
type route struct {
	to    ids.NodeID
	links int
}

type flags uint64

const (
	hearsYou      flags = 1 << iota // the sender receives the receiver's heartbeats directly
	hearsYouAtAll                   // directly or relayed
	timed                           // the receiver echoes the time of this report
	stopping
	diskFull
	slow
	outdated
	catchingUp
	// An older dyno and a starting node set neither of the flags for the budget for producers.
	producersFit
	producersFull
	limitsReplicas
	withdrawn      // always together with slow, which an older dyno knows
	largeLostToYou // the receiver answers no large pings of the sender
	commitsLate    // see View.NoteLateCommit
	refusesEntries
	noFollowerReads     // see View.AwaitsCommits
	otherLinksCongested // most of the sender's links to other nodes have a lasting queue
)

func (f flags) has(flag flags) bool { return f&flag != 0 }

func flagIf(condition bool, flag flags) flags {
	if condition {
		return flag
	}
	return 0
}

// sample is the typical latency of a disk or a link in one second, and its load. The latency is 0 if it is unknown.
type sample struct {
	latency        time.Duration
	bytesPerSecond int64
}

// A message begins with its kind, and continues with unsigned varints. A reader ignores unknown kinds and any data
// after the fields that it knows, so a later version may append fields.
const (
	kindReport = 1
	// These kinds have only a time. The next report echoes that of a probe, and a pong at once returns that of a ping.
	kindProbe, kindPing, kindPong = 2, 3, 4
)

func (r *report) encode() []byte {
	b := append(make([]byte, 0, 48+2*len(r.routes)), kindReport)
	for _, v := range [...]uint64{r.run, micros(r.sent), uint64(r.flags), micros(r.echo), micros(r.held),
		uint64(r.metadata), micros(r.disk.latency), uint64(r.disk.bytesPerSecond),
		micros(r.delay), micros(r.otherLinks.latency), uint64(r.otherLinks.bytesPerSecond), uint64(len(r.routes))} {
		b = binary.AppendUvarint(b, v)
	}
	for _, route := range r.routes {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(route.to)), uint64(route.links))
	}
	if r.has(limitsReplicas) {
		b = binary.AppendUvarint(b, uint64(r.replicasMax))
	}
	return b
}

func encodeTime(kind byte, t time.Duration) []byte {
	return binary.AppendUvarint([]byte{kind}, micros(t))
}

func micros(d time.Duration) uint64 { return uint64(max(0, d.Microseconds())) }

// decodeReport returns false if b is not a whole report.
func decodeReport(b []byte) (r report, ok bool) {
	d := newDecoder(b, kindReport)
	r.run = d.number(math.MaxUint64)
	r.sent = d.duration()
	r.flags = flags(d.number(math.MaxUint64))
	r.echo = d.duration()
	r.held = d.duration()
	r.metadata = ids.LogIndex(d.number(math.MaxUint64))
	r.disk = sample{d.duration(), d.count()}
	r.delay = d.duration()
	r.otherLinks = sample{d.duration(), d.count()}
	r.routes = make([]route, d.number(uint64(len(d.rest))))
	for i := range r.routes {
		r.routes[i] = route{ids.NodeID(d.number(math.MaxInt32)), int(d.number(math.MaxInt8))}
	}
	if r.has(limitsReplicas) {
		r.replicasMax = d.count()
	}
	return r, !d.failed
}

func decodeTime(b []byte, kind byte) (sent time.Duration, ok bool) {
	d := newDecoder(b, kind)
	sent = d.duration()
	return sent, !d.failed
}

type decoder struct {
	rest   []byte
	failed bool
}

func newDecoder(b []byte, kind byte) decoder {
	if len(b) == 0 || b[0] != kind {
		return decoder{failed: true}
	}
	return decoder{rest: b[1:]}
}

func (d *decoder) number(most uint64) uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 || v > most {
		d.rest, d.failed = nil, true
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

// valueMax keeps sums and small multiples of decoded values from overflowing. As a time, it is 35 years.
const valueMax = 1 << 50

func (d *decoder) count() int64            { return int64(d.number(valueMax)) }
func (d *decoder) duration() time.Duration { return time.Duration(d.count()) * time.Microsecond }
