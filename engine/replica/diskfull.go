package replica

// failUnreserved handles a full disk. It fails all queued proposals except those that may use the log's reserved space.
func (r *Replica) failUnreserved() {
	for n := r.queue.len(); n > 0; n-- {
		p := r.queue.pop()
		if p.Reserve {
			r.queue.push(p)
			continue
		}
		r.queueBytes -= int64(len(p.Data))
		p.Refuse(ErrDiskFull)
	}
}
