package kube

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// partnerTimeout is how long a pod may lack a machine after its partner has got one. By default, the scheduler
	// retries a pod within 10 s of such a change.
	partnerTimeout = 15 * time.Second
	// avoidTimeout is how long a pair may find no machine before the crowded machines are tried again.
	avoidTimeout = time.Minute
	// crowdedMax limits the number of machines that the pods avoid. The oldest entry is dropped first.
	crowdedMax = 64
)

// errPlaceAgain means that the brokers' pods must be replaced, because the list of crowded machines has changed.
var errPlaceAgain = errors.New("placing the brokers again")

// placement finds machines for the pairs of pods that run the same node of both images. The scheduler places one pod at
// a time, so the first pod of a pair can take a machine's last place. Its partner must run on the same machine, and
// would wait forever. New pods avoid such a crowded machine.
type placement struct {
	crowded []string
	since   map[stuckPod]time.Time // when each of the current pods was first seen in that state
}

// stuckPod is a pod for which the scheduler has found no machine.
type stuckPod struct {
	name           string
	partnerMachine string // empty if the partner has no machine either
}

// review returns errPlaceAgain if a pod has waited too long, and other machines might help.
func (pl *placement) review(pairs [][2]*pod, now time.Time) error {
	since := map[stuckPod]time.Time{}
	var full []string
	var tooFewMachines bool
	for _, pair := range pairs {
		for i, p := range pair {
			if !p.unschedulable() {
				continue
			}
			stuck := stuckPod{p.Metadata.Name, pair[1-i].Spec.NodeName}
			began, known := pl.since[stuck]
			if !known {
				began = now
			}
			since[stuck] = began
			switch waited := now.Sub(began); {
			case stuck.partnerMachine != "" && waited >= partnerTimeout:
				full = append(full, stuck.partnerMachine)
			case waited >= avoidTimeout:
				tooFewMachines = true
			}
		}
	}
	pl.since = since
	switch {
	case len(full) > 0:
		slices.Sort(full)
		pl.crowded = append(pl.crowded, slices.Compact(full)...)
		pl.crowded = pl.crowded[max(0, len(pl.crowded)-crowdedMax):]
		return fmt.Errorf("%w: %s", errPlaceAgain, pl.describe())
	case tooFewMachines && len(pl.crowded) > 0:
		pl.crowded = nil
		return fmt.Errorf("%w: the avoided machines may have room by now", errPlaceAgain)
	}
	return nil
}

func (pl *placement) describe() string {
	return fmt.Sprintf("%d of the machines had room for only one pod of a pair (%s)", len(pl.crowded),
		strings.Join(pl.crowded, ", "))
}
