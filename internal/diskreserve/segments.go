package diskreserve

// Segments describes the unused segments of a WAL.
type Segments struct {
	Usable   int  // includes the reserved segment and the held-back segments
	HeldBack int  // 0 or CompactionSegments on a node
	NoSpace  bool // the last attempt to create a segment has found no space
}

// Unreserved returns the number of segments that any append may use. It is negative if reserves are missing.
func (s Segments) Unreserved() int { return s.Usable - 1 - s.HeldBack }

// Full reports whether the disk counts as full.
func (s Segments) Full() bool { return s.NoSpace && s.Unreserved() <= 0 }

// Exhausted reports whether even the reserved segment has been taken.
func (s Segments) Exhausted() bool { return s.NoSpace && s.Usable == 0 }

// Grants reports whether an append may take a segment now. An append that may use the reserves gets them only on a full
// disk, or such appends could spend the reserves before the node refuses any record.
func (s Segments) Grants(usesReserves bool) bool {
	grantsReserve := usesReserves && s.NoSpace && s.Usable > 0
	return s.Unreserved() > 0 || grantsReserve
}

// Refuses reports whether an append must fail, because waiting for a segment would not help.
func (s Segments) Refuses(usesReserves bool) bool { return s.NoSpace && !s.Grants(usesReserves) }
