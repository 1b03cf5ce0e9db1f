package conformance

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// An answer is a response in a normalized text form, which is the same on any two correct clusters. Fields that have
// their default value are left out. Lists of structs become maps, so that their order does not matter. Names and ids
// are replaced with the script's variables.

// These constants take the place of a normalized response when a request gets no response.
const (
	answerClosed = "{Connection: closed}"
	answerOpen   = "{Connection: open}" // after a Produce request with acks=0
	answerWaits  = "{Connection: waits}"
)

func set(names string) map[string]bool {
	m := map[string]bool{}
	for name := range strings.FieldsSeq(names) {
		m[name] = true
	}
	return m
}

var (
	// ignored lists the response fields that are not compared, because they hold free text or depend on the machine.
	ignored = set(`Version UnknownTags ThrottleMillis ErrorMessage Documentation Port Dir`)
	// The set named chosen lists the response fields whose values each cluster is free to choose. A normalized response
	// shows only whether such a field is set.
	chosen = set(`NodeID Leader ControllerID ClusterID Host Size LeaderEpoch Epoch ProducerID SessionID
		CoordinatorEpoch FinalizedFeaturesEpoch TotalBytes UsableBytes`)
	// nodeLists names the fields that hold lists of nodes. A normalized response shows only the length of such a list.
	nodeLists = set(`Brokers Replicas ISR OfflineReplicas`)
	// identities lists the fields that identify an element of a list, in order of preference.
	identities = strings.Fields(`ApiKey Topic TopicID Partition Group Key ResourceName Name MemberID RelativeOffset User
		TransactionalID`)
	// keptOnError lists the scalar fields that clients read even if there is an error code.
	keptOnError = set(`ErrorCode State`)
)

// answer normalizes a response into the text that is compared between clusters.
func (s *session) answer(resp kmsg.Response) string {
	return render(s.reduceStruct(reflect.ValueOf(resp).Elem()))
}

func (s *session) reduceStruct(v reflect.Value) tree {
	zero := reflect.New(v.Type()).Elem()
	setDefaults(zero)
	code := int16(0)
	if f := v.FieldByName("ErrorCode"); f.IsValid() {
		code = int16(f.Int())
	}
	// All fields of a denial are compared, because any of them could reveal something about the resource.
	hidden := code != 0 && !strings.HasSuffix(kerr.TypedErrorForCode(code).Message, "_AUTHORIZATION_FAILED")
	t := tree{}
	for i := range v.NumField() {
		name, field := v.Type().Field(i).Name, v.Field(i)
		container := field.Kind() == reflect.Slice || field.Kind() == reflect.Struct
		hiddenByError := hidden && !container && !keptOnError[name]
		if ignored[name] || hiddenByError {
			continue
		}
		value := s.reduce(v.Type().Name(), name, field)
		if value != nil && render(value) != render(s.reduce(v.Type().Name(), name, zero.Field(i))) {
			t[name] = value
		}
		refersToProducer := name == "ProducerID" && v.Type().Name() != "InitProducerIDResponse"
		if refersToProducer && code == 0 && field.Int() >= 0 {
			t[name] = cmp.Or(s.producers[field.Int()], "unknown")
		}
	}
	return t
}

// reduce returns the normalized value of a struct field, or nil if the field is empty. owner is the name of the
// struct's type.
func (s *session) reduce(owner, name string, v reflect.Value) any {
	// The epochs in these responses are compared exactly. The group coordinator either returns an epoch that a client
	// stored, or increments the epoch as Kafka does.
	ofGroup := strings.HasPrefix(owner, "OffsetFetch") || strings.HasPrefix(owner, "ConsumerGroup")
	// The scripts choose these leaders, so their ids are compared exactly too.
	scriptedLeader := name == "LeaderID" && strings.HasSuffix(owner, "CurrentLeader")
	exact := ofGroup || scriptedLeader
	switch {
	case v.Kind() == reflect.Pointer && v.IsNil(), v.Kind() == reflect.Slice && v.Len() == 0:
		return nil
	case v.Kind() == reflect.Pointer:
		return s.reduce(owner, name, v.Elem())
	case v.Kind() == reflect.Struct:
		return s.reduceStruct(v)
	case v.Kind() == reflect.Array:
		id := v.Interface().([16]byte)
		if id == [16]byte{} {
			return nil
		}
		return s.alias(cmp.Or(s.topicNames[id], "unknown"))
	case v.Type() == reflect.TypeFor[[]byte]():
		return s.reduceBytes(name, v.Bytes())
	case v.Kind() == reflect.Slice:
		return s.reduceList(owner, name, v)
	case v.Kind() == reflect.String && strings.Contains(owner, "ACLs"): // The scripts choose the host of an ACL.
		return s.alias(v.String())
	case v.Kind() == reflect.Float64:
		return strconv.FormatFloat(v.Float(), 'f', -1, 64)
	case v.Kind() == reflect.String:
		return s.reduceString(name, v.String())
	case v.Kind() == reflect.Bool:
		return v.Bool()
	case name == "ErrorCode" && v.Int() != 0:
		return kerr.TypedErrorForCode(int16(v.Int())).Message
	case name == "SessionID" || name == "Size":
		return v.Int() != 0
	case (chosen[name] || name == "LeaderID") && !exact:
		return v.Int() >= 0
	case slices.Contains([]string{"Timestamp", "LogAppendTime", "StartTimestamp", "LastTimestamp"}, name):
		return s.reduceTime(v.Int())
	}
	return v.Int()
}

