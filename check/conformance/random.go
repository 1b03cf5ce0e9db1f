package conformance

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A random scenario first runs the opening steps of a scripted scenario to reach some state, such as a rebalancing
// group. It then sends requests from the same script, each in a random version and with fields set to unusual values.
// The text of a random scenario can be pasted into a script.

// pools holds the unusual values that random scenarios put into requests, by field name. The value of any other field
// is chosen by its type.
var pools = map[string][]any{
	"Topic":                {"", "$t", "$t2", "$tunknown", "bad name", ".", "$long249", "$long250"},
	"Group":                {"$g", "$gunknown", "$long1000"},
	"TransactionalID":      {"", "$x", "$xunknown"},
	"ProducerID":           {-1, "$me.producer", math.MaxInt64},
	"ProducerEpoch":        {-1, 0, "$me.epoch-1", "$me.epoch", "$me.epoch+1", math.MaxInt16},
	"MemberID":             {"", "$a", "$b", "$c", "stranger", "$long1000"},
	"InstanceID":           {"", "one", "two"},
	"Generation":           {-2, -1, 0, "$me.epoch-1", "$me.epoch", "$me.epoch+1", math.MaxInt32},
	"Partition":            {-1, 0, 1, 7, math.MaxInt32, math.MinInt32},
	"CurrentLeaderEpoch":   {-1, "$epoch", 1000},
	"NumPartitions":        {-2, -1, 0, 1, 3},
	"ReplicationFactor":    {-2, -1, 0, 1, "$nodes", 4, math.MaxInt16},
	"Count":                {0, 1, 2, 5},
	"Replicas":             {-1, 0, 1, 9},
	"Timestamp":            {-9, -6, -5, -4, -3, -2, -1, 0, "$time+1", math.MaxInt64},
	"Acks":                 {-2, -1, 1, 2},
	"ResourceType":         {0, 1, 2, 3, 32, 99},
	"Op":                   {-1, 0, 1, 2, 3, 4},
	"ProtocolType":         {"", "consumer", "connect"},
	"ServerAssignor":       {"", "range", "uniform", "unknown"},
	"SubscribedTopicRegex": {"", "("},
	"SessionTimeoutMillis": {-1, 0, 5999, 60000, 1800000, 1800001},
	"Value":                {"", " ", "x", "-2", "-1", "0", "1", " 60000 ", "1.5", "true", "9223372036854775808"},
	"Name":                 {"", "unknown.key", "retention.ms", "segment.bytes", "compression.type", "range"},
	"Copies":               {0, 2},
	"ValueBytes":           {0, 2_000_000},
	"Attributes":           {0, 1, 2, 3, 4, 5, 8, 32},
	"Time":                 {-2, -1, 1, "$time+7200000"},
	"Producer":             {-1, "$me.producer"},
	"Magic":                {0, 1, 3},
	"Cut":                  {1, 30, 60},
	"ExtraCount":           {-1, 1},
}

// samePool maps a field name to the key in the pools map that supplies its unusual values.
var samePool = map[string]string{
	"TopicID": "Topic", "TopicNames": "Topic", "SubscribedTopicNames": "Topic", "ResourceName": "Topic",
	"Topics": "Topic", "Groups": "Group", "CoordinatorKey": "Group", "CoordinatorKeys": "Group",
	"MemberEpoch": "Generation", "Partitions": "Partition", "LeaderEpoch": "CurrentLeaderEpoch",
	"LastFetchedEpoch": "CurrentLeaderEpoch", "ConfigNames": "Name", "Protocol": "Name", "ExtraDelta": "ExtraCount",
	"Gap": "ExtraCount", "TransactionID": "TransactionalID", "TransactionalIDs": "TransactionalID",
}

// The set named fixed lists the request fields that random scenarios never change. These fields either make the
// response depend on timing, or are sent only by brokers.
var fixed = set(`Version UnknownTags TimeoutMillis MaxWaitMillis RebalanceTimeoutMillis RetentionTimeMillis
	ReplicaID ReplicaState ReplicaDirectoryID ClusterID HighWatermark NodeID TransactionTimeoutMillis
	DurationFilterMillis`)

// scriptedOnly lists the scripts on which no random scenario is based. Random requests would race with their short
// timeouts, or would start from states that already differ.
var scriptedOnly = set(`timeouts bounds differences`)

// generator generates one random scenario.
type generator struct {
	*rand.Rand
	served map[string]kmsg.ApiVersionsResponseApiKey
}

func pick[T any](g generator, list []T) T { return list[g.IntN(len(list))] }

