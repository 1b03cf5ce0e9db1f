package cell

import (
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// Result holds the throughput, latency and CPU time measured for one configuration of a log experiment.
type Result struct {
	Ops        int64   `json:"ops"`      // number of records, or of writes for a RawSpec
	Bytes      int64   `json:"bytes"`    // payload bytes written
	Seconds    float64 `json:"seconds"`  // time from the start signal until the last byte is durable
	Syncs      int64   `json:"syncs"`    // number of syncs, as counted by the log
	P50Ns      float64 `json:"p50_ns"`   // median time for an append to become durable
	P99Ns      float64 `json:"p99_ns"`   // 99th percentile of the time to become durable
	CPUSeconds float64 `json:"cpu_s"`    // user and system time during the measurement
	Verified   int64   `json:"verified"` // records read back after reopening; equals Ops
	Phase      string  `json:"phase"`    // how the disk space was prepared, such as "pre-filled"
}

// meter measures the elapsed time and the CPU time of an interval.
type meter struct {
	start time.Time
	cpu   float64
}

func startMeter() meter {
	return meter{start: time.Now(), cpu: cpuSeconds()}
}

// stop stores the elapsed time and the CPU time in r.
func (m meter) stop(r *Result) {
	r.Seconds = time.Since(m.start).Seconds()
	r.CPUSeconds = cpuSeconds() - m.cpu
}

// setLatencies sorts times and stores their median and 99th percentile in r.
func (r *Result) setLatencies(times []time.Duration) {
	if len(times) == 0 {
		return
	}
	slices.Sort(times)
	at := func(q float64) float64 { return float64(times[int(q*float64(len(times)-1))]) }
	r.P50Ns, r.P99Ns = at(0.50), at(0.99)
}

func cpuSeconds() float64 {
	var ru unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &ru) != nil {
		return 0
	}
	return time.Duration(ru.Utime.Nano() + ru.Stime.Nano()).Seconds()
}

// dropCache evicts a file's pages from the page cache, so that verification reads from the device.
func dropCache(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("page cache eviction failed: %w", err)
	}
	defer f.Close()
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return fmt.Errorf("could not evict %s from the page cache: %w", f.Name(), err)
	}
	return nil
}
