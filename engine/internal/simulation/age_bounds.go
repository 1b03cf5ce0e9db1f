package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dyno/internal/aging"
)

// Age checks the property durable, and these properties. In the first nine of them, some figures level off.
const (
	heapLevel       property = "heap-level"
	goroutinesLevel property = "goroutines-level"
	filesLevel      property = "files-level"
	openFilesLevel  property = "open-files-level"
	diskLevel       property = "disk-level"
	workLevel       property = "work-level"
	idleLevel       property = "idle-level"
	restartMemory   property = "restart-memory"
	restartReads    property = "restart-reads"
	// A node uses at most its WAL budget, twice the retained bytes, and 2.5 times the live data of compacted topics.
	diskBound property = "disk-bound"
	// The owners that the nodes report add up to their heap within 15 %, and to their files within 2 %.
	heapOwned property = "heap-owned"
	diskOwned property = "disk-owned"
)

// allowance says how far a figure may rise. Most figures go up and down with the periodic tasks. A figure has therefore
// risen only if all its values in the last third of the run exceed all its values in the first half.
type allowance struct {
	percent int64
	slack   int64 // for each node
	// perSegment applies to each node, for each WAL segment that the growth of the kept records would fill.
	perSegment int64
}

// heapPerSegment is the heap that stored data may take: 64 MiB for 1 TiB, in segments of 64 MiB.
const heapPerSegment = 4 << 10

// mergeObjects is the number of extent lists that one merge or trim holds: 4 partitions times 64 segments.
const mergeObjects = 256

// swingingSites holds the further objects that a site may have in several samples in a row, by the site's function.
var swingingSites = map[string]int64{
	// The states of the shared segments rise until the next merge, and merges can be about an epoch apart. The peak of
	// the files shows whether the segments level off.
	"store.(*segmentTable).take": 64,
	// The cache of entries is full of the coordinators' small batches if no large batch has followed them.
	"coordinator.(*batch).bytes": 128,
}

// A figure is a number that each sample has, or a number for each allocation site.
type figure struct {
	property property
	name     string
	number   func(*sample) int64
	sites    func(*sample) sites
	total    allowance
	// eachSite, if set, also applies to each site. It reveals a small leak beside large buffers.
	eachSite *allowance
	// atStart, if set, returns what a start leaves at each site. A restart moves a node's state to those sites.
	atStart func(*sample) sites
}

var busyWork = allowance{percent: 15}

// siteObjects returns the allowance for the live objects of each allocation site.
func (r *ageRun) siteObjects() *allowance {
	a := &allowance{percent: 25, slack: 24, perSegment: 4}
	if r.scale.disk != nil { // a limited disk may still be merging or trimming when a sample is taken
		a.slack += mergeObjects
	}
	return a
}

func (r *ageRun) figures() []figure {
	// The buffers and the indexes for a segment come and go.
	heapSlack := max(256<<10, r.scale.segmentBytes/2)
	siteBytes := &allowance{25, heapSlack / 2, heapPerSegment}
	list := []figure{
		{property: heapLevel, name: "live heap", sites: func(s *sample) sites { return s.heap },
			total: allowance{5, heapSlack, heapPerSegment}, eachSite: siteBytes,
			atStart: func(s *sample) sites { return s.afterStop.heap }},
		{property: heapLevel, name: "live objects", sites: func(s *sample) sites { return s.objects },
			total: allowance{10, 200, 16}, eachSite: r.siteObjects()},
		{property: goroutinesLevel, name: "goroutines", number: func(s *sample) int64 { return s.goroutines },
			total: allowance{slack: 4}},
		{property: filesLevel, name: "files", number: func(s *sample) int64 { return s.files },
			total: allowance{10, 8, 4}},
		{property: openFilesLevel, name: "open files", number: func(s *sample) int64 { return s.openFiles },
			total: allowance{10, 8, 4}},
		{property: diskLevel, name: "disk bytes", number: func(s *sample) int64 { return s.diskBytes },
			total: allowance{10, r.scale.segmentBytes, 2 * r.scale.segmentBytes}},
	}
	// An idle node checks its files, so its work may grow with the kept records.
	idle := workFigures(idleLevel, "while idle", func(s *sample) *work { return &s.idle },
		allowance{percent: 25, slack: 100}, allowance{25, 16 << 10, heapPerSegment})
	return slices.Concat(list, idle,
		workFigures(workLevel, "per 1,000 records", func(s *sample) *work { return &s.busy }, busyWork, busyWork),
		r.restartFigures("after a power cut", func(s *sample) *restart { return &s.afterCut }),
		r.restartFigures("after a stop", func(s *sample) *restart { return &s.afterStop }))
}