// randomScenario returns the random scenario for a seed. The result is never based on a scenario that needs the whole
// cluster to itself.
func randomScenario(seed uint64, scripts []*script, served map[string]kmsg.ApiVersionsResponseApiKey) (
	*scenario, error,
) {
	g := generator{rand.New(rand.NewPCG(seed, 0)), served}
	var bases []*scenario
	for _, s := range scripts {
		for _, sc := range s.scenarios {
			if sc.nodes == 0 && !exclusive(sc) && !scriptedOnly[sc.file] {
				bases = append(bases, sc)
			}
		}
	}
	base := pick(g, bases)
	sc := &scenario{file: "random", name: fmt.Sprint("seed ", seed)}
	sc.steps = slices.Concat(base.setup, base.steps)
	// A request that is still in flight would race with the random requests.
	for end := len(base.setup) + g.IntN(len(base.steps)+1); len(sc.steps) > end || unsettled(sc.steps); {
		sc.steps = sc.steps[:len(sc.steps)-1]
	}
	var requests []*step
	for _, other := range bases {
		for _, st := range other.steps {
			if _, ok := served[st.api]; ok && other.file == base.file && !strings.HasPrefix(st.text, "config ") {
				requests = append(requests, st)
			}
		}
	}
	for range 1 + g.IntN(4) {
		st, err := g.mutate(pick(g, requests))
		if err != nil {
			return nil, err
		}
		if sc.steps = append(sc.steps, st); unsettled(sc.steps) {
			break
		}
	}
	return sc, nil
}

// exclusive reports whether a scenario depends on state that all scenarios share. Such scenarios run alone.
func exclusive(sc *scenario) bool { return sc.alone || sc.file == "cluster" || securedFiles[sc.file] }

func unsettled(steps []*step) bool {
	return len(steps) > 0 && (steps[len(steps)-1].async || strings.Contains(steps[len(steps)-1].body, "Acks: 0"))
}

// mutate returns a copy of the step st in which up to two request fields are changed.
func (g generator) mutate(st *step) (*step, error) {
	t, err := st.fields()
	if err != nil {
		return nil, err
	}
	for range g.IntN(3) {
		if changes := g.changes(reflect.TypeOf(kmsg.RequestForKey(keys[st.api])).Elem(), t); len(changes) > 0 {
			pick(g, changes)()
		}
	}
	if topics, _ := t["Topics"].([]any); len(topics) == 0 { // A page of all topics depends on the other scenarios.
		delete(t, "ResponsePartitionLimit")
	}
	api := g.served[st.api]
	if st.api == "Produce" {
		api.MinVersion = 3
	}
	version := api.MinVersion + int16(g.IntN(int(api.MaxVersion-api.MinVersion)+1))
	if g.IntN(2) == 0 {
		version = api.MaxVersion
	}
	return parseStep(fmt.Sprintf("%s: %s v%d brief %s", st.client, st.api, version, render(t)))
}

// changes returns the possible mutations of t, which describes a struct. Each mutation changes one field of that struct
// or of a nested struct.
func (g generator) changes(of reflect.Type, t tree) (list []func()) {
	for field := range of.Fields() {
		name, typ := field.Name, field.Type
		if fixed[name] {
			continue
		}
		list = append(list, func() { t[name] = g.unusual(name, field.Type, t[name]) })
		if payloads[name] != nil && typ == reflect.TypeFor[[]byte]() {
			typ = payloads[name]
		}
		for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
			typ = typ.Elem()
		}
		elements, isList := t[name].([]any)
		if !isList {
			elements = []any{t[name]}
		}
		for _, element := range elements {
			if below, ok := element.(tree); ok && typ.Kind() == reflect.Struct {
				list = append(list, g.changes(typ, below)...)
			}
		}
	}
	return list
}

// The unusual method picks a random value for a request field. The value is empty, null, unknown, duplicate, negative
// or oversized.
func (g generator) unusual(name string, typ reflect.Type, old any) any {
	pool := pools[name]
	if pool == nil {
		pool = pools[samePool[name]]
	}
	switch {
	case typ.Kind() == reflect.Pointer && g.IntN(3) == 0:
		return nil
	case typ.Kind() == reflect.Pointer:
		return g.unusual(name, typ.Elem(), old)
	case typ == reflect.TypeFor[[]byte]():
		return pick(g, []any{nil, "", "garbage"})
	case typ.Kind() == reflect.Struct:
		return old
	case typ.Kind() == reflect.Slice:
		list, _ := old.([]any)
		choices := []any{nil, []any{}, slices.Concat(list, list)}
		if typ.Elem().Kind() != reflect.Struct {
			choices = append(choices, append(slices.Clone(list), g.unusual(name, typ.Elem(), nil)))
		}
		return pick(g, choices)
	case pool != nil:
		return pick(g, pool)
	case typ.Kind() == reflect.String:
		return pick(g, []any{"", "unknown", "$long5000"})
	case typ.Kind() == reflect.Bool:
		return old != true
	}
	return pick(g, []any{-2, -1, 0, 1, 2, int64(1)<<(typ.Bits()-1) - 1})
}
