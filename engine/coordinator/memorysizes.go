package coordinator

import "errors"

// These constants estimate the heap bytes of a shard's state, apart from the strings that clients choose.
// TestBudgetsMatchTheHeap compares them with the real heap.
const (
	groupBytes     = 600  // a group without members
	offsetBytes    = 64   // a committed offset
	extrasBytes    = 32   // its offsetExtras
	stagedBytes    = 300  // what an offset takes in addition while its transaction is open
	rosterBytes    = 1000 // the maps of a group that has members
	memberBytes    = 400  // a classic member, or a member id that was issued
	consumerBytes  = 900  // a member that uses the consumer protocol
	elementBytes   = 64   // a protocol or a topic in a list
	partitionBytes = 130  // a partition that the coordinator assigns
	regexBytes     = 200  // for each byte of a compiled regular expression

	// emptyRecordBytes is the part of a group's record that groupBytes includes.
	emptyRecordBytes = 64
	// smallMetadataBytes is the size up to which the metadata of an existing offset may always grow.
	smallMetadataBytes = 64
)

var errNoMemory = errors.New("the coordinator's memory budget for groups is used up")

// put adds an entry to a map, and creates the map if necessary. Most groups have no members and need few of their maps.
func put[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}

// release frees a map if it is empty, because a map never shrinks.
func release[K comparable, V any](m *map[K]V) {
	if len(*m) == 0 {
		*m = nil
	}
}

func lenOf(s *string) int {
	if s == nil {
		return 0
	}
	return len(*s)
}

// size returns 0 if o is nil.
func (o *offset) size() int {
	switch {
	case o == nil:
		return 0
	case o.offsetExtras == &noExtras:
		return offsetBytes
	}
	return offsetBytes + extrasBytes + len(o.metadata)
}

func (c *Client) size() int { return len(c.ID) + len(c.Host) + len(c.User) + len(c.Alias) }

// size leaves out the member's assignment. The member's data counts twice, because the group's record repeats it.
func (m *member) size() int {
	n := len(m.id) + lenOf(m.instance) + m.client.size()
	for _, p := range m.protocols {
		n += elementBytes + len(p.Name) + len(p.Metadata)
	}
	return memberBytes + 2*n
}

func namesSize(names []string) (n int) {
	for _, name := range names {
		n += elementBytes/2 + len(name)
	}
	return n
}

func (m *consumer) size() int {
	n := consumerBytes + len(m.id) + lenOf(m.instance) + len(m.rack) + m.client.size() + m.namesBytes +
		regexBytes*len(m.regex) + partitionBytes*max(len(m.target), len(m.held)+len(m.revoking))
	return n + m.classic.size()
}

// size returns 0 if c is nil.
func (c *classicState) size() (n int) {
	for i := 0; c != nil && i < len(c.Protocols); i++ {
		n += elementBytes + len(c.Protocols[i].Name) + len(c.Protocols[i].Metadata)
	}
	return n
}

// growth estimates by how many bytes a heartbeat enlarges its member, which is nil if the member is new.
func (b *heartbeat) growth(m *consumer) (n int) {
	if m == nil {
		m, n = new(consumer), consumerBytes
	}
	if b.MemberEpoch == epochJoin {
		n += len(b.MemberID) + lenOf(b.InstanceID) + b.client.size() - len(m.id) - lenOf(m.instance) - m.client.size()
	}
	return n + max(0, namesSize(b.SubscribedTopicNames)-m.namesBytes) + max(0, lenOf(b.RackID)-len(m.rack)) +
		regexBytes*max(0, lenOf(b.SubscribedTopicRegex)-len(m.regex))
}

// headcount returns the number of members, including the clients that have only received a member id.
func (g *group) headcount() int { return len(g.members) + len(g.consumers) + len(g.pending) }

// measure charges the current size of a group's members, and frees the maps that the group does not use.
func (s *Shard) measure(g *group) {
	release(&g.members)
	release(&g.instances)
	release(&g.pending)
	release(&g.consumers)
	if g.consumers == nil {
		g.topics = nil
		g.topicNames = nil
		g.owners = nil
	}
	n := rosterBytes + 2*len(g.kind) + len(g.shared) + 2*elementBytes*len(g.topics)
	if g.headcount() == 0 {
		g.shared, g.awaited = "", nil
		n = max(0, len(g.kind)+len(g.stored)-emptyRecordBytes)
	}
	for id := range g.pending {
		n += memberBytes + len(id)
	}
	for id, m := range g.members {
		n += m.size() + 2*max(len(m.assignment), len(g.planned[id]))
	}
	for _, m := range g.consumers {
		n += m.size()
	}
	s.cfg.MemberMemory.Charge(n - g.measured)
	g.measured = n
}

// admitsGroup reports whether a member may create a group.
func (s *Shard) admitsGroup(name string) bool {
	return s.cfg.OffsetMemory.Admits(groupBytes+len(name), Create) && s.cfg.MemberMemory.Admits(rosterBytes, Create)
}

// reserve reports whether a group's members may grow by a number of bytes. It charges these bytes until the group is
// next measured.
func (s *Shard) reserve(g *group, bytes int, known bool) bool {
	priority := Extend
	if known {
		priority = Update
	}
	ok := s.cfg.MemberMemory.Admits(bytes, priority)
	if ok && bytes > 0 {
		s.cfg.MemberMemory.Charge(bytes)
		g.measured += bytes
	}
	return ok
}

// admitOffsets returns by how many bytes a commit enlarges its group, which is nil if the group is new. If the budget
// has no room, admitOffsets returns the offsets that it refuses instead. Existing offsets can always be committed.
func (s *Shard) admitOffsets(name string, g *group, list map[topicPartition]*offset) (bytes int,
	refused map[topicPartition]bool) {
	priority, own := Extend, 0
	if g == nil {
		g = new(group)
		priority = Create
		own = groupBytes + len(name)
	}
	for at, o := range list {
		old := g.offsets.get(at)
		if len(g.staged[at]) > 1 { // each further transaction would add a copy
			old = nil
		}
		if old == nil || len(o.metadata) > max(len(old.metadata), smallMetadataBytes) {
			bytes += o.size() - old.size()
			put(&refused, at, true)
		}
	}
	if bytes == 0 || s.cfg.OffsetMemory.Admits(own+bytes, priority) {
		return bytes, nil
	}
	return 0, refused
}
