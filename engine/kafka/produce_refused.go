package kafka

// refused reports a rejected batch to its partition. The partition then accepts no later batch from the same idempotent
// producer until the rejected batch is sent again.
func (d *producePart) refused(err error) {
	if d.part != nil && d.part.Refused(d.Data, err) {
		d.req.c.srv.count.refusalsForgotten.Add(1)
	}
}
