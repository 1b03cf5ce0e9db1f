package diagnosis

import (
	"fmt"
	"slices"
	"strings"

	"dyno/internal/problem"
)

// Problem is one kind of trouble that the cluster has. Its Title is also the heading of its entry in docs/runbook.md.
type Problem struct {
	Kind     string   `json:"kind"`
	Title    string   `json:"title"`
	Critical bool     `json:"critical"` // records are lost, or clients are refused
	Count    int      `json:"count"`    // affected nodes, topics, groups or ranges of offsets
	Details  []string `json:"details"`  // one for each of the first detailsMax
	Action   string   `json:"action"`
}

const detailsMax = problem.DetailsMax

// More returns the number of cases that Details omits.
func (p Problem) More() int { return p.Count - len(p.Details) }

// kind is an index into kinds. The gravest kind comes first.
type kind int

const (
	recordsLost kind = iota
	noMajority
	noLeader
	tooFewReplicas
	diskFull
	noInodes
	restoreUnfinished
	nodeDown
	nodeStarting
	diskLow
	damaged
	settingsDiffer
	outOfSync
	notReady
	transactionHanging
	compactionFailing
	compactionLong
	consumerStuck
	logLost
	kindCount
)

const freeSpace = "If topics use the space, shorten their retention. If other files use it, remove those files, " +
	"but never a file in dyno's data directory. Otherwise enlarge the disk."

var kinds = [kindCount]Problem{
	recordsLost: {Kind: "records_lost", Title: "Records lost", Critical: true,
		Action: "No replica has a good copy of these records. Test the disks, and restore the topic from a backup."},
	noMajority: {Kind: "no_majority", Title: "No majority", Critical: true,
		Action: "Start the nodes that are down, or repair the network between the nodes."},
	noLeader: {Kind: "no_leader", Title: "Partitions without a leader", Critical: true,
		Action: "These partitions accept no writes. Start the nodes that hold their replicas."},
	tooFewReplicas: {Kind: "too_few_replicas", Title: "Too few replicas in sync", Critical: true,
		Action: "These partitions reject writes with acks=all. Start the nodes that are down, " +
			"or lower min.insync.replicas or min.insync.sites."},
	diskFull: {Kind: "disk_full", Title: "Disk full", Critical: true, Action: freeSpace},
	noInodes: {Kind: "no_inodes", Title: "No free inodes", Critical: true,
		Action: "The file system has free space, but cannot create files. Delete small files of other programs, or " +
			"unused topics. Otherwise enlarge the file system."},
	restoreUnfinished: {Kind: "restore_unfinished", Title: "Restore unfinished", Critical: true,
		Action: "Wait if \"dyno restore\" is running. Otherwise run it again to resume, or delete these topics."},
	nodeDown: {Kind: "node_down", Title: "Node down",
		Action: "Read the end of the node's log, and start the node again. Do not stop another node in the meantime."},
	nodeStarting: {Kind: "node_starting", Title: "Node starting",
		Action: "Wait. If the progress does not change for minutes, read the node's log."},
	diskLow: {Kind: "disk_low", Title: "Disk nearly full", Action: freeSpace},
	damaged: {Kind: "damage", Title: "Damaged records",
		Action: "The node copies the records from another replica. Start the nodes that are down, and test the disk."},
	settingsDiffer: {Kind: "settings_differ", Title: "Settings differ",
		Action: "Finish the rolling restart if one is in progress. Otherwise correct the configuration files, and " +
			"restart those nodes one at a time."},
	outOfSync: {Kind: "out_of_sync", Title: "Replicas out of sync",
		Action: "Solve the problems above first. After a restart, the number falls by itself. If it does not fall, " +
			"check the node's disk and network."},
	notReady: {Kind: "not_ready", Title: "Node not ready",
		Action: "Wait if the node is catching up or stopping. Otherwise remove the cause that it names. Do not stop " +
			"another node."},
	transactionHanging: {Kind: "transaction_hanging", Title: "Transaction hanging",
		Action: "Consumers with read_committed cannot advance. Solve the other problems first. If no coordinator " +
			"knows the transaction, end it with \"kafka-transactions abort\"."},
	compactionFailing: {Kind: "compaction_failing", Title: "Compaction failing",
		Action: "These partitions keep growing. Remove the cause that the error names, such as a lack of disk space."},
	compactionLong: {Kind: "compaction_slow", Title: "Compaction slow",
		Action: "These partitions are very large, and grow until their round has ended. Spread their keys over more " +
			"partitions, or raise log.cleaner.io.max.bytes.per.second."},
	consumerStuck: {Kind: "consumer_stuck", Title: "Consumer stuck",
		Action: "Read the log of the consuming application, and restart the application. " +
			"The command \"dyno group describe\" shows which member reads each partition."},
	logLost: {Kind: "log_lost", Title: "WAL replaced",
		Action: "Test the disk. When all replicas are in sync, delete the old files as the runbook describes."},
}

