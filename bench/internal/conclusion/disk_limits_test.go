package conclusion

import (
	"slices"
	"strings"
	"testing"

	"dyno/bench/record"
)

func TestDiskUseAgainstLimits(t *testing.T) {
	values := map[string]float64{}
	for range 2 { // The periods of a repetition add up.
		DiskUse{Seconds: 1, ReadBytes: 5e6, WrittenBytes: 10e6, Reads: 100, Writes: 200}.AddTo(values, 1)
	}
	run := func(disk string) *record.Run {
		return &record.Run{Config: map[string]any{ConfigDisk: disk},
			Arms: []record.Arm{{Name: "a", Repetitions: []record.Repetition{{Status: record.OK, Values: values}}}}}
	}
	for disk, want := range map[string]string{
		"20MB/s,1000iops":     "a|1|5.0|10.0|50 %|100|200|20 %",
		"20MB/s,1000iops,2ms": "a|1|5.0|10.0|75 %|100|200|30 %",
		"1000iops":            "a|1|5.0|10.0|-|100|200|20 %",
	} {
		if rows := DiskRows(run(disk)); len(rows) != 2 || strings.Join(rows[1], "|") != want {
			t.Errorf("%s: got %q, want %s", disk, rows, want)
		}
	}
	a := run("20MB/s")
	if Comparable(a, run("20MB/s,queue")) || !Comparable(a, run("20MB/s")) {
		t.Error("runs must be comparable if and only if their limits are equal")
	}
	DeclareDiskUnits(a)
	for name := range values {
		if !slices.ContainsFunc(a.Units, func(u record.Unit) bool { return u.Name == name }) {
			t.Errorf("%s has no unit", name)
		}
	}
}
