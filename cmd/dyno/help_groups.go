package main

// helpGroup is a section of a help text. It lists the names of its commands or flags in order, separated by spaces. A *
// in the name of a flag matches any text. The settings of a load name their sections themselves.
type helpGroup struct{ title, names string }

var commandGroups = []helpGroup{
	{"Main uses", "compare load gate"},
	{"Measure", "bench maxrate learn experiment report"},
	{"Track regressions", "bisect history trials init"},
	{"Send load from several machines", "agent unpack"},
	{"Run dyno's broker", "up format serve cluster backup restore wal"},
	{"Manage any Kafka cluster", "topic group user acl quota"},
}

// sharedFlagGroups follow the groups of every command that has such flags.
var sharedFlagGroups = []helpGroup{
	{"Login", "command-config tls* sasl oauth-*"},
	{"Several machines", "agents* kubernetes*"},
	{"On a busy machine", "steal-max foreign-max memory-max"},
}

var labOutput = helpGroup{"Output", "out results root record data json all plain-progress"}

// flagGroups divides the flags of the commands that have many.
var flagGroups = map[string][]helpGroup{
	"dyno load": {
		{"Cluster and topics", ""}, {"Pace and length", "workload"}, {"Verdict and output", "slo* out json metrics"},
		{"Records", ""}, {"Producers", "producer-props driver"}, {"Timeouts and retries", ""}, {"Transactions", ""},
		{"Consumers", "read"}, {"Faults", "at undo at-*"}, {"Pipelines", "read-*"},
	},
	"dyno compare": {
		{"Two commits", "base head project micro config disk attribute mutant allow-same-build"},
		{"A scenario as the load of two commits", "experiment only"},
		{"Two running clusters", "a b a-config b-config switch pause"},
		{"Two images", "a-image b-image pod-template nodes share-machines"},
		{"Load", "workload rate"},
		{"Load of clusters and images", "saturate topic partitions rf settle"},
		{"Measurement", "long blocks metric window warmup seed allow-other-machine"},
		labOutput,
	},
	"dyno gate": {
		{"What to check", "base head check metric project mutant"},
		{"Counter check", "baseline write-baseline waivers counters repeats"},
		{"Time check", "micro long window warmup config disk seed attribute allow-*"},
		labOutput,
	},
	"dyno maxrate": {
		{"Search", "slo bad width start lowest highest trial confirm warmup trials-max seed"},
		{"Cluster and topic", "brokers topic create delete partitions rf nodes dyno"},
		{"Load", "workload acks size producers"},
		labOutput,
	},
	"dyno trials": {
		{"New trials", "count head micro long mutant metric config"},
		{"Resampling", "resample taken worse from blocks"},
		labOutput,
	},
	"dyno bench":      {{"Brokers and load", "nodes dyno disk wal-budget partitions producers size"}, labOutput},
	"dyno bisect":     {labOutput},
	"dyno experiment": {labOutput},
	"dyno history":    {labOutput},
}