// add records one case of a problem.
func (a *assessment) add(k kind, format string, args ...any) {
	p := &a.found[k]
	if p.Count == 0 {
		*p = kinds[k]
	}
	p.Count++
	if p.Count <= detailsMax {
		p.Details = append(p.Details, fmt.Sprintf(format, args...))
	}
}

// mergeReported merges the problems that the nodes have found in themselves. The nodes take turns in the details, so
// that the many cases of one node do not hide another node.
func (a *assessment) mergeReported() {
	for turn := range detailsMax {
		for _, id := range a.nodes {
			for _, r := range a.answers[id].Problems {
				at := slices.IndexFunc(a.reported, func(p Problem) bool { return p.Kind == r.Kind })
				if at < 0 {
					at = len(a.reported)
					a.reported = append(a.reported,
						Problem{Kind: r.Kind, Title: r.Title, Critical: r.Critical, Action: r.Action})
				}
				p := &a.reported[at]
				if turn == 0 {
					p.Count += r.Count
				}
				if turn < len(r.Details) && len(p.Details) < detailsMax {
					p.Details = append(p.Details, fmt.Sprintf("Node %d: %s.", id, r.Details[turn]))
				}
			}
		}
	}
}

// summarize lists the problems and derives the state from the gravest problem.
func (a *assessment) summarize() {
	a.State = "healthy"
	a.Summary = "healthy: no problems"
	a.Problems = []Problem{}
	var titles []string
	// A node's own problems often explain why its replicas are out of sync, or why consumers are stuck.
	all := slices.Concat(a.found[:outOfSync], a.reported, a.found[outOfSync:])
	slices.SortStableFunc(all, func(a, b Problem) int { return oneIf(b.Critical) - oneIf(a.Critical) })
	for _, p := range all {
		if p.Count > 0 {
			a.Problems = append(a.Problems, p)
			titles = append(titles, strings.Replace(strings.ToLower(p.Title), "wal ", "WAL ", 1))
		}
	}
	if len(titles) == 0 {
		return
	}
	a.State = "degraded"
	if a.Problems[0].Critical {
		a.State = "critical"
	}
	a.Summary = a.State + ": " + strings.Join(titles, ", ")
}

// problemCount returns the number of cases of one kind of problem.
func (h *Health) problemCount(kind string) int {
	for _, p := range h.Problems {
		if p.Kind == kind {
			return p.Count
		}
	}
	return 0
}

// formatList formats the first few numbers of a list.
func formatList[T ~int32](list []T) string {
	const shown = 8
	text := strings.ReplaceAll(strings.Trim(fmt.Sprint(list[:min(len(list), shown)]), "[]"), " ", ", ")
	if len(list) > shown {
		return fmt.Sprintf("%s and %d more", text, len(list)-shown)
	}
	return text
}
