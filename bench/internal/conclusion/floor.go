package conclusion

import (
	"fmt"
	"strings"

	"dyno/bench/record"
	"dyno/bench/stats"
)

// ValueSwitches names the brokers' context switches per record.
const ValueSwitches = "switches"

// floorPrefix begins the name of a value that the benchmark suite has measured on the floor, under the same load.
const floorPrefix = "floor_"

// floorQuantities lists the quantities that the benchmark suite keeps of the floor.
var floorQuantities = []string{"throughput", "response_p50", "response_p99", "broker_cpu", ValueSwitches}

// FloorUnits declares the units of the values that AddFloor stores. No comparison of results judges them.
func FloorUnits() []record.Unit {
	units := UnitsOf(floorQuantities...)
	for i := range units {
		units[i].Name, units[i].Better = floorPrefix+units[i].Name, ""
	}
	return units
}

// AddFloor adds the floor's values to the values of a repetition of dyno.
func AddFloor(values, floor map[string]float64) {
	for _, name := range floorQuantities {
		if v, ok := floor[name]; ok {
			values[floorPrefix+name] = v
		}
	}
}

// floorText gives dyno's ratios to the floor. It returns "" if the floor has not run.
func floorText(run *record.Run) string {
	var ratios []string
	for _, r := range []struct{ arm, quantity, words string }{
		{ArmLight, "broker_cpu", "light load %.1fx the CPU time"}, {ArmLight, "response_p50", "%.1fx the p50"},
		{ArmHalf, "response_p99", "medium %.1fx the p99"}, {ArmSaturate, "throughput", "full %.2fx the rate"},
	} {
		arm := run.Arm(r.arm)
		if arm == nil {
			continue
		}
		dyno, floor := arm.Values(r.quantity), arm.Values(floorPrefix+r.quantity)
		if len(dyno) > 0 && len(floor) > 0 {
			ratios = append(ratios, fmt.Sprintf(r.words, stats.Median(dyno)/stats.Median(floor)))
		}
	}
	if len(ratios) == 0 {
		return ""
	}
	return "Against the floor: " + strings.Join(ratios, ", ") + "."
}
