package hosting

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var throttle Throttle
		throttle.SetRate(1000)
		for range 100 { // a producer below the rate
			if pause := throttle.charge(50); pause != 0 {
				t.Fatalf("a slow producer pauses for %v", pause)
			}
			time.Sleep(100 * time.Millisecond)
		}
		began := time.Now()
		for range 100 { // a producer that only waits for its pauses
			time.Sleep(throttle.charge(100))
		}
		want := 10*time.Second - throttleCredit
		if took := time.Since(began); took.Round(time.Millisecond) != want || throttle.Paused() != took {
			t.Errorf("10,000 bytes took %v with pauses of %v, want %v", took, throttle.Paused(), want)
		}
		if pause := throttle.charge(1 << 30); pause != producerPauseMax {
			t.Errorf("a huge batch pauses for %v", pause)
		}
		time.Sleep(throttleLife)
		if pause := throttle.charge(1 << 30); pause != 0 {
			t.Errorf("a rate that nobody has renewed causes a pause of %v", pause)
		}
	})
}
