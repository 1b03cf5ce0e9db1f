package learn

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"dyno/internal/textfile"
)

const lineWidth = 100

// round rounds a number to the given number of significant digits.
func round(v float64, digits int) float64 {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'e', digits-1, 64), 64) // it parses its own output
	return rounded
}

// number formats a number with the given number of significant digits and without an exponent.
func number(v float64, digits int) string { return strconv.FormatFloat(round(v, digits), 'f', -1, 64) }

func percent(share float64) string { return number(100*share, 3) + " %" }

func numbers(list []float64, factor float64) (texts []string) {
	for _, v := range list {
		texts = append(texts, number(v*factor, 4))
	}
	return texts
}

// fill joins words into lines. The first line begins with first, and the other lines begin with indent.
func fill(first, indent string, words []string) string {
	var b strings.Builder
	line := first
	for i, word := range words {
		if i > 0 && len(line)+1+len(word) > lineWidth {
			b.WriteString(line + "\n")
			line = indent
		} else if i > 0 {
			line += " "
		}
		line += word
	}
	return b.String() + line + "\n"
}

// paragraph fills lines with a text. It keeps a percent sign with its number.
func paragraph(first, indent, text string) string {
	words := strings.Fields(strings.ReplaceAll(textfile.PrintableLine(text), " %", "\x00"))
	return strings.ReplaceAll(fill(first, indent, words), "\x00", " %")
}

// sequence formats a YAML list in flow style.
func sequence(first, indent string, items []string) string {
	return fill(first+"[", indent, strings.Fields(strings.Join(items, ", ")+"]"))
}

// yamlWriter builds a workload file.
type yamlWriter struct{ strings.Builder }

// section begins a group of keys with a comment.
func (y *yamlWriter) section(comment string) { y.WriteString("\n" + paragraph("# ", "# ", comment)) }

func (y *yamlWriter) set(key, value string) { y.WriteString(key + ": " + value + "\n") }

// file returns the workload file.
func (w *workload) file(r *report) []byte {
	var y yamlWriter
	y.WriteString(paragraph("# ", "# ", "dyno learn wrote this workload for dyno load --workload. It holds "+
		"statistics, and no content of any record. The source is "+w.describeSource()+"."))
	y.WriteString(r.format("# "))
	if p := &w.pace; p.rate > 0 {
		y.section("The mean rate is in records per second. --rate 3x triples it.")
		y.set("rate", number(p.rate, 4))
		y.set("arrivals", "poisson # assumed, not measured")
		if p.duration > 0 {
			y.set("duration", w.duration().String())
		}
		if p.curve != nil {
			y.section("The steps are stretched over the duration, so a shorter --duration plays them faster.")
			y.WriteString(sequence("rate-curve: ", "  ", numbers(p.curve, 1)))
		}
	}
	w.writeWeights(&y)
	if w.Sizes != nil {
		w.writeRecords(&y)
		w.writeBatches(&y)
	}
	if w.groups > 0 {
		y.section("The groups are those with committed offsets. --consumers 0 leaves them out.")
		y.set("groups", strconv.Itoa(w.groups))
		y.set("consumers", strconv.Itoa(max(w.consumers, 1)))
	}
	return []byte(y.String())
}

// duration returns the length of the period, rounded by at most 0.5 %.
func (w *workload) duration() time.Duration {
	if d := w.pace.duration; d >= 100*time.Second {
		return d.Round(time.Second)
	}
	return time.Duration(round(float64(w.pace.duration), 3))
}

func (w *workload) writeWeights(y *yamlWriter) {
	y.section("The weights are percentages of the records. The number of partitions applies with --create.")
	y.set("partitions", strconv.Itoa(w.Partitions))
	if lists := w.Weights.Partitions; len(lists) == 1 {
		y.WriteString(sequence("partition-weights: ", "  ", numbers(lists[0], 100/w.records)))
		return
	}
	y.WriteString(sequence("topic-weights: ", "  ", numbers(w.Weights.Topics, 100/w.records)))
	y.WriteString("partition-weights:\n")
	for i, counts := range w.Weights.Partitions {
		y.WriteString("  # " + w.topics[i].name + "\n" + sequence("  - ", "    ", numbers(counts, 100/sum(counts))))
	}
}

