package conclusion

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"dyno/bench/internal/limiteddisk"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// ConfigDisk is the key of a run's configuration that holds the limits of each broker's disk. A run in which the
// brokers share the machine's disk does not have the key.
const ConfigDisk = "disk"

// DiskUse holds the bytes and the operations that one broker's disk has completed in a period.
type DiskUse struct{ Seconds, ReadBytes, WrittenBytes, Reads, Writes float64 }

// A repetition stores a DiskUse as these values, whose names follow the prefix and the number of the broker.
const diskValuePrefix = "device_"

var diskUnits = []record.Unit{{Name: "seconds", Unit: "s"}, {Name: "read_bytes", Unit: "B"},
	{Name: "written_bytes", Unit: "B"}, {Name: "reads", Unit: "operations"}, {Name: "writes", Unit: "operations"}}

func diskValue(node int, name string) string { return fmt.Sprint(diskValuePrefix, node, "_", name) }

// UseBetween returns the use of a disk between two readings of its counters.
func UseBetween(from, to limiteddisk.Counters) DiskUse {
	return DiskUse{to.At.Sub(from.At).Seconds(), float64(to.ReadBytes - from.ReadBytes),
		float64(to.WrittenBytes - from.WrittenBytes), float64(to.Reads - from.Reads), float64(to.Writes - from.Writes)}
}

// AddTo adds u to the use that a repetition's values hold for a broker.
func (u DiskUse) AddTo(values map[string]float64, node int) {
	for i, v := range []float64{u.Seconds, u.ReadBytes, u.WrittenBytes, u.Reads, u.Writes} {
		values[diskValue(node, diskUnits[i].Name)] += v
	}
}

// DiskUses returns the use of each broker's disk that a repetition's values hold. The first broker has the index 0.
func DiskUses(values map[string]float64) (uses []DiskUse) {
	for node := 1; values[diskValue(node, "seconds")] > 0; node++ {
		v := func(i int) float64 { return values[diskValue(node, diskUnits[i].Name)] }
		uses = append(uses, DiskUse{v(0), v(1), v(2), v(3), v(4)})
	}
	return uses
}

// Shares returns the shares of the bandwidth and of the operation rate that were used. A share is 0 if there is no
// limit. A queue disk limits the sum of both directions. On a throttled disk, the busier direction counts.
func (u DiskUse) Shares(l limiteddisk.Limits) (bytes, operations float64) {
	share := func(read, written float64, limit int64) float64 {
		switch {
		case limit == 0:
			return 0
		case l.Queue:
			return (read + written) / u.Seconds / float64(limit)
		}
		return max(read, written) / u.Seconds / float64(limit)
	}
	return share(u.ReadBytes, u.WrittenBytes, l.BytesPerSecond), share(u.Reads, u.Writes, l.IOPS)
}

// DeclareDiskUnits adds the units of the brokers' disk use to a run.
func DeclareDiskUnits(run *record.Run) {
	run.Units = slices.Clone(run.Units)
	for _, arm := range run.Arms {
		for _, rep := range arm.Repetitions {
			for i := range DiskUses(rep.Values) {
				for _, u := range diskUnits {
					u.Name = diskValue(i+1, u.Name)
					if !slices.Contains(run.Units, u) {
						run.Units = append(run.Units, u)
					}
				}
			}
		}
	}
}

// DiskLimitsOf returns the limits of each broker's disk, which are zero if the brokers shared the machine's disk.
func DiskLimitsOf(run *record.Run) limiteddisk.Limits {
	text, _ := run.Config[ConfigDisk].(string)
	l, _ := limiteddisk.Parse(text)
	return l
}

// DiskText describes the limits of the brokers' disks in a sentence.
func DiskText(l limiteddisk.Limits) string {
	kind := "Reads and writes each get these limits, so a share is that of the busier direction."
	if l.Queue {
		kind = "Reads and writes share these limits in one queue."
	}
	return fmt.Sprintf("Each broker has a disk of its own with %s. %s", strings.ReplaceAll(l.String(), ",", ", "), kind)
}

// DiskRows returns a table of the use of each broker's disk against its limits, with the medians of the valid
// repetitions. The first row is the header.
func DiskRows(run *record.Run) [][]string {
	l := DiskLimitsOf(run)
	rows := [][]string{{"configuration", "broker", "read MB/s", "written MB/s", "of the limit", "reads/s", "writes/s",
		"of the limit"}}
	for _, arm := range run.Arms {
		var brokers [][6][]float64 // the values of each column
		for _, rep := range arm.Repetitions {
			if rep.Status != record.OK {
				continue
			}
			for i, u := range DiskUses(rep.Values) {
				if i == len(brokers) {
					brokers = append(brokers, [6][]float64{})
				}
				bytes, operations := u.Shares(l)
				for c, v := range []float64{u.ReadBytes / 1e6 / u.Seconds, u.WrittenBytes / 1e6 / u.Seconds,
					100 * bytes, u.Reads / u.Seconds, u.Writes / u.Seconds, 100 * operations} {
					brokers[i][c] = append(brokers[i][c], v)
				}
			}
		}
		for i, columns := range brokers {
			row := []string{ArmTitle(arm.Name), fmt.Sprint(i + 1)}
			for c, form := range []string{"%.1f", "%.1f", "%.0f %%", "%.0f", "%.0f", "%.0f %%"} {
				text := fmt.Sprintf(form, stats.Median(columns[c]))
				noBandwidthLimit := c == 2 && l.BytesPerSecond == 0
				noOperationLimit := c == 5 && l.IOPS == 0
				if noBandwidthLimit || noOperationLimit {
					text = "-"
				}
				row = append(row, text)
			}
			rows = append(rows, row)
		}
	}
	return rows
}

// WriteDisks prints the limits and the use of the brokers' disks, if the brokers had disks of their own.
func WriteDisks(w io.Writer, run *record.Run) error {
	l := DiskLimitsOf(run)
	if l.IsZero() {
		return nil
	}
	fmt.Fprintln(w)
	WriteWrapped(w, "", DiskText(l))
	if rows := DiskRows(run); len(rows) > 1 {
		return WriteRows(w, 3, 0, rows)
	}
	return nil
}
