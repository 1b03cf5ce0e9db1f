package scenario

import (
	"slices"
	"time"

	"dyno/bench/internal/machine"
)

// sample is the state of a load generator and of the machine at one progress report. All fields are cumulative.
type sample struct {
	elapsed       time.Duration // time since the load generator sent its first record
	acked         int64         // records acknowledged to this generator
	ackedByAll    int64         // records acknowledged to all load generators on the cluster
	written, read uint64        // bytes that the block device wrote and read; 0 if it has no counters
	brokerCPU     float64       // CPU time of the brokers, in seconds
	clientCPU     float64       // CPU time of the load generator, in seconds
	machine       machine.Pressures
}

// samples holds the progress reports of one load generator, which arrive about once a second.
type samples []sample

func (s samples) last() sample { return s[len(s)-1] }

// since drops the samples that were taken before the given elapsed time, but always keeps the last two samples.
func (s samples) since(elapsed time.Duration) samples {
	i := slices.IndexFunc(s, func(x sample) bool { return x.elapsed >= elapsed })
	if i < 0 || i > len(s)-2 {
		i = max(0, len(s)-2)
	}
	return s[i:]
}

// records is the number of records that were acknowledged between the first sample and the last.
func (s samples) records() float64 { return float64(s.last().acked - s[0].acked) }

func (s samples) duration() time.Duration { return s.last().elapsed - s[0].elapsed }

// rate returns the mean throughput between the first sample and the last, in records/s.
func (s samples) rate() float64 { return s.records() / s.duration().Seconds() }

// rates returns the records/s for each second after the first sample. A load generator that is short of CPU reports
// less often than once a second. So the rate of each second comes from the two samples that enclose the middle of that
// second.
func (s samples) rates() []float64 {
	rates := make([]float64, s.duration().Round(time.Second)/time.Second)
	middle := s[0].elapsed + time.Second/2
	for i := range rates {
		for len(s) > 2 && s[1].elapsed < middle {
			s = s[1:]
		}
		rates[i] = s[:2].rate()
		middle += time.Second
	}
	return rates
}

// fromStart returns the samples with a zero sample prepended for the start of the load. The zero sample has no machine
// counters, so the result is valid only for computing record rates.
func (s samples) fromStart() samples { return append(samples{{}}, s...) }

// traffic returns the write and read amplification between the first sample and the last, in device bytes per payload
// byte and replica. storedBytes is the size of a record times the number of replicas. ok is false if the device has no
// counters or no record was acknowledged.
func (s samples) traffic(storedBytes int) (written, read float64, ok bool) {
	first, last := s[0], s.last()
	payload := float64(last.ackedByAll-first.ackedByAll) * float64(storedBytes)
	if payload <= 0 || last.written == 0 {
		return 0, 0, false
	}
	return float64(last.written-first.written) / payload, float64(last.read-first.read) / payload, true
}
