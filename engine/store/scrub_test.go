package store

// scrub reads all files as of the last checkpoint and checks every frame and batch.
func (l *Log) scrub() error {
	for _, f := range l.view.Load().files {
		if err := l.scrubFile(f); err != nil {
			return err
		}
	}
	return nil
}

func (l *Log) scrubFile(f *file) error {
	h, err := l.open(f)
	if err != nil {
		return err
	}
	defer l.opt.Cache.release(h)
	check := func(sp *span, _ []byte) error {
		items, err := decodeSpan(f, h, sp)
		if err == nil {
			_, err = l.readBatches(f, h, items)
		}
		return err
	}
	if f.kLen == 0 {
		_, err := scanFull(f, h, check)
		return err
	}
	// The tail's index keeps growing beyond the part that this view covers.
	end, err := scanFrames(h.idx, f.idxBytes, func(frame) error { return nil })
	if err == nil && end != f.idxBytes {
		err = &CorruptError{File: f.key.path + idxSuffix, Pos: end, What: "frame"}
	}
	for i := 0; i < len(f.spans) && err == nil; i++ {
		err = check(&f.spans[i], nil)
	}
	return err
}
