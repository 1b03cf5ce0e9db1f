package kafka

import (
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/access"
)

// A Produce request holds memory until its last batch is stored, so a slow partition could fill the budget that all
// clients share. Each request is therefore charged to the account of a partition that it waits for. An account consists
// of three counters: for the partition, for its topic, and for the set of nodes that hold its replicas. The weight of
// an account is the sum of these counters.
//
// A request is admitted only while the weight of its account is below the free part of the budget, as packets are in a
// switch with dynamic queue thresholds. One slow partition thus settles at a quarter of the budget, one topic at a
// third, and all partitions behind one slow peer at a half. Whatever is left goes to the lightest accounts first.
//
// The reader decides from the first bytes of a frame, so that a request that must wait occupies no memory. These bytes
// name only the first partition. If the request has more partitions, the reader assumes that they are those of the
// connection's previous request. If that guess is wrong and the budget is nearly exhausted, the batches for heavy
// accounts are refused with a retriable error. A client with acks=0 would not retry, so its batches are never refused,
// and wait for Config.Acks0BytesMax instead. They occupy memory meanwhile. If the connection has no previous request to
// guess from, the reader therefore does not admit such a request while the budget is nearly exhausted.
//
// The counters are hashed into fixed tables, so they need no lock and no cleanup. A collision only makes an account
// heavier. While the budget is not under pressure, no request is charged or examined.

const (
	// pressureShare divides a budget to give the use from which requests are charged. Below that use, no weight can
	// reach the free part of the budget.
	pressureShare = 8
	// Batches are refused if less than 1/refuseFreeShare of the budget is free, and their account weighs more than
	// 1/refuseWeightShare of the budget.
	refuseFreeShare, refuseWeightShare = 8, 4
	// acks0SpareShare divides Config.Acks0BytesMax to give the additional room for light accounts.
	acks0SpareShare = 2
	// counterBits is the binary logarithm of the size of each table of counters.
	counterBits = 12
	// targetBytes is how much of a large Produce frame the reader reads to find the frame's first partition.
	targetBytes = 1 << 10
)

var errOverdrawn = fmt.Errorf("%w: too many bytes are waiting for the partition or for its replicas",
	replica.ErrOverloaded)

// underPressure reports whether a request of n bytes would bring the budget under pressure.
func (b *budget) underPressure(n int64) bool { return b.used.Load()+n > b.limit()/pressureShare }

// counter holds the bytes of all charged requests, and the part of them that counts against Config.Acks0BytesMax.
type counter struct{ all, acks0 atomic.Int64 }

// ledger holds the counters of the partitions, of the topics and of the sets of nodes.
type ledger [3][1 << counterBits]counter

// account points to one counter in each table of the ledger. The zero value is no account, and weighs nothing.
type account [3]*counter

// mix is the finalizer of SplitMix64. A hash without a random seed keeps simulations reproducible.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func (l *ledger) accountOf(p Partition, index ids.Partition) (a account) {
	var topic, nodes uint64
	if part, ok := p.(topicPartition); ok {
		_, id := part.TopicOf()
		topic = mix(binary.BigEndian.Uint64(id[:])) + binary.BigEndian.Uint64(id[8:])
	}
	if part, ok := p.(replicatedPartition); ok {
		for _, node := range part.Nodes() {
			nodes += mix(uint64(node))
		}
	}
	for i, key := range [...]uint64{mix(topic) + uint64(index), topic, nodes} {
		a[i] = &l[i][mix(key)>>(64-counterBits)]
	}
	return a
}

func (a account) exists() bool { return a[0] != nil }

func (a account) weight() int64 {
	if !a.exists() {
		return 0
	}
	return a[0].all.Load() + a[1].all.Load() + a[2].all.Load()
}

func (a account) add(all, acks0 int64) {
	for i := 0; i < len(a) && a.exists(); i++ {
		a[i].all.Add(all)
		a[i].acks0.Add(acks0)
	}
}

// hasRoom reports whether a request for the account may reserve bytes of the main budget.
func (a account) hasRoom(b *budget) bool {
	weight := a.weight()
	return weight == 0 || weight < b.free()
}

// trySpare reserves n bytes beyond the limit of the acks=0 budget, unless the account has caused the shortage.
func (a account) trySpare(b *budget, n int64) bool {
	spare := b.max / acks0SpareShare
	if !a.exists() || n > spare {
		return false
	}
	mean := (a[0].acks0.Load() + a[1].acks0.Load() + a[2].acks0.Load()) / int64(len(a))
	for {
		used := b.used.Load()
		if used+mean >= b.max+spare {
			return false
		}
		if b.used.CompareAndSwap(used, used+n) {
			return true
		}
	}
}

