package health

import (
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestReportEncoding(t *testing.T) {
	const us = time.Microsecond
	want := report{run: 1 << 32, sent: time.Hour, flags: slow | timed, echo: 2 * us, held: 3 * us, metadata: 4,
		disk: sample{5 * us, 6}, delay: 7 * us, otherLinks: sample{8 * us, 9}, routes: []route{{1<<31 - 1, 3}, {2, 1}}}
	b := want.encode()
	for _, later := range [][]byte{nil, {1, 2, 3}} { // a later version may append fields
		if got, ok := decodeReport(append(b, later...)); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	for n := range b {
		if _, ok := decodeReport(b[:n]); ok {
			t.Errorf("the first %d of %d bytes are accepted", n, len(b))
		}
	}
}

// Arbitrary bytes cause no large allocation and no negative time.
func TestReportFromArbitraryBytes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := append([]byte{kindReport}, rapid.SliceOf(rapid.Byte()).Draw(t, "bytes")...)
		if r, _ := decodeReport(b); len(r.routes) > len(b) || min(r.sent, r.echo, r.held, r.delay) < 0 {
			t.Fatalf("got %+v", r)
		}
	})
}