func (s *session) reduceString(name, text string) any {
	switch {
	case text == "":
		return text
	case chosen[name]:
		return true
	case name == "MemberID" || name == "LeaderID":
		if _, known := s.members[text]; !known && len(text) >= 20 && !strings.HasPrefix(text, s.prefix) {
			return "generated"
		}
		return cmp.Or(s.members[text], s.alias(text))
	}
	return s.alias(text)
}

// alias replaces a generated topic or group name with the script variable that stands for it.
func (s *session) alias(text string) string {
	if strings.HasPrefix(text, s.prefix+"long") {
		return "$long" + strconv.Itoa(len(text))
	}
	return strings.ReplaceAll(text, s.prefix, "$")
}

func (s *session) reduceTime(ms int64) any {
	const scripted = 1000 // Scripts add fewer than this many milliseconds to $time.
	switch {
	case ms >= s.timeMS && ms < s.timeMS+scripted:
		return fmt.Sprintf("$time+%d", ms-s.timeMS)
	case ms > s.timeMS:
		return "later"
	}
	return ms
}

func (s *session) reduceList(owner, name string, v reflect.Value) any {
	// An assignor may give a member any partitions, so only their number is compared.
	assigned := name == "Partitions" && strings.Contains(owner, "Assignment") && !strings.HasPrefix(owner, "Alter")
	switch {
	case nodeLists[name] && v.Len() == len(s.cluster.brokers):
		return "all"
	case nodeLists[name] || assigned:
		return v.Len()
	case v.Type().Elem().Kind() != reflect.Struct:
		var list []any
		for i := range v.Len() {
			list = append(list, s.reduce(owner, name, v.Index(i)))
		}
		slices.SortFunc(list, func(a, b any) int { return cmp.Compare(render(a), render(b)) })
		return list
	}
	byKey := map[string][]tree{}
	for i := range v.Len() {
		key, element := s.reduceElement(v.Index(i))
		if name == "Results" && strings.Contains(owner, "ACLs") { // Clients match these results by their position.
			key = strconv.Itoa(i)
		}
		empty := len(element) == 0 && v.Index(i).FieldByName("Partitions").IsValid() // a topic without partitions
		if !empty && s.concerns(owner, key, element) {
			byKey[key] = append(byKey[key], element)
		}
	}
	t := tree{}
	for key, elements := range byKey {
		slices.SortFunc(elements, func(a, b tree) int { return cmp.Compare(render(a), render(b)) })
		for i, element := range elements {
			t[key+strings.Repeat("+", i)] = element // A plus sign is appended to a repeated key.
		}
	}
	if len(t) == 0 {
		return nil
	}
	return t
}

// reduceElement normalizes an element of a list, and also returns the key that identifies the element.
func (s *session) reduceElement(v reflect.Value) (key string, element tree) {
	element = s.reduceStruct(v)
	for _, name := range identities {
		field := v.FieldByName(name)
		if !field.IsValid() {
			continue
		}
		if name == "ApiKey" {
			delete(element, name)
			return kmsg.NameForKey(int16(field.Int())), element
		}
		if id := s.reduce("", name, field); id != nil && id != "" {
			delete(element, name)
			return fmt.Sprint(id), element
		}
	}
	return "_", element
}

var foreignName = regexp.MustCompile(`^(` + runPrefix + `\d+-|__consumer_offsets$|__transaction_state$)`)

// concerns reports whether a list element belongs in the normalized response. Topics and groups of other scenarios are
// excluded. A new topic's configs are included only if the request set them.
func (s *session) concerns(owner, key string, element tree) bool {
	if owner == "CreateTopicsResponseTopic" {
		return element["Source"] == int64(kmsg.ConfigSourceDynamicTopicConfig)
	}
	if strings.Contains(s.sent, key) || strings.HasPrefix(owner, "DescribeTransactions") {
		return true
	}
	if key == "_" {
		return owner != "ListGroupsResponse"
	}
	return !foreignName.MatchString(key)
}

