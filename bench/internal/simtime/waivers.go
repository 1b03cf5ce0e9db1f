package simtime

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dyno/bench/gate"
)

// WaiversFile is the path of the waivers in a checkout.
const WaiversFile = "bench/counters/waivers.yaml"

// functionPrefix begins the gate.Waiver.Metric of a waiver for a function.
const functionPrefix = "func "

// NewWaivers returns what the head's waivers allow beyond the base's waivers, whose costs the base already has. Error:
// gate.ErrWaiver.
func NewWaivers(base, head *Built) ([]gate.Waiver, error) {
	old, _ := base.waivers() // the head is not to blame for this file
	list, err := head.waivers()
	return beyond(old, list), err
}

// beyond reduces each waiver of the list by the old waiver for the same metric. A waiver for a wait has no amount, so
// it is new if its reason is new.
func beyond(old, list []gate.Waiver) []gate.Waiver {
	for i := range list {
		at := slices.IndexFunc(old, func(o gate.Waiver) bool { return o.Metric == list[i].Metric })
		if at >= 0 && (!strings.HasPrefix(list[i].Metric, waitPrefix) || list[i].Reason == old[at].Reason) {
			list[i].Share = max(0, list[i].Share-old[at].Share)
			list[i].Value = max(0, list[i].Value-old[at].Value)
		}
	}
	return list
}

// waivers leaves it to the counter check to reject expired waivers and unknown names.
func (b *Built) waivers() ([]gate.Waiver, error) {
	raw, err := os.ReadFile(filepath.Join(b.tree.Dir(), WaiversFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return gate.ReadWaivers(WaiversFile, raw, func(string) bool { return true }, time.Time{})
}

// waive accepts a row if the waivers allow all that exceeds its tolerance. grown holds the growth of each function, and
// may be nil.
func waive(row *gate.Row, m *metric, waivers []gate.Waiver, grown map[string]float64) {
	allowed, reason := 0.0, ""
	for _, w := range waivers {
		amount := w.Share**row.Base + w.Value
		if function, ok := strings.CutPrefix(w.Metric, functionPrefix); ok {
			amount = min(amount, growthIn(grown, function))
		} else if matches, _ := path.Match(w.Metric, row.Name); !matches { // a bad pattern matches nothing
			continue
		}
		if amount > 0 {
			allowed += amount
			reason = fmt.Sprintf("until %s: %s", w.Expires.Format(time.DateOnly), w.Reason)
		}
	}
	worse := *row.Head - *row.Base
	if row.Unit == RateUnit {
		worse = -worse
	}
	if allowed > 0 && worse-allowed <= m.tolerance()*(*row.Base+m.Slack) {
		row.Verdict, row.Note = gate.Waived, reason
	}
}