func workFigures(p property, when string, of func(*sample) *work, calls, bytes allowance) []figure {
	return []figure{
		{property: p, name: "allocations " + when, total: calls,
			sites: func(s *sample) sites { return of(s).allocations }},
		{property: p, name: "allocated bytes " + when, total: bytes,
			sites: func(s *sample) sites { return of(s).allocatedBytes }},
		{property: p, name: "disk calls " + when, total: calls,
			number: func(s *sample) int64 { return of(s).diskCalls }},
		{property: p, name: "bytes read or written " + when, total: bytes,
			number: func(s *sample) int64 { return of(s).diskBytes }},
		{property: p, name: "network bytes " + when, total: bytes,
			number: func(s *sample) int64 { return of(s).networkBytes }},
	}
}

// restartFigures allows for two segments, because the size of the WAL varies by that much.
func (r *ageRun) restartFigures(when string, of func(*sample) *restart) []figure {
	bytes := allowance{15, 2 * r.scale.segmentBytes, heapPerSegment}
	return []figure{
		{property: restartMemory, name: "heap " + when, total: bytes,
			sites: func(s *sample) sites { return of(s).heap }},
		{property: restartMemory, name: "objects " + when, total: allowance{10, 200, 16}, eachSite: r.siteObjects(),
			sites: func(s *sample) sites { return of(s).objects }},
		{property: restartMemory, name: "bytes allocated " + when, total: bytes,
			sites: func(s *sample) sites { return of(s).allocatedBytes }},
		{property: restartReads, name: "bytes read " + when, total: bytes,
			number: func(s *sample) int64 { return of(s).readBytes }},
	}
}

func (f *figure) value(s *sample) int64 {
	if f.sites != nil {
		return f.sites(s).sum()
	}
	return f.number(s)
}

// samplesOf returns the samples that have a figure. It omits the first epoch, in which nothing expires.
func (r *ageRun) samplesOf(f figure) []sample {
	if f.property == idleLevel {
		return r.rests
	}
	return r.samples[1:]
}

func seriesOf(samples []sample, value func(*sample) int64) (series []int64) {
	for i := range samples {
		series = append(series, value(&samples[i]))
	}
	return series
}

// series lists the values of all figures.
func (r *ageRun) series() (lines []string) {
	if len(r.samples) == 0 {
		return nil
	}
	lines = append(lines, fmt.Sprintf("%+v", r.load.Counts()), r.fullest.String(),
		fmt.Sprint("retained bytes: ", seriesOf(r.samples[1:], func(s *sample) int64 { return s.stored.Bytes })))
	for _, f := range r.figures() {
		lines = append(lines, fmt.Sprint(f.name, ": ", seriesOf(r.samplesOf(f), f.value)))
	}
	return lines
}

func (r *ageRun) checkBounds() {
	for _, f := range r.figures() {
		r.t.fail(r.t.check(f.property, r.checkFigure(f)))
	}
	var err error
	if r.fullest.used > r.fullest.bound {
		err = errors.New(r.fullest.String())
	}
	r.t.fail(r.t.check(diskBound, err))
}

