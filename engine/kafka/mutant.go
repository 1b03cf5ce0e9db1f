package kafka

import (
	"sync/atomic"
	"time"

	"dyno/internal/mutant"
)

// mutantProduces counts the calls of mutantDelay, and mutantDelays counts the calls that slept.
var mutantProduces, mutantDelays atomic.Int64

const mutantDelayEvery = 100

// mutantDelay delays one out of every mutantDelayEvery Produce requests, and thus the later requests on its connection.
func mutantDelay() {
	if mutantProduces.Add(1)%mutantDelayEvery == 0 {
		mutantDelays.Add(1)
		time.Sleep(time.Duration(mutant.Delay.Size()))
	}
}
