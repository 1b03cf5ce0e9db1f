package partition

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"

	"dyno/engine/ids"
)

// A record consists of its length, attributes (1 byte), timestamp delta, offset delta, key, value, number of headers,
// and the key and value of each header. All numbers are varints. Keys and values are preceded by their length, which is
// negative for null. Source: Kafka's DefaultRecord.

var (
	errTruncated = errors.New("record is truncated or has an invalid length")
	errRecord    = errors.New("record fields do not match the record length")
)

// The walk type tracks the progress of validating a batch's records.
type walk struct {
	at     int   // byte position of the next record
	i      int32 // index of the next record within the batch
	latest int64 // largest timestamp delta so far
	dense  bool  // the offset deltas so far are 0, 1, 2 and so on
}

func newWalk() walk { return walk{latest: math.MinInt64, dense: true} }

// add updates the validation state with the timestamp delta and offset delta of one valid record.
func (w *walk) add(time, offset int64) {
	w.latest, w.dense = max(w.latest, time), w.dense && offset == int64(w.i)
	w.i++
}

func (w *walk) recordError(n int32, err error) error {
	return fmt.Errorf("%w: record %d of %d: %w", ErrInvalidBatch, w.i, n, err)
}

// walkRecords checks that b consists of exactly n valid records.
func walkRecords(b []byte, n int32) (w walk, err error) {
	w = newWalk()
	for w.fastRecords(b, n); w.i < n; w.fastRecords(b, n) {
		next, time, offset, err := parseRecord(b, w.at)
		if err != nil {
			return w, w.recordError(n, err)
		}
		w.at = next
		w.add(time, offset)
	}
	if w.at != len(b) {
		return w, fmt.Errorf("%w: %d unexpected bytes follow the last record", ErrInvalidBatch, len(b)-w.at)
	}
	return w, nil
}

// fastRecords validates records until it has reached record n or a record that needs parseRecord. A record needs
// parseRecord if it has a varint longer than three bytes, is close to the end of b, or is malformed. This is the hot
// path, so it is a single loop without calls. Varint lengths are decoded with branches rather than arithmetic, so that
// the CPU can predict the lengths and read ahead.
func (w *walk) fastRecords(b []byte, n int32) {
	at := w.at
	i := w.i
	latest := w.latest
	dense := w.dense
	alike, stride := ^uint64(0), 0 // no record matches this initial value of alike
	for ; i < n && len(b)-at >= 16; i++ {
		word := binary.LittleEndian.Uint64(b[at:])
		if word&plainAlike == alike && len(b)-at >= stride && b[at+stride-1] == 0 {
			at += stride
			latest = max(latest, unzigzag(word>>24&0x7f))
			dense = dense && word>>32&0x7f == 2*uint64(i)
			continue
		}
		size, p := shortNumber(b, at)
		next := p + int(size>>1)
		time, p := shortNumber(b, p+1)
		offset, p := shortNumber(b, p)
		key, p := shortNumber(b, p)
		if key&1 == 0 {
			p += int(key >> 1)
		}
		if len(b)-p < 3 {
			break
		}
		value, p := shortNumber(b, p)
		if value&1 == 0 {
			p += int(value >> 1)
		}
		if size|time|offset|key|value >= shortEnd || size&1 != 0 || p >= len(b) {
			break
		}
		if b[p] != 0 {
			p = shortHeaders(b, p)
		}
		if p+1 != next {
			break
		}
		if word&plainMask == plainShape && size == value+2*plainFields {
			alike, stride = word&plainAlike, next-at
		}
		at = next
		latest = max(latest, unzigzag(time))
		dense = dense && offset == 2*uint64(i)
	}
	w.at = at
	w.i = i
	w.latest = latest
	w.dense = dense
}

