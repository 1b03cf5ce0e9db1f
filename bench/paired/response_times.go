package paired

import (
	"bytes"
	"cmp"
	"fmt"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// responseDigits is the precision of the histograms in a ledger. An error of 1 % does not show in a chart.
const responseDigits = 2

// SetResponse stores the response times of the run, in nanoseconds. It does nothing if h is nil or empty.
func (o *Outcome) SetResponse(h *hdr.Histogram) error {
	if h == nil || h.TotalCount() == 0 {
		return nil
	}
	coarse := hdr.New(h.LowestTrackableValue(), max(h.HighestTrackableValue(), h.Max()), responseDigits)
	coarse.Merge(h) // the range covers every value
	encoded, err := coarse.EncodeV2()
	if err != nil {
		return fmt.Errorf("encode response times: %w", err)
	}
	o.Response = string(encoded)
	for _, bar := range coarse.Distribution() {
		o.Responses.Add(bar.To, bar.Count)
	}
	return nil
}

// ResponseLog returns an HdrHistogram log with one histogram for each side, tagged base or head. A histogram combines
// the accepted runs of the main stage, without the A/A blocks. The log is empty unless both sides have response times.
// A last line repeats the head without a tag.
func (l *Ledger) ResponseLog(p *Plan) ([]byte, error) {
	pooled := map[Side]*hdr.Histogram{}
	for _, r := range l.Stored() {
		hasResponseTimes := r.Response != "" && r.Status == OK
		if !hasResponseTimes || r.Stage != Main || p.Null(l.Header.Seed, r.Slot) {
			continue
		}
		switch h, err := hdr.Decode([]byte(r.Response)); {
		case err != nil:
			return nil, fmt.Errorf("decode response times of %s, run %d: %w", r.Slot, r.Place, err)
		case pooled[r.Side] == nil:
			pooled[r.Side] = h
		case pooled[r.Side].Merge(h) > 0:
			return nil, fmt.Errorf("merge response times of %s, run %d: values are out of range", r.Slot, r.Place)
		}
	}
	var log bytes.Buffer
	for _, side := range []Side{Base, Head, ""} { // Java's log processor needs a line without a tag
		h := pooled[cmp.Or(side, Head)]
		if h == nil {
			return nil, nil
		}
		h.SetTag(string(side))
		if err := hdr.NewHistogramLogWriter(&log).OutputIntervalHistogram(h); err != nil {
			return nil, fmt.Errorf("encode response times: %w", err)
		}
	}
	return log.Bytes(), nil
}
