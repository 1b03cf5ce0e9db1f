// Package conformance compares dyno's responses with Apache Kafka's. The command "make conformance" runs it.
//
// A scenario is a sequence of requests. The suite runs a scenario on a cluster, and reduces each response to a
// normalized text, called an answer (answer.go). It reports every field in which two clusters disagree, unless
// differences.yaml lists the disagreement as deliberate.
//
//   - "make test" runs the scripts in testdata on dyno, and compares the results with Kafka's answers, which are
//     recorded in the scripts.
//   - "make conformance" also starts Kafka. It checks the recorded answers, and runs random scenarios (random.go) on
//     both systems. With ARGS=-rewrite it records Kafka's answers again.
//
// Each scenario runs once, and one wrong answer fails the suite. A scenario must therefore not race with background
// work.
//
// The suite does not compare error messages, throttle times, the order of lists, the values of leader epochs, the
// placement of replicas, or which partitions an assignor gives to which member. It compares records by their checksum.
// It ignores most fields of an error response apart from the code, unless the error reports a missing permission.
//
// # Scripts
//
//	== a topic is created once | each CreateTopics
//	CreateTopics {Topics: [{Topic: $t, NumPartitions: 2, ReplicationFactor: 1}]}
//	  v2-4 => {Topics: {$t: {}}}
//
// A scenario begins with == and its name. The option "| each API" runs the scenario once for every version of the API.
// The option "| nodes 3" runs it only on a cluster of that size, and the option "| alone" while no other scenario
// runs. Each of the remaining lines is a step, a recorded answer (indented) or a comment (#). A step is one of:
//
//	[CLIENT:] API [vN] [OPTION...] [BODY]  send a request, by default in the newest version that dyno serves
//	CLIENT: await                          read the answer to the client's async request
//	topic NAME PARTITIONS [CONFIGS]        create a topic with a replica on every node, led by node 1
//	config KEY VALUE...                    validate a new topic for each value of a topic config
//	use NAME                               run the steps of an earlier scenario first
//
// A step in which dyno differs deliberately begins with "! ". In any other scripted step, every mismatch is an error,
// because a pattern in differences.yaml cannot see the state of the cluster and may match more than it describes.
//
// BODY is YAML with the field names of package kmsg; request.go has the defaults and the variables. Each client (a to
// d) has its own connection and client id. The options are:
//
//	async       do not wait for the answer
//	brief       wait for a short time only; the answer may be "waits"
//	elsewhere   send the request to a node that is neither the partition's leader nor the coordinator
//	or=ERROR    count the error as success, because background work may have done what the request asks for
//	until=TEXT  repeat the request until the answer contains TEXT, in which ":_" stands for ": "
//
// Requests for a consumer group or a transactional id go to its coordinator, and all other requests go to node 1. After
// EndTxn and InitProducerID, the next step waits until the markers of the transactional id $x are written.
//
// # The secured cluster
//
// The scripts rights.txt and security.txt run on a single node that enforces ACLs, which Kafka does with its
// StandardAuthorizer. Their scenarios run one at a time, and each scenario begins without ACLs. The clients a to d are
// superusers. The clients none, other, part and full log in as the users with these names. The client raw connects to
// the SASL listener and does not log in. These scripts have three more kinds of steps:
//
//	allow USER[@HOST] OPERATION[,...] RESOURCE...  create ACLs that allow the operations
//	deny USER[@HOST] OPERATION[,...] RESOURCE...   create ACLs that deny the operations
//	CLIENT: again                                  send the latest request again, from this client
//
// A RESOURCE is cluster, topic:NAME, group:NAME or transactional_id:NAME. The name * is the wildcard, and any other
// name that ends with * is a prefix.
package conformance
