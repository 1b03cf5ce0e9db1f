package partition

// Traffic counts the records that a replica has exchanged with clients. Sizes are the sizes of the stored batches.
type Traffic struct {
	RecordsIn, BytesIn int64 // proposed and applied by this replica as the leader, so only one replica counts a batch
	BytesOut           int64 // reported with CountSent
}

// CountSent records that batches of the given total size were sent to a consumer. It is safe for concurrent use.
func (p *Partition) CountSent(bytes int) { p.bytesOut.Add(int64(bytes)) }

// TakeTraffic returns the traffic since the previous call. It is safe for concurrent use.
func (p *Partition) TakeTraffic() Traffic {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := Traffic{RecordsIn: p.recordsIn, BytesIn: p.bytesIn, BytesOut: p.bytesOut.Swap(0)}
	p.recordsIn, p.bytesIn = 0, 0
	return t
}
