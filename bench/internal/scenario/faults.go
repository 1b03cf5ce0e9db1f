package scenario

import (
	"slices"
	"syscall"
	"time"

	"dyno/bench/internal/limiteddisk"
	"dyno/bench/internal/limitednet"
)

// Slowdown is the factor by which a slow disk or link multiplies its latency, and divides its rates.
const Slowdown = 20

// QuietLink is the link of every node and of the clients, unless a fault changes it.
var QuietLink = limitednet.Link{BytesPerSecond: 125e6, RoundTrip: time.Millisecond}

// Fault describes a fault of one node, the victim, or of the victim's link to the controller. The victim is never the
// controller.
type Fault struct {
	Name, Title string
	Length      time.Duration
	Leaders     Leaders
	// NeedsNetwork and NeedsDisks say whether the fault changes a network with limits, or a disk with limits.
	NeedsNetwork, NeedsDisks bool
	Probed                   bool // new clients connect while the fault lasts
	// RequestTimeout, if set, replaces the producer's timeout of 20 s, which would hide the cluster's own outage.
	RequestTimeout time.Duration
	// CatchUp selects a node whose link keeps a quarter of its bandwidth to spare. The measurement then covers the time
	// in which the victim catches up after the fault.
	CatchUp func(roles) int

	set func(r *faultRun, on bool) error // begins or ends the fault
}

// roles names the nodes by their indexes.
type roles struct{ controller, victim, third int }

// Leaders says which nodes lead the partitions before a fault.
type Leaders int

// These are the values of Leaders.
const (
	AllLead        Leaders = iota // each node leads a third of the partitions
	VictimFollows                 // the other two nodes lead half of the partitions each
	ThirdLeadsOnly                // one node that is neither the victim nor the controller leads all partitions
)

// replicas returns the node ids of a partition's replicas, beginning with the leader.
func (l Leaders) replicas(r roles, partition int) []int32 {
	ids := []int32{int32(r.third + 1), int32(r.controller + 1), int32(r.victim + 1)}
	leader := partition % [...]int{AllLead: 3, VictimFollows: 2, ThirdLeadsOnly: 1}[l]
	return slices.Concat(ids[leader:leader+1], ids[:leader], ids[leader+1:])
}

// Faults lists the faults. A fault lasts until the timeout of Kafka that ends it has expired: a broker's session of
// 9 s, or the 30 to 45 s after which a follower leaves the in-sync replicas. Three JVMs can keep two cores busy for
// minutes while they compile, so the faults that cost seconds precede the faults that cost milliseconds. The faults
// that restart a node come last, because a restarted JVM needs another warm-up.
var Faults = []Fault{
	{Name: "one-way-link", Title: "A link to the controller is broken in one direction", Length: 50 * time.Second,
		NeedsNetwork: true, Probed: true, set: breakOneWay},
	{Name: "broken-link", Title: "A link to the controller is broken", Length: 50 * time.Second,
		NeedsNetwork: true, Probed: true, set: breakBothWays},
	{Name: "freeze", Title: "A leader is frozen", Length: 15 * time.Second, Probed: true,
		RequestTimeout: 2 * time.Second, set: freeze},
	{Name: "slow-disk-follower", Title: "A follower's disk is 20 times slower", Length: 20 * time.Second,
		Leaders: VictimFollows, NeedsDisks: true, set: slowDisk},
	{Name: "slow-link-follower", Title: "A follower's link is 20 times slower", Length: 20 * time.Second,
		Leaders: VictimFollows, NeedsNetwork: true, set: slowLink},
	{Name: "slow-disk-leader", Title: "A leader's disk is 20 times slower", Length: 45 * time.Second,
		NeedsDisks: true, set: slowDisk},
	{Name: "slow-link-leader", Title: "A leader's link is 20 times slower", Length: 45 * time.Second,
		NeedsNetwork: true, set: slowLink},
	{Name: "kill", Title: "A leader is killed", Length: 15 * time.Second, Probed: true, set: stopWith(syscall.SIGKILL)},
	{Name: "catch-up", Title: "A node catches up, and its link has a quarter to spare", Length: 10 * time.Second,
		NeedsNetwork: true, CatchUp: func(r roles) int { return r.victim }, set: stopWith(syscall.SIGTERM)},
	{Name: "catch-up-leader", Title: "A node catches up, and the leader's link has a quarter to spare",
		Length: 10 * time.Second, Leaders: ThirdLeadsOnly, NeedsNetwork: true,
		CatchUp: func(r roles) int { return r.third }, set: stopWith(syscall.SIGTERM)},
}

// SlowDisk returns the limits of a disk that is Slowdown times slower.
func SlowDisk(l limiteddisk.Limits) limiteddisk.Limits {
	l.BytesPerSecond, l.IOPS = (l.BytesPerSecond+Slowdown-1)/Slowdown, (l.IOPS+Slowdown-1)/Slowdown
	l.Latency *= Slowdown
	return l
}

// SlowLink is Slowdown times slower than QuietLink.
var SlowLink = limitednet.Link{BytesPerSecond: QuietLink.BytesPerSecond / Slowdown,
	RoundTrip: QuietLink.RoundTrip * Slowdown}

func slowDisk(r *faultRun, on bool) error {
	limits := r.B.Lab.Opt.Disk
	if on {
		limits = SlowDisk(limits)
	}
	return r.B.Lab.Disks.SetLimits(r.cluster.nodeDir(r.victim), limits)
}

func slowLink(r *faultRun, on bool) error {
	link := QuietLink
	if on {
		link = SlowLink
	}
	r.cluster.network.SetLink(r.victim, link)
	return nil
}

// breakOneWay drops the packets to the controller in odd repetitions, and those from the controller in even ones.
func breakOneWay(r *faultRun, on bool) error {
	from, to := r.victim, r.controller
	if r.B.Rep.Number%2 == 0 {
		from, to = to, from
	}
	r.cluster.network.SetBroken(from, to, on)
	return nil
}

func breakBothWays(r *faultRun, on bool) error {
	r.cluster.network.SetBroken(r.victim, r.controller, on)
	r.cluster.network.SetBroken(r.controller, r.victim, on)
	return nil
}

func freeze(r *faultRun, on bool) error {
	signal := syscall.SIGCONT
	if on {
		signal = syscall.SIGSTOP
	}
	return r.cluster.nodes[r.victim].Cmd.Process.Signal(signal)
}

// stopWith returns a fault that stops the victim with the signal, and that ends with the victim's restart.
func stopWith(signal syscall.Signal) func(*faultRun, bool) error {
	return func(r *faultRun, on bool) error {
		if on {
			return r.cluster.nodes[r.victim].Cmd.Process.Signal(signal)
		}
		r.cluster.kill(r.victim) // in case a graceful shutdown has not finished
		return r.cluster.start(r.victim)
	}
}
