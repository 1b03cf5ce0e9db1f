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
	DiskStalled = define(Kind{Name: "disk_stalled", Title: "Disk not responding", Critical: true,
		Action: "The node can store nothing. Read the kernel's log, and check the volume. Do not stop another node."})
	CertificateInvalid = define(Kind{Name: "certificate_invalid", Title: "Certificate not valid", Critical: true,
		Action: "New connections fail. Replace the files, which the node reloads. Do not restart a node before that."})
	CoordinatorFailing = define(Kind{Name: "coordinator_failing", Title: "Coordinator failing", Critical: true,
		Action: "Some consumer groups or transactions cannot be served. Solve the other problems first, and then " +
			"remove the cause that the error names."})
	FilesLost = define(Kind{Name: "files_lost", Title: "Files missing or outdated",
		Action: "Find out what has deleted or replaced files in the data directory. Do not stop another node."})
	ReplicaStopped = define(Kind{Name: "replica_stopped", Title: "Replica stopped",
		Action: "Remove the cause that the error names, and restart the node."})
	CertificateUntrusted = define(Kind{Name: "certificate_untrusted", Title: "Peer certificate not trusted",
		Action: "The nodes cannot open new connections to each other. Add the missing CA to peer_tls.ca, or replace " +
			"the certificate. Do not restart a node before that."})
	PeerFailing = define(Kind{Name: "peer_failing", Title: "Connection between nodes failing",
		Action: "Check the firewall, the routes, the MTU and the peer addresses. Do not stop another node."})
	MetadataOld = define(Kind{Name: "metadata_old", Title: "Metadata out of date",
		Action: "The node is not ready, and sends clients to other nodes. Check its network and its disk."})
	NodeSlow = define(Kind{Name: "node_slow", Title: "Node slow",
		Action: "The node has handed over its leaderships, and takes them back when it has recovered. Check its " +
			"disk, its network and its CPU. Do not stop another node."})
	CertificateRefused = define(Kind{Name: "certificate_refused", Title: "Certificate not reloaded",
		Action: "The node still uses the previous files. Correct the new files before you restart the node."})
	CertificateExpiring = define(Kind{Name: "certificate_expiring", Title: "Certificate expiring",
		Action: "Replace the files, which the node reloads. Remove a CA that is not needed from its file."})
	ClockWrong = define(Kind{Name: "clock_wrong", Title: "Clock wrong",
		Action: "Repair the time synchronization (NTP) of the machine."})
	SettingUnsafe = define(Kind{Name: "setting_unsafe", Title: "Unsafe setting",
		Action: "Correct the node's configuration file, and restart the node."})
	DataRepaired = define(Kind{Name: "data_repaired", Title: "Data repaired",
		Action: "Test the disk, and find out whether something deletes or replaces files in the data directory."})
	LimitReached = define(Kind{Name: "limit_reached", Title: "Limit reached",
		Action: "Find the application that uses up the limit, or raise the limit."})
	TaskFailing = define(Kind{Name: "task_failing", Title: "Background task failing",
		Action: "The node keeps retrying. Solve the other problems first, and then remove the cause that the error " +
			"names."})
	OperationStuck = define(Kind{Name: "operation_stuck", Title: "Operation stuck",
		Action: "The operation continues by itself once its cause is gone. Solve the other problems first, and then " +
			"check the node that the operation waits for."})
)