// These masks apply to the first 8 bytes of a "plain" record, which has no key, no headers, and a value of 64 to 8,191
// bytes. The 8 bytes hold the size (2), the attributes, the two deltas (1 each), the null key and the value length (2).
// If a record and the previous plain record are equal under the mask plainAlike, both records have the same length, and
// the record is valid if it also ends without headers. The next record can then be found without decoding the size, so
// validation is as cheap as a loop that reads only the sizes.
const (
	plainMask  = 0x80_80_ff_80_80_00_80_80
	plainShape = 0x00_80_01_00_00_00_00_80
	plainAlike = 0xff_ff_ff_80_80_00_ff_ff

	plainFields = 7 // bytes in a plain record (defined above), excluding its size field and value
)

// shortHeaders skips a record's headers, starting with the header count at position p, and returns the position of
// their last byte. It returns -1 if the headers are invalid or must be parsed by the slower parseRecord.
func shortHeaders(b []byte, p int) int {
	// Zigzag encoding doubles the header count, so the raw byte is the total number of keys and values.
	left := b[p]
	p++
	if left&1 != 0 || left >= 0x80 {
		return -1
	}
	for ; left > 0; left-- {
		if len(b)-p < 3 {
			return -1
		}
		size, next := shortNumber(b, p)
		p = next
		if size&1 == 0 {
			p += int(size >> 1)
		} else if left&1 == 0 { // a header's key must not be null
			return -1
		}
		if size >= shortEnd {
			return -1
		}
	}
	return p - 1
}

// shortNumber decodes a varint of one to three bytes. For a longer varint, it returns a value of at least shortEnd.
func shortNumber(b []byte, at int) (v uint64, next int) {
	if v = uint64(b[at]); v < 0x80 {
		return v, at + 1
	}
	if v = v&0x7f | uint64(b[at+1])<<7; v < 1<<14 {
		return v, at + 2
	}
	return v&(1<<14-1) | uint64(b[at+2])<<14, at + 3
}

const shortEnd = 1 << 21

func unzigzag(v uint64) int64 { return int64(v>>1) ^ -int64(v&1) }

// parseRecord parses the record that begins at b[at], and returns the position after the record.
func parseRecord(b []byte, at int) (next int, time, offset int64, err error) {
	size, w := varint(b[at:])
	if w <= 0 || size <= 0 || size > int64(len(b)-at-w) {
		return 0, 0, 0, errTruncated
	}
	next = at + w + int(size)
	f := fields{b: b[at+w : next], left: size}
	time, offset, err = f.record()
	return next, time, offset, err
}

// The fields type reads the fields of one record from the slice b, or from the reader r if the record is too large for
// one buffer. After an error, its methods return zeros.
type fields struct {
	b    []byte
	r    *bufio.Reader // nil if b holds the whole record
	left int64
	err  error
}

// record reads all fields of one record and returns its timestamp delta and offset delta.
func (f *fields) record() (time, offset int64, err error) {
	f.skip(1)
	time, offset = f.varint(), f.varint()
	f.skip(f.varint())
	f.skip(f.varint())
	headers := f.varint()
	if headers < 0 || headers > f.left {
		return 0, 0, errRecord
	}
	for i := 2 * headers; i > 0 && f.err == nil; i-- {
		size := f.varint()
		if size < 0 && i%2 == 0 { // a header's key must not be null
			f.err = errRecord
		}
		f.skip(size)
	}
	if f.err == nil && f.left != 0 {
		f.err = errRecord
	}
	return time, offset, f.err
}

func (f *fields) varint() int64 {
	if f.err != nil {
		return 0
	}
	b := f.b
	if f.r != nil {
		b, _ = f.r.Peek(int(min(f.left, binary.MaxVarintLen64)))
	}
	v, w := varint(b)
	if w <= 0 {
		f.err = errRecord
		return 0
	}
	f.skip(int64(w))
	return v
}

// skip skips n bytes. A negative n is the length of a null field and skips nothing.
func (f *fields) skip(n int64) {
	switch {
	case f.err != nil || n <= 0:
		return
	case n > f.left:
		f.err = errRecord
		return
	case f.r != nil:
		_, f.err = f.r.Discard(int(n))
	default:
		f.b = f.b[n:]
	}
	f.left -= n
}

// windows pools the buffers through which decompressed records are read.
var windows = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, 64<<10) }}

