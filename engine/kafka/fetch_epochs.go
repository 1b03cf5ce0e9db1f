package kafka

import "dyno/engine/partition"

// checkLastEpoch reports whether the client's last fetched epoch matches the log (KIP-595). If not, it sets the
// partition's error code or diverging epoch.
func (p *fetchPart) checkLastEpoch() bool {
	if p.offsetMissing() { // The epoch check below would mistake a lagging replica for a truncated log.
		p.code, p.delayError = codeOffsetNotAvailable, true
		return false
	}
	end := p.part.EpochEnd(p.lastEpoch)
	if end.Epoch < 0 {
		p.code = codeOffsetOutOfRange
		return false
	}
	if end.Epoch < p.lastEpoch || end.End < p.offset {
		p.diverged = end
		p.res = partition.ReadResult{Offsets: p.part.Offsets()}
		return false
	}
	return true
}

// encodeTags writes a partition's tagged fields: the diverging epoch (tag 0) or the current leader (tag 1).
func (p *fetchPart) encodeTags(v int16, o *out, b Backend, lead *leaders) {
	var at leaderAt
	if v >= 16 && (p.code == codeNotLeader || p.code == codeFencedEpoch) {
		at = lead.find(b, p.topic.name, p.topic.id, p.index)
	}
	switch {
	case p.code == codeNone && p.diverged.Epoch >= 0:
		o.uvarint(1)
		o.uvarint(0)
		o.uvarint(13)
		o.i32(int32(p.diverged.Epoch))
		o.i64(int64(p.diverged.End))
		o.tags(true)
	case at.node != 0:
		o.uvarint(1)
		lead.tag(o, 1, at)
	default:
		o.tags(true)
	}
}
