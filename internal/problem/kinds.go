package problem

// Kind is a class of problems that have the same remedy.
type Kind struct {
	Name     string // the label in metrics
	Title    string // also the heading of the kind's entry in docs/runbook.md
	Critical bool   // records are lost, or clients are refused
	Action   string
}

// Kinds lists all kinds in the order of their definition.
var Kinds []*Kind

func define(k Kind) *Kind {
	Kinds = append(Kinds, &k)
	return &k
}

// The kinds of problems that a node finds in itself. A cause comes before its usual effects.
var (
	LogsConflict = define(Kind{Name: "logs_conflict", Title: "Replicas conflict", Critical: true,
		Action: "Replicas have committed different records. Delete nothing, and follow the runbook."})
	CoordinatorFailing = define(Kind{Name: "coordinator_failing", Title: "Coordinator failing", Critical: true,
		Action: "Some consumer groups or transactions cannot be served. Solve the other problems first, and then " +
			"remove the cause that the error names."})
	FilesLost = define(Kind{Name: "files_lost", Title: "Files missing or outdated",
		Action: "Find out what has deleted or replaced files in the data directory. Do not stop another node."})
	LimitReached = define(Kind{Name: "limit_reached", Title: "Limit reached",
		Action: "Find the application that uses up the limit, or raise the limit."})
	TaskFailing = define(Kind{Name: "task_failing", Title: "Background task failing",
		Action: "The node keeps retrying. Solve the other problems first, and then remove the cause that the error " +
			"names."})
)
