package proof

// offsetSamples holds the offsets of the records whose sequence numbers are multiples of a stride. The stride begins at
// offsetSampleEvery, and doubles whenever the list would exceed offsetSamplesMax entries.
type offsetSamples struct {
	doublings uint8
	list      []int64 // 1 + the offset of each sampled record; 0 if unknown
}

const offsetSampleEvery, offsetSamplesMax = 512, 512

func (s *offsetSamples) stride() uint64 { return offsetSampleEvery << s.doublings }

func (s *offsetSamples) set(seq uint64, offset int64) {
	if seq%offsetSampleEvery != 0 || offset < 0 {
		return
	}
	for ; seq/s.stride() >= offsetSamplesMax; s.doublings++ {
		for i := 0; i < len(s.list); i += 2 {
			s.list[i/2] = s.list[i]
		}
		s.list = s.list[:(len(s.list)+1)/2]
	}
	if seq%s.stride() == 0 {
		i := int(seq / s.stride())
		s.list = append(s.list, make([]int64, max(0, i+1-len(s.list)))...)
		s.list[i] = offset + 1
	}
}

// get returns the offset of a record, or -1 if it is unknown.
func (s *offsetSamples) get(seq uint64) int64 {
	if seq%offsetSampleEvery != 0 || seq%s.stride() != 0 || seq/s.stride() >= uint64(len(s.list)) {
		return -1
	}
	return s.list[seq/s.stride()] - 1
}