// readRecords calls the use callback with a reader for the decompressed records of a batch. The callback may be called
// again, with a reader that starts over. readRecords returns the callback's error, ErrInvalidBatch or ErrBatchTooLarge.
func readRecords(b []byte, use func(r *bufio.Reader) error) error {
	codec := Codec(readInfo(b).Attributes & attrCodec)
	return inflate(codec, b[headerBytes:], inflatedBytesMax, func(in io.Reader) error {
		r := windows.Get().(*bufio.Reader)
		defer windows.Put(r)
		defer r.Reset(nil)
		r.Reset(in)
		return use(r)
	})
}

// nextRecord reads one record. A record larger than the buffer is read field by field.
func nextRecord(r *bufio.Reader) (time, offset int64, err error) {
	head, _ := r.Peek(binary.MaxVarintLen64) // may return fewer bytes at the end of the stream
	size, w := varint(head)
	if w <= 0 || size <= 0 {
		return 0, 0, errTruncated
	}
	if size > int64(r.Size()-w) {
		_, _ = r.Discard(w)
		f := fields{r: r, left: size}
		return f.record()
	}
	b, err := r.Peek(w + int(size))
	if err != nil {
		return 0, 0, errTruncated
	}
	_, time, offset, err = parseRecord(b, 0)
	_, _ = r.Discard(len(b))
	return time, offset, err
}

// walkStream is like walkRecords for a stream: it checks that r holds exactly n valid records.
func walkStream(r *bufio.Reader, n int32) (w walk, err error) {
	w = newWalk()
	for w.i < n {
		_, _ = r.Peek(1) // fills the buffer
		b, _ := r.Peek(r.Buffered())
		w.at = 0
		w.fastRecords(b, n)
		_, _ = r.Discard(w.at)
		if w.i == n {
			break
		}
		time, offset, err := nextRecord(r)
		if err != nil {
			return w, w.recordError(n, err)
		}
		w.add(time, offset)
	}
	if _, err := r.ReadByte(); err != io.EOF {
		return w, fmt.Errorf("%w: unexpected data after the last of %d records", ErrInvalidBatch, n)
	}
	return w, nil
}

// scanTimes calls f with the offset and timestamp of each record of a batch, in order, until f returns false. Errors:
// ErrInvalidBatch, ErrBatchTooLarge.
func scanTimes(b []byte, f func(offset ids.Offset, ms int64) bool) error {
	in, reported := readInfo(b), int32(0)
	return readRecords(b, func(r *bufio.Reader) error {
		for i := range in.Records {
			time, offset, err := nextRecord(r)
			if err != nil {
				return fmt.Errorf("%w: record %d of %d: %w", ErrInvalidBatch, i, in.Records, err)
			}
			ms := in.BaseTimestampMS + time
			if in.Attributes&attrAppendTime != 0 {
				ms = in.MaxTimestampMS
			}
			if i < reported { // f saw this record before decompression started over
				continue
			}
			reported++
			if !f(baseOffset(b)+ids.Offset(offset), ms) {
				return nil
			}
		}
		return nil
	})
}

// firstAt returns the first record of b with offset >= from and timestamp >= ms. It ignores unreadable records, which
// consumers cannot read either.
func firstAt(b []byte, ms int64, from ids.Offset) (found TimedOffset, ok bool) {
	_ = scanTimes(b, func(offset ids.Offset, at int64) bool {
		if ok = offset >= from && at >= ms; ok {
			found = TimedOffset{Offset: offset, TimestampMS: at, Epoch: leaderEpoch(b)}
		}
		return !ok
	})
	return found, ok
}

// newest returns the first record of b that has the largest timestamp. It ignores unreadable records and records below
// the given offset.
func newest(b []byte, from ids.Offset) TimedOffset {
	best := TimedOffset{Offset: -1}
	_ = scanTimes(b, func(offset ids.Offset, at int64) bool {
		if offset >= from && (best.Offset < 0 || at > best.TimestampMS) {
			best = TimedOffset{Offset: offset, TimestampMS: at, Epoch: leaderEpoch(b)}
		}
		return true
	})
	return best
}
