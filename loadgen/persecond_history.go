package loadgen

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// history holds the intervals of a run. They are in memory, unless the spool method moves them to a temporary file. The
// memory of the process then does not grow during the run.
//
// A history in memory has at most about intervalsMax intervals. Whenever it is full, it doubles their length.
//
// In the file, each interval is a spoolHeader, the interval as JSON, and its encoded histograms.
type history struct {
	intervals []interval
	halved    []interval // the first pairs of a full history, merged
	doublings int
	file      *os.File   // already unlinked; the garbage collector closes it once the result is unreachable
	keep      bool       // also keep the intervals in memory, without their histograms
	written   int        // the number of intervals in the file
	overflow  []interval // the intervals that did not fit into the file
}

// spoolHeader holds the sizes of the parts of an interval in the file.
type spoolHeader struct {
	JSON  uint32
	Hists [seriesCount]uint32
}

// spooled locates the histograms of an interval in the file.
type spooled struct {
	file  *os.File
	at    int64
	sizes [seriesCount]uint32
}

// spool makes the history write the intervals to a temporary file. The argument sets the field keep.
func (h *history) spool(keep bool) (err error) {
	if h.file, err = os.CreateTemp("", "dyno-load-"); err == nil {
		err = os.Remove(h.file.Name())
	}
	if err != nil {
		return fmt.Errorf("failed to create a temporary file for the histograms (TMPDIR sets its directory): %w", err)
	}
	h.keep = keep
	return nil
}

// add appends an interval. If the file cannot be written, the interval and all later intervals stay in memory.
func (h *history) add(iv interval) error {
	if h.file == nil {
		return h.addMerging(iv)
	}
	if len(h.overflow) == 0 && h.write(&iv) == nil {
		h.written++
		iv.encoded = [seriesCount][]byte{}
		if !h.keep {
			return nil
		}
	} else {
		h.overflow = append(h.overflow, iv)
	}
	h.intervals = append(h.intervals, iv)
	return nil
}

// intervalsMax is six hours of seconds.
const intervalsMax = 6 * 60 * 60

func (h *history) addMerging(iv interval) error {
	lastIsOpen := func() bool {
		return len(h.intervals) > 0 && h.intervals[len(h.intervals)-1].seconds() < 1<<h.doublings
	}
	if len(h.intervals) >= intervalsMax && !lastIsOpen() {
		if err := h.halve(); err != nil {
			return err
		}
	}
	if lastIsOpen() {
		return h.intervals[len(h.intervals)-1].extend(&iv)
	}
	h.intervals = append(h.intervals, iv)
	return nil
}

// pairsAtOnce limits for how long halve delays the collector.
const pairsAtOnce = 32

// halve merges the next pairs of intervals. After the last pair, the merged intervals replace the history.
func (h *history) halve() error {
	for range pairsAtOnce {
		rest := h.intervals[2*len(h.halved):]
		if len(rest) < 2 {
			h.intervals = append(h.halved, rest...)
			h.halved = nil
			h.doublings++
			return nil
		}
		h.halved = append(h.halved, rest[0])
		if err := h.halved[len(h.halved)-1].extend(&rest[1]); err != nil {
			return err
		}
	}
	return nil
}

func (iv *interval) seconds() int { return 1 + iv.absorbed }

// extend adds the following interval. The lag is the higher of the two.
func (iv *interval) extend(next *interval) error {
	iv.EndNs = next.EndNs
	iv.Warmup = next.Warmup
	iv.absorbed += next.seconds()
	iv.Sent += next.Sent
	iv.Acked += next.Acked
	iv.Failed += next.Failed
	iv.Unknown += next.Unknown
	iv.Consumed += next.Consumed
	iv.Backpressure += next.Backpressure
	iv.Uncommitted += next.Uncommitted
	iv.Waiting = higher(iv.Waiting, next.Waiting)
	iv.Pause = max(iv.Pause, next.Pause)
	if iv.Lag != nil && next.Lag != nil {
		iv.Lag = new(max(*iv.Lag, *next.Lag))
	}
	for s, q := range []**Quantiles{&iv.Response, &iv.Service, &iv.Delay, &iv.E2E} {
		h, err := iv.histogram(series(s))
		more, nextErr := next.histogram(series(s))
		if err = errors.Join(err, nextErr); err == nil && more != nil {
			if h != nil {
				more.Merge(h)
			}
			*q = QuantilesOf(more)
			iv.encoded[s], err = more.EncodeV2()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (h *history) write(iv *interval) error {
	record, err := json.Marshal(iv)
	header := spoolHeader{JSON: uint32(len(record))}
	for s, encoded := range iv.encoded {
		header.Hists[s], record = uint32(len(encoded)), append(record, encoded...)
	}
	if err = errors.Join(err, binary.Write(h.file, binary.LittleEndian, header)); err == nil {
		_, err = h.file.Write(record)
	}
	return err
}

// restore reads the intervals back from the file after the run. Their histograms stay in the file.
func (h *history) restore() error {
	if h.file == nil {
		return nil
	}
	h.intervals = make([]interval, h.written, h.written+len(h.overflow))
	r := bufio.NewReader(io.NewSectionReader(h.file, 0, math.MaxInt64))
	at := int64(0)
	for i := range h.intervals {
		var header spoolHeader
		err := binary.Read(r, binary.LittleEndian, &header)
		summary, iv := make([]byte, header.JSON), &h.intervals[i]
		_, readErr := io.ReadFull(r, summary)
		at += int64(binary.Size(header) + len(summary))
		iv.spooled = spooled{h.file, at, header.Hists}
		for _, size := range header.Hists {
			_, skipErr := r.Discard(int(size))
			at, err = at+int64(size), errors.Join(err, skipErr)
		}
		if err = errors.Join(err, readErr, json.Unmarshal(summary, iv)); err != nil {
			return fmt.Errorf("failed to read second %d from the temporary file: %w", i, err)
		}
	}
	h.intervals = append(h.intervals, h.overflow...)
	return nil
}

// histogram returns the interval's histogram for one kind of latency, or nil if it is empty.
func (iv *interval) histogram(s series) (h *hdr.Histogram, err error) {
	encoded := iv.encoded[s]
	if sizes := iv.spooled.sizes; sizes[s] > 0 {
		at := iv.spooled.at
		for _, size := range sizes[:s] {
			at += int64(size)
		}
		encoded = make([]byte, sizes[s])
		_, err = iv.spooled.file.ReadAt(encoded, at)
	}
	if err == nil && encoded != nil {
		h, err = hdr.Decode(encoded)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to read the %s histogram of an interval: %w", seriesNames[s], err)
	}
	return h, nil
}
