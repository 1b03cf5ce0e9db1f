package record

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"dyno/internal/textfile"
)

// WriteBench writes the run in the Go benchmark format for benchstat, with one line for each measurement whose status
// is OK. Failed and invalid measurements appear only in run.json, because the format cannot mark them. Values that
// differ between runs, such as the commit, go into lines that benchstat ignores. If they were configuration lines,
// benchstat would put two results in separate tables instead of comparing them. Source:
// golang.org/design/14313-benchmark-format.
func WriteBench(w io.Writer, run *Run) error {
	b := bufio.NewWriter(w)
	env := &run.Environment
	config := [][2]string{{"pkg", "dyno/bench"}}
	if run.Kind != "" { // The run of `dyno load` has no kind, and describes neither a machine nor a commit.
		config = append(config, [][2]string{{"goos", "linux"}, {"goarch", env.Facts.Arch},
			{"cpu", env.Facts.CPU}, {"fingerprint", env.Fingerprint}, {"go", env.Go.Version},
			{"# result", run.ID}, {"# commit", run.Commit.Hash}, {"# dirty", fmt.Sprint(run.Commit.Dirty)}}...)
	}
	for _, line := range config {
		if line[1] != "" {
			fmt.Fprintf(b, "%s: %s\n", line[0], oneLine(line[1], " "))
		}
	}
	for _, u := range run.Units {
		writeUnit(b, u)
	}
	for _, line := range benchLines(run) {
		fmt.Fprintln(b, line)
	}
	return b.Flush()
}

func writeUnit(b *bufio.Writer, u Unit) {
	assume := "nothing"
	if u.Exact {
		assume = "exact"
	}
	fmt.Fprintf(b, "Unit %s assume=%s", benchUnit(u), assume)
	if u.Better != "" {
		fmt.Fprintf(b, " better=%s", u.Better)
	}
	fmt.Fprintln(b)
}

// benchUnit joins the quantity and its unit, because a benchmark line identifies its values only by unit. For example,
// "response_p99" in ns becomes "response_p99-ns".
func benchUnit(u Unit) string {
	if u.Name == u.Unit {
		return u.Unit
	}
	return u.Name + "-" + u.Unit
}

// oneLine makes text printable, and replaces each run of white space with the given separator.
func oneLine(text, separator string) string {
	return strings.Join(strings.Fields(textfile.Printable(text)), separator)
}

// benchLines returns a benchmark line for each measurement whose status is OK. The lines are in the order of run.Arms,
// and in chronological order within each configuration. benchstat takes the first configuration as its base, so the
// order must not depend on which configuration happened to run first.
func benchLines(run *Run) (lines []string) {
	for i := range run.Arms {
		byOrder := func(a, b Repetition) int { return cmp.Compare(a.Order, b.Order) }
		for _, rep := range slices.SortedStableFunc(slices.Values(run.Arms[i].Repetitions), byOrder) {
			if rep.Status != OK {
				continue
			}
			text := "Benchmark" + oneLine(benchName(run.ID, &run.Arms[i]), "_") + " 1"
			for _, u := range run.Units {
				if v, ok := rep.Values[u.Name]; ok {
					text += fmt.Sprintf(" %.9g %s", v, benchUnit(u))
				}
			}
			lines = append(lines, text)
		}
	}
	return lines
}

// benchName builds a benchmark name such as Produce/arm=half/size=1024 from the result id and the measured
// configuration.
func benchName(id string, arm *Arm) string {
	_, base, _ := strings.Cut(id, "-")
	var b strings.Builder
	for _, word := range strings.FieldsFunc(base, func(r rune) bool { return r == '-' }) {
		b.WriteString(strings.ToUpper(word[:1]) + word[1:])
	}
	fmt.Fprintf(&b, "/arm=%s", strings.ReplaceAll(arm.Name, "/", "."))
	for _, key := range slices.Sorted(maps.Keys(arm.Params)) {
		fmt.Fprintf(&b, "/%s=%s", key, arm.Params[key])
	}
	return b.String()
}
