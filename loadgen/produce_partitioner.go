package loadgen

// StickyBytes is the default of Config.Spread: how many bytes of keyless records a producer sends to one partition
// before it switches to the next. The value matches franz-go's default partitioner.
const StickyBytes = 64 << 10

// nextPartition assigns partitions round-robin. It switches after Config.Spread bytes, or after every record in a
// closed loop.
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
		p.part += p.step
		if p.part >= p.partitions {
			p.part %= p.step
		}
	}
	return part
}

// keyPartition maps a key to a partition with a multiplicative hash that is the same for every producer and run.
func keyPartition(id int32, partitions int) int32 {
	h := (uint64(id) + 1) * 0x9e3779b97f4a7c15
	return int32((h >> 32) % uint64(partitions))
}