func (s *session) reduceBytes(name string, b []byte) any {
	var payload interface{ ReadFrom([]byte) error }
	switch name {
	case "RecordBatches":
		return s.reduceBatches(b)
	case "ProtocolMetadata":
		payload = new(kmsg.ConsumerMemberMetadata)
	case "MemberAssignment":
		payload = new(kmsg.ConsumerMemberAssignment)
	}
	if payload == nil || payload.ReadFrom(b) != nil {
		return string(b)
	}
	t := s.reduceStruct(reflect.ValueOf(payload).Elem())
	delete(t, "Generation") // Older versions of the payload have no generation.
	return t
}

// reduceBatches summarizes the complete batches in b. Like a client, it ignores a partial batch at the end.
func (s *session) reduceBatches(b []byte) any {
	const lengthAt, lengthEnd = 8, 12
	t := tree{}
	for len(b) >= lengthEnd {
		size := lengthEnd + int(binary.BigEndian.Uint32(b[lengthAt:]))
		var batch kmsg.RecordBatch
		if size > len(b) || batch.ReadFrom(b[:size]) != nil {
			break
		}
		if uint32(batch.CRC) != checksum(b[:size]) {
			return "a batch with a wrong checksum"
		}
		t[fmt.Sprint(batch.FirstOffset)] = fmt.Sprintf("%d records until %v attributes %d sequence %d%s",
			batch.NumRecords, s.reduceTime(batch.MaxTimestamp), batch.Attributes, batch.FirstSequence,
			describeTransactional(&batch))
		b = b[size:]
	}
	if len(t) == 0 {
		return nil
	}
	return t
}

// describeTransactional returns the producer epoch of a transactional batch, and the outcome if the batch is a marker.
func describeTransactional(batch *kmsg.RecordBatch) string {
	const transactional, control = 16, 32
	var r kmsg.Record
	var key kmsg.ControlRecordKey
	switch {
	case batch.Attributes&transactional == 0:
		return ""
	case batch.Attributes&control != 0 && r.ReadFrom(batch.Records) == nil && key.ReadFrom(r.Key) == nil:
		return fmt.Sprintf(" epoch %d %v", batch.ProducerEpoch, key.Type)
	}
	return fmt.Sprintf(" epoch %d", batch.ProducerEpoch)
}

var plainScalar = regexp.MustCompile(`^([A-Za-z$_/]([\w$./+ -]*[\w$.+])?|-?[1-9]\d{0,17}|0)$`)

// render writes a value as YAML on one line, with sorted keys.
func render(value any) string {
	var parts []string
	switch v := value.(type) {
	case nil:
		return "null"
	case tree:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			parts = append(parts, render(key)+": "+render(v[key]))
		}
		return "{" + strings.Join(parts, ", ") + "}"
	case []any:
		for _, element := range v {
			parts = append(parts, render(element))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case string:
		if !plainScalar.MatchString(v) || strings.EqualFold(v, "null") {
			return strconv.Quote(v)
		}
	}
	return fmt.Sprint(value)
}

// mismatches lists the fields in which two normalized responses differ, each as "path: Kafka X, dyno Y". If the error
// codes of a struct differ, its other fields are not compared.
func mismatches(kafka, dyno string) ([]string, error) {
	if kafka == dyno {
		return nil, nil
	}
	a, err := parseTree(kafka)
	if err != nil {
		return nil, err
	}
	b, err := parseTree(dyno)
	return compare("", a, b), err
}

func compare(path string, kafka, dyno any) (list []string) {
	a, aIsTree := kafka.(tree)
	b, bIsTree := dyno.(tree)
	if !aIsTree || !bIsTree {
		if render(kafka) == render(dyno) {
			return nil
		}
		return []string{fmt.Sprintf("%s: Kafka %s, dyno %s", path[1:], render(kafka), render(dyno))}
	}
	if a["Connection"] != b["Connection"] {
		return []string{fmt.Sprintf("Connection: Kafka %s, dyno %s", render(a), render(b))}
	}
	if a["ErrorCode"] != b["ErrorCode"] {
		return compare(path+"/ErrorCode", cmp.Or(a["ErrorCode"], "NONE"), cmp.Or(b["ErrorCode"], "NONE"))
	}
	both := maps.Clone(a)
	maps.Copy(both, b)
	for _, key := range slices.Sorted(maps.Keys(both)) {
		// Elements that share a key cannot be matched up one by one, so they are compared as one list.
		if _, repeated := both[key+"+"]; repeated && !strings.HasSuffix(key, "+") {
			list = append(list, compare(path+"/"+key+"+", repetitions(a, key), repetitions(b, key))...)
		} else if !strings.HasSuffix(key, "+") {
			list = append(list, compare(path+"/"+key, a[key], b[key])...)
		}
	}
	return list
}

func repetitions(t tree, key string) (list []any) {
	for ; t[key] != nil; key += "+" {
		list = append(list, t[key])
	}
	return list
}