// checkFigure returns an error with the series of each part of a figure that has risen too far.
func (r *ageRun) checkFigure(f figure) error {
	var found []string
	samples := r.samplesOf(f)
	first, last := &samples[0], &samples[len(samples)-1]
	if rise := r.describeRise(samples, f.value, f.total); rise != "" {
		if f.sites != nil {
			rise += f.sites(last).grownSince(f.sites(first))
		}
		found = append(found, f.name+" "+rise)
	}
	if f.eachSite != nil {
		for _, site := range slices.Sorted(maps.Keys(f.sites(last))) {
			a := *f.eachSite
			function, _, _ := strings.Cut(site, " ")
			a.slack += swingingSites[function]
			if r.cfg.Restarts && f.atStart != nil { // a node's first restart may come late in the run
				a.slack += max(f.atStart(first)[site]-f.sites(first)[site], 0) / int64(r.cfg.Nodes)
			}
			rise := r.describeRise(samples, func(s *sample) int64 { return f.sites(s)[site] }, a)
			if rise != "" {
				found = append(found, fmt.Sprintf("%s of %s %s", f.name, site, rise))
			}
		}
	}
	if found == nil {
		return nil
	}
	return errors.New(strings.Join(found, "\n  "))
}

// describeRise returns "" if a series stays within its allowance.
func (r *ageRun) describeRise(samples []sample, value func(*sample) int64, a allowance) string {
	series := seriesOf(samples, value)
	earlyEnd, lateStart := len(series)/2, len(series)-(len(series)+2)/3
	early, late := max(0, slices.Max(series[:earlyEnd])), slices.Min(series[lateStart:])
	keptBytes := samples[lateStart].stored.KeptBytes - samples[earlyEnd-1].stored.KeptBytes
	limit := early*(100+a.percent)/100 + int64(r.cfg.Nodes)*(a.slack+a.perSegment*keptBytes/r.scale.segmentBytes)
	if late <= limit {
		return ""
	}
	return fmt.Sprintf("rose from %d to %d, want at most %d; the series is %v", early, late, limit, series)
}

// diskUse compares the use of a disk with its bound.
type diskUse struct {
	round, node int
	used, bound int64
	stored      aging.Stored
	owners      string // set if the bound is exceeded
}

func (u diskUse) String() string {
	return fmt.Sprintf("in round %d, node %d used %d bytes of its disk, and the bound was %d for %+v%s", u.round,
		u.node, u.used, u.bound, u.stored, u.owners)
}

// freeingTime is the time that a node has to free the space of deleted records. A deletion lowers the bound at once.
const freeingTime = 3 * time.Second

// unscaledBytes is the disk space that does not shrink with the segments: the metadata, the internal topics, the least
// sizes at which compaction and rewrites begin, and the partly used pages. Larger segments leave room for it.
const unscaledBytes = 5 << 20

// pastBound is the bound on disk use at one moment.
type pastBound struct {
	at    time.Time
	bytes int64
}

// recentBound records the present bound, and returns the highest bound of the last freeingTime.
func (r *ageRun) recentBound(bytes int64) int64 {
	r.bounds = slices.DeleteFunc(r.bounds, func(b pastBound) bool { return time.Since(b.at) > freeingTime })
	r.bounds = append(r.bounds, pastBound{time.Now(), bytes})
	return slices.MaxFunc(r.bounds, func(a, b pastBound) int { return cmp.Compare(a.bytes, b.bytes) }).bytes
}

// watchDisks updates the field fullest, from the second epoch on.
func (r *ageRun) watchDisks() {
	if len(r.samples) == 0 {
		return
	}
	stored := r.load.Stored()
	bound := r.recentBound(r.scale.budgetBytes + 2*stored.Bytes + stored.CompactedBytes*5/2)
	if r.scale.segmentBytes < 1<<20 {
		bound += unscaledBytes
	}
	for _, n := range r.c.founders {
		if used := n.usedBytes(); used*r.fullest.bound >= r.fullest.used*bound {
			r.fullest = diskUse{round: r.load.Counts().Rounds, node: n.id, used: used, bound: bound, stored: stored}
			if node := n.running(); used > bound && node != nil {
				r.fullest.owners = fmt.Sprint("; the node reports ", node.Status().Usage.Disk)
			}
		}
	}
}
