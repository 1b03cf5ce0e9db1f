package loadgen

import "dyno/loadgen/internal/shape"

// StickyBytes is the default of Config.Spread: how many bytes of keyless records a producer sends to one partition
// before it switches to the next. The value matches franz-go's default partitioner.
const StickyBytes = 64 << 10

// nextPartition assigns partitions round-robin, or by their weights. It switches after Config.Spread bytes, or after
// every record in a closed loop.
func (p *producer) nextPartition(size int) int32 {
	part := p.part
	if p.pinned {
		return part
	}
	p.room -= max(size, 1)
	if p.untouched > 0 {
		p.untouched, p.room = p.untouched-1, 0
	}
	if p.room <= 0 || p.load.cfg.ClosedLoop > 0 {
		p.room = p.load.cfg.Spread
		if p.load.router != nil {
			p.part = p.pickPartition()
		} else {
			p.part += p.step
			if p.part >= p.partitions {
				p.part %= p.step
			}
		}
	}
	return part
}

// pickPartition returns the producer's next partition in a load with weights.
func (p *producer) pickPartition() int32 {
	p.picks++
	return p.load.router.Pick(shape.Spaced(p.picks), p.first, p.partitions)
}

// partitionOfKey returns the partition of a generated key within a topic.
func (l *load) partitionOfKey(topic, key int) int32 {
	if partition, weighted := l.router.OfKey(topic, key); weighted {
		return partition
	}
	from, to := l.layout.Range(topic)
	return keyPartition(int32(key), int(to-from))
}

// keyPartition maps a key to a partition with a multiplicative hash that is the same for every producer and run.
func keyPartition(id int32, partitions int) int32 {
	h := (uint64(id) + 1) * 0x9e3779b97f4a7c15
	return int32((h >> 32) % uint64(partitions))
}
