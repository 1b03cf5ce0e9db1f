package store

// scrub verifies the whole log, and returns the first damage.
func (l *Log) scrub() error {
	if err := l.CheckIndex(); err != nil {
		return err
	}
	for at, last := l.First(), l.Last(); at <= last; {
		v, err := l.Verify(at, last+1, 1<<20)
		if err != nil {
			return err
		}
		if len(v.Damaged) > 0 {
			return v.Damaged[0]
		}
		at = v.Next
	}
	return nil
}
