package loadgen

import "fmt"

// Violation describes the delivery guarantees that the run found violated. It returns "" if there are none or the run
// was not verified.
//
// At acks=all the producer is idempotent, so any lost, duplicated, reordered or corrupted record is a violation. It is
// also a violation if a rejected record is in the log, or if a record is not at its acknowledged offset. A visible
// aborted record, a torn transaction, and a stale or resurrected key are violations too, and so is a record that the
// live consumers have missed. At acks 1 and 0, only corruption, a wrong CRC and a changed timestamp are violations.
func (r *Result) Violation() string {
	v := r.Detail.Verification
	switch {
	case r.system != nil:
		return r.system.Violation(r)
	case v == nil:
		return ""
	case r.Detail.Pipeline != nil:
		return r.Detail.Pipeline.violation(r)
	case r.Detail.Mode == modeRead:
		if v.Corrupted > 0 {
			return fmt.Sprintf("%d corrupted and %d good records", v.Corrupted, v.Read)
		}
		return ""
	case r.acks == AcksAll && (!v.clean() || v.Refused+v.Misplaced > 0):
		return fmt.Sprintf("%d lost, %d duplicated, %d reordered, %d corrupted of %d acknowledged%s",
			v.Lost, v.Duplicated, v.Reordered, v.Corrupted, r.Acked, v.rareOffences())
	case v.Corrupted+v.WrongCRC+v.Retimed > 0:
		return fmt.Sprintf("%d corrupted of %d acknowledged%s", v.Corrupted, r.Acked, v.damage())
	}
	return ""
}

// Incomplete describes how many records the verification could not check, or returns "" if it checked all.
func (r *Result) Incomplete() string {
	if v := r.Detail.Verification; v != nil && v.Compacted > 0 {
		return fmt.Sprintf("%d records not checked: they are gone, and the topic may be compacted, but its configs "+
			"cannot be read without the right DescribeConfigs", v.Unchecked)
	} else if v != nil && v.Pending > 0 && r.Detail.Pipeline != nil {
		return fmt.Sprintf("%d records not checked: they had not arrived, but the pipeline was still writing other "+
			"records; raise --read-timeout", v.Unchecked)
	} else if v != nil && v.Pending > 0 {
		return fmt.Sprintf("%d records not checked: their topic was deleted before the consumer read them", v.Unchecked)
	} else if v != nil && v.Unchecked > 0 {
		return fmt.Sprintf("%d records not checked: retention deleted them before the consumer read them", v.Unchecked)
	}
	return ""
}

// rareOffences describes the kinds of violation that have no field in Report. It returns "" if there were none.
func (v *Verification) rareOffences() (s string) {
	s = v.damage()
	if v.Missed > 0 {
		s += fmt.Sprintf("; the consumers missed %d records that the log has", v.Missed)
	}
	if v.Refused > 0 {
		s += fmt.Sprintf("; %d rejected but present", v.Refused)
	}
	if v.Truncated > 0 {
		s += fmt.Sprintf("; %d of the lost records were truncated after they had been read", v.Truncated)
	}
	if v.Misplaced > 0 {
		s += fmt.Sprintf("; %d at a different offset than acknowledged", v.Misplaced)
	}
	if v.Aborted+v.Torn > 0 {
		s += fmt.Sprintf("; %d aborted but visible, %d torn transactions", v.Aborted, v.Torn)
	}
	if v.Keys > 0 {
		s += fmt.Sprintf("; last values of %d keys: %d stale, %d resurrected", v.Keys, v.Stale, v.Resurrected)
	}
	return s
}

// damage describes the changes that the checksums in the records do not show.
func (v *Verification) damage() (s string) {
	if v.WrongCRC > 0 {
		s += fmt.Sprintf("; %d partitions have a batch with a wrong CRC", v.WrongCRC)
	}
	if v.Retimed > 0 {
		s += fmt.Sprintf("; %d with a changed timestamp", v.Retimed)
	}
	return s
}