// findAccount returns the account of a partition that a Produce request names. There is no account if the partition is
// not on this node, or if the client may not write to it.
func (c *conn) findAccount(version int16, d *producePart) account {
	if g := c.grant(keyProduce); !g.Unlimited() {
		name := string(d.topic)
		if version >= 13 {
			name, _ = c.srv.policies.TopicName(d.id)
		}
		if !g.shows(access.Topic, name) {
			return account{}
		}
	}
	part, err := c.srv.findPartition(version, d)
	if err != nil {
		return account{}
	}
	return c.srv.ledger.accountOf(part, d.index)
}

// target is what the first bytes of a Produce frame tell about its admission.
type target struct {
	account account
	timeout time.Duration // how long the client waits for a response; 0 if it expects none
	blind   bool          // the request has acks=0, and nothing is known about its other partitions
}

// hasRoom reports whether the request may reserve bytes of the main budget.
func (t target) hasRoom(b *budget) bool {
	return t.account.hasRoom(b) && (!t.blind || b.free() >= b.limit()/refuseFreeShare)
}

func isProduce(frame []byte) bool {
	return len(frame) >= 2 && binary.BigEndian.Uint16(frame) == keyProduce
}

// targetOf examines a frame, which may be incomplete. It returns the zero value unless the frame is a Produce request.
func (c *conn) targetOf(frame []byte) (t target) {
	if !isProduce(frame) {
		return t
	}
	h, body, _ := parseHeader(frame)
	d, first := dec{b: body}, producePart{}
	d.nullable(h.flexible)
	acks, timeout := d.i16(), d.i32()
	if acks != 0 {
		t.timeout = max(c.srv.timeout(timeout), c.srv.cfg.RequestTimeout)
	}
	topics := d.size(h.flexible, 4)
	if h.version >= 13 {
		first.id = d.uuid()
	} else {
		first.topic = d.str(h.flexible)
	}
	partitions := d.size(h.flexible, 4)
	first.index = ids.Partition(d.i32())
	if !d.bad {
		t.account = c.findAccount(h.version, &first)
	}
	several := topics > 1 || partitions > 1
	if (d.bad || several) && c.rd.heaviest.weight() > t.account.weight() {
		t.account = c.rd.heaviest
	}
	t.blind = acks == 0 && several && !c.rd.heaviest.exists()
	return t
}

// charge says which account pays for a Produce request. The methods accept nil, for a request that is not charged.
type charge struct {
	mu         sync.Mutex
	all, acks0 int64     // the charged bytes
	accounts   []account // one for each batch of the request
	payer      int       // the index of the paying batch
	left       int       // how many batches have not yet had their turn to pay, including the payer
	one        [1]account
}

// chargeAccount charges a decoded request to its heaviest account, and marks the batches that must be refused.
func (p *produce) chargeAccount() {
	c, b := p.c, &p.c.srv.budget
	if len(p.parts) == 0 {
		return
	}
	underPressure := b.underPressure(0) || p.acks == 0 && c.srv.acks0.underPressure(p.bytes)
	if !underPressure {
		return
	}
	k := &charge{all: p.bytes, left: len(p.parts)}
	k.accounts = k.one[:]
	if len(p.parts) > 1 {
		k.accounts = make([]account, len(p.parts))
	}
	mayRefuse := p.acks != 0 && b.free()+p.bytes < b.limit()/refuseFreeShare
	heaviest, heaviestPayer := int64(-1), int64(-1)
	for i := range p.parts {
		a := c.findAccount(p.version, &p.parts[i])
		weight := a.weight()
		if weight > heaviest {
			heaviest, c.rd.heaviest = weight, a
		}
		if mayRefuse && weight > b.limit()/refuseWeightShare && a != c.rd.admitted {
			p.parts[i].reason = errOverdrawn
			continue
		}
		k.accounts[i] = a
		if weight > heaviestPayer {
			heaviestPayer, k.payer = weight, i
		}
	}
	p.charge = k
	k.account().add(k.all, 0)
}

// account returns the paying account. Only the reader may call it, before it submits the batches.
func (k *charge) account() account {
	if k == nil {
		return account{}
	}
	return k.accounts[k.payer]
}

// addAcks0 records that the request counts against Config.Acks0BytesMax. It is called like the account method.
func (k *charge) addAcks0() {
	if k != nil {
		k.acks0 = k.all
		k.account().add(0, k.acks0)
	}
}

// passCharge moves the charge from a batch that has been answered to a batch that has not, so the slowest partition
// pays in the end. When all batches are answered, nobody pays.
func (p *produce) passCharge() {
	k := p.charge
	k.mu.Lock()
	before := k.left
	if before > 0 && p.parts[k.payer].answered.Load() {
		k.accounts[k.payer].add(-k.all, -k.acks0)
		for k.left > 0 && p.parts[k.payer].answered.Load() {
			k.payer, k.left = (k.payer+1)%len(p.parts), k.left-1
		}
		if k.left > 0 {
			k.accounts[k.payer].add(k.all, k.acks0)
		}
	}
	passed := k.left != before
	k.mu.Unlock()
	if passed { // an account has become lighter
		p.c.srv.budget.release(0)
		p.c.srv.acks0.release(0)
	}
}
