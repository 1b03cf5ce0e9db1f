package learn

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"dyno/internal/textfile"
	"dyno/loadgen/internal/shape"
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
	y.WriteString(r.format("# ", math.MaxInt))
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
	w.writeTopics(&y)
	if w.groups > 0 {
		y.section("The groups are those that read the topics actively. --consumers 0 leaves them out.")
		y.set("groups", strconv.Itoa(w.groups))
		y.set("consumers", strconv.Itoa(w.consumers))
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
		y.set("  "+formatRange(r), number(100*r.Share, 4))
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
	if shared := w.sharedConfigs(); len(shared) > 0 {
		y.section("These configs apply with --create.")
		y.WriteString("topic-config:\n")
		for _, name := range slices.Sorted(maps.Keys(shared)) {
			y.set("  "+name, shared[name])
		}
	}
}

func formatRange(r shape.SizeRange) string {
	if r.To > r.From {
		return fmt.Sprintf("%d-%d", r.From, r.To)
	}
	return strconv.Itoa(r.From)
}

// writeTopics writes the shape of each of several topics.
func (w *workload) writeTopics(y *yamlWriter) {
	if len(w.topics) == 1 {
		return
	}
	y.section("Each topic's own settings replace the settings above, and a flag replaces both. The names with dots " +
		"are topic configs. A producer sends a run of records to the topic in a row.")
	y.WriteString("topic-shapes:\n")
	var shared map[string]string
	if w.models != nil {
		shared = w.sharedConfigs()
	}
	for i, t := range w.topics {
		properties := []string{"partitions=" + strconv.Itoa(len(t.partitions))}
		if w.models != nil {
			properties = append(properties, w.models[i].properties(&w.Records, shared)...)
		}
		y.WriteString("  # " + t.name + "\n" + fill(fmt.Sprintf("  %d: ", i), "    ", properties))
	}
}

// properties returns the settings in which a topic differs from the mix and the shared configs.
func (m *topicModel) properties(mix *Records, shared map[string]string) (list []string) {
	add := func(name, value, inherited string) {
		if value != inherited {
			list = append(list, name+"="+value)
		}
	}
	add("run", strconv.Itoa(max(m.run, 1)), "1")
	add("keys", m.Keys, mix.Keys)
	add("tombstones", number(m.Tombstones, 3), number(mix.Tombstones, 3))
	add("header-bytes", strconv.Itoa(m.HeaderBytes), strconv.Itoa(mix.HeaderBytes))
	add("compressibility", number(m.Compressibility, 3), "0")
	for _, name := range slices.Sorted(maps.Keys(m.configs)) {
		add(name, m.configs[name], shared[name])
	}
	var sizes []string
	for _, r := range m.Sizes.Ranges {
		sizes = append(sizes, formatRange(r)+"="+number(100*r.Share, 4))
	}
	return append(list, "size="+strings.Join(sizes, ","))
}

func (w *workload) writeBatches(y *yamlWriter) {
	y.section("These settings are calibrated to the source's batches: " + w.describeBatches() + ".")
	y.set("compression", codecNames[w.codec])
	if m := w.models[0]; len(w.models) == 1 && m.codec != 0 {
		y.set("compressibility", number(m.Compressibility, 3))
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

func (w *workload) describeLinger() string {
	if w.linger == 0 {
		return "none"
	}
	return w.linger.String() + ", chosen to match the batches; it is part of every response time, and dyno load " +
		"also reports the time at the cluster"
}

func (w *workload) describeKeys() string {
	if len(w.models) == 1 {
		return w.Keys
	}
	keyless := func(m *topicModel) bool { return m.Keys == "none" }
	return fmt.Sprintf("in %d of %d topics; the file has each topic's own records, partitions and configs",
		len(slices.DeleteFunc(slices.Clone(w.models), keyless)), len(w.models))
}

func (w *workload) describeGroups() string {
	switch {
	case !w.groupsUnknown:
		return strconv.Itoa(w.groups)
	case w.groups == 0:
		return "not measured"
	}
	return "at least " + strconv.Itoa(w.groups)
}

// summary returns a table of what was learnt, followed by the notes and the differences.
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
		row("linger", w.describeLinger())
		row("keys", w.describeKeys())
		row("producers", strconv.Itoa(w.Producers))
	}
	count := 0
	for _, t := range w.topics {
		count += len(t.partitions)
	}
	row("partitions", fmt.Sprintf("%d; the busiest has %s of the records", count, percent(w.busiest())))
	row("groups", w.describeGroups())
	return b.String() + r.format("", sameKindMax)
}

// flags returns the flags that dyno load needs to run three times the workload on new topics.
func (w *workload) flags() string {
	text := "--rate 3x"
	if w.pace.rate == 0 {
		text = "--rate " + strconv.Itoa(rateAssumed)
	}
	if w.pace.duration > 10*time.Minute && w.pace.burstPeak == 0 { // a shorter run would shorten the bursts
		text += " --duration 5m"
	}
	if rf := w.replicas(); rf > 1 {
		text += " --rf " + strconv.Itoa(rf)
	}
	return text
}