func (w *workload) writeRecords(y *yamlWriter) {
	y.section("The sizes of the values in bytes, each with its percentage: " + w.describeSizes() + ".")
	y.WriteString("size:\n")
	for _, r := range w.Sizes.Ranges {
		sizes := strconv.Itoa(r.From)
		if r.To > r.From {
			sizes += "-" + strconv.Itoa(r.To)
		}
		y.set("  "+sizes, number(100*r.Share, 4))
	}
	if w.Keys != "none" {
		y.section("This distribution fits the frequencies of the keys best.")
		y.set("keys", w.Keys)
	}
	if w.Tombstones > 0 {
		y.set("tombstones", number(w.Tombstones, 3))
	}
	if w.HeaderBytes > 0 {
		y.section("One record header stands for the source's record headers and for the rest of its keys.")
		y.set("header-bytes", strconv.Itoa(w.HeaderBytes))
	}
	_, largest := w.Sizes.Bounds()
	if largest += w.HeaderBytes; w.compacted || largest > messageBytesDefault {
		y.section("These configs apply with --create.")
		y.WriteString("topic-config:\n")
	}
	if w.compacted {
		y.set("  "+policy, "compact")
	}
	if largest > messageBytesDefault {
		y.set("  max.message.bytes", strconv.Itoa(largest+largest/8))
	}
}

func (w *workload) writeBatches(y *yamlWriter) {
	y.section("These settings are calibrated to the source's batches: " + w.describeBatches() + ".")
	y.set("compression", codecNames[w.codec])
	if w.codec != 0 {
		y.set("compressibility", number(w.Compressibility, 3))
	}
	y.set("linger", strings.ReplaceAll(w.linger.String(), "µ", "u"))
	if w.StickyBytes > 0 {
		y.set("sticky-bytes", strconv.Itoa(w.StickyBytes))
	}
	if w.Producers != producersDefault { // the default grows with the number of agents
		y.set("producers", strconv.Itoa(w.Producers))
	}
	if w.transactions {
		y.section("The transaction markers give the interval and the share of aborts.")
		y.set("transactions", "true")
		y.set("commit-every", w.commitEvery.String())
		y.set("abort-share", number(w.abortShare, 3))
	}
}

func (w *workload) describeSource() string {
	var names []string
	for _, t := range w.topics[:min(len(w.topics), 10)] {
		names = append(names, t.name)
	}
	if more := len(w.topics) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	text := fmt.Sprintf("%s records in %s", humanize.Comma(int64(math.Round(w.records))), strings.Join(names, ", "))
	if w.pace.duration > 0 {
		text += fmt.Sprintf(", during %v from %s UTC", w.duration(), w.pace.from.UTC().Format(time.DateTime))
	}
	return text
}

func (w *workload) describeSizes() string {
	return fmt.Sprintf("mean %.0f, p50 %.0f, p90 %.0f, p99 %.0f", meanOf(w.sizes), quantile(w.sizes, 0.5),
		quantile(w.sizes, 0.9), quantile(w.sizes, 0.99))
}

func (w *workload) describeBatches() string {
	t := w.tally
	return fmt.Sprintf("%.1f records per batch, %.0f bytes per record as stored, %.0f uncompressed",
		t.records/t.batches, t.wire/t.records, (t.raw+t.batches*batchHeaderBytes)/t.records)
}

// summary returns a table of what was learnt, followed by the notes.
func (w *workload) summary(r *report, received int64) string {
	var b strings.Builder
	row := func(name, text string) {
		b.WriteString(paragraph(fmt.Sprintf("%-12s", name), strings.Repeat(" ", 12), text))
	}
	row("source", w.describeSource())
	row("sample", humanize.Comma(w.tally.seen)+" records, "+humanize.IBytes(uint64(received))+" received")
	if p := &w.pace; p.rate > 0 {
		text := fmt.Sprintf("%s records/s, peak %s", number(p.rate, 4), number(p.peak(), 4))
		if t := w.tally; t.records > 0 {
			text += fmt.Sprintf("; %s/s as stored", humanize.Bytes(uint64(p.rate*t.wire/t.records)))
		}
		row("rate", text)
	}
	if w.Sizes != nil {
		row("value bytes", w.describeSizes())
		row("batches", "codec "+codecNames[w.codec]+", "+w.describeBatches())
		row("keys", w.Keys)
	}
	count := 0
	for _, t := range w.topics {
		count += len(t.partitions)
	}
	row("partitions", fmt.Sprintf("%d; the busiest has %s of the records", count, percent(w.busiest())))
	row("groups", strconv.Itoa(w.groups))
	return b.String() + r.format("")
}

// flags returns the flags that dyno load needs to run three times the workload on new topics.
func (w *workload) flags() string {
	text := "--rate 3x"
	if w.pace.rate == 0 {
		text = "--rate " + strconv.Itoa(rateAssumed)
	}
	if w.pace.duration > 10*time.Minute {
		text += " --duration 5m"
	}
	if rf := slices.MaxFunc(w.topics, func(a, b *topic) int { return a.replicas - b.replicas }).replicas; rf > 1 {
		text += " --rf " + strconv.Itoa(rf)
	}
	return text
}
