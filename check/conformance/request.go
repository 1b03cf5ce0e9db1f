package conformance

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	asMember   = "Group: $g, MemberID: $me, "
	asProducer = "TransactionalID: $x, ProducerID: $me.producer, ProducerEpoch: $me.epoch, "
)

// defaults holds, for each API, the request fields that a scenario step may omit. In addition, TimeoutMillis has a
// default in every request, and Produce and Fetch derive a topic's id from its name.
var defaults = map[string]string{
	"ApiVersions":     "ClientSoftwareName: conformance, ClientSoftwareVersion: v1",
	"Produce":         "Acks: -1",
	"Fetch":           "MaxBytes: 1000000",
	"InitProducerID":  "TransactionTimeoutMillis: 60000",
	"FindCoordinator": "CoordinatorKey: $g, CoordinatorKeys: [$g]",
	"JoinGroup": asMember + "SessionTimeoutMillis: 60000, RebalanceTimeoutMillis: 60000, ProtocolType: consumer, " +
		"Protocols: [{Name: range, Metadata: {Topics: [$t]}}]",
	"SyncGroup":              asMember + "Generation: $me.epoch, ProtocolType: consumer, Protocol: range",
	"Heartbeat":              asMember + "Generation: $me.epoch",
	"LeaveGroup":             asMember + "Members: [{MemberID: $me}]",
	"OffsetCommit":           asMember + "Generation: $me.epoch, Topics: [{Topic: $t, Partitions: [{Offset: 5}]}]",
	"OffsetFetch":            "Group: $g, Groups: [{Group: $g}]",
	"OffsetDelete":           "Group: $g, Topics: [{Topic: $t, Partitions: [{Partition: 0}]}]",
	"DescribeGroups":         "Groups: [$g]",
	"DeleteGroups":           "Groups: [$g]",
	"ConsumerGroupDescribe":  "Groups: [$g]",
	"ConsumerGroupHeartbeat": asMember + "MemberEpoch: $me.epoch",
	"DescribeACLs":           "ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1",
	"AddPartitionsToTxn":     asProducer + "Topics: [{Topic: $t, Partitions: [0]}]",
	"AddOffsetsToTxn":        asProducer + "Group: $g",
	"TxnOffsetCommit":        asProducer + "Group: $g, Topics: [{Topic: $t, Partitions: [{Offset: 7}]}]",
	"EndTxn":                 asProducer + "Commit: true",
	"DescribeTransactions":   "TransactionalIDs: [$x]",
	"DescribeProducers":      "Topics: [{Topic: $t, Partitions: [0]}]",
}

// payloads maps the name of a bytes field to the struct that it encodes. Scripts give that struct instead of raw bytes.
var payloads = map[string]reflect.Type{
	"Records":          reflect.TypeFor[batches](),
	"Metadata":         reflect.TypeFor[kmsg.ConsumerMemberMetadata](),
	"MemberAssignment": reflect.TypeFor[kmsg.ConsumerMemberAssignment](),
}

// tree is parsed YAML: its values are trees, []any, nil and scalars.
type tree = map[string]any

func parseTree(text string) (tree, error) {
	t := tree{}
	if err := yaml.Unmarshal([]byte(text), &t); err != nil {
		return nil, fmt.Errorf("failed to parse %.200s: %w", text, err)
	}
	return t, nil
}

// fields returns the request fields that the step specifies, merged with the defaults of its API.
func (st *step) fields() (tree, error) {
	t, err := parseTree("{" + defaults[st.api] + "}")
	if err != nil || st.body == "" {
		return t, err
	}
	own, err := parseTree(st.body)
	maps.Copy(t, own)
	return t, err
}

// request builds the Kafka request for a scenario step.
func (s *session) request(st *step, version int16) (kmsg.Request, error) {
	t, err := st.fields()
	if err != nil {
		return nil, err
	}
	req := kmsg.RequestForKey(keys[st.api])
	v := reflect.ValueOf(req).Elem()
	if v.FieldByName("TimeoutMillis").IsValid() && t["TimeoutMillis"] == nil {
		t["TimeoutMillis"] = 30000
	}
	b := builder{session: s, client: st.client, idFromName: st.api == "Produce" || st.api == "Fetch"}
	err = b.fill(v, "", t)
	req.SetVersion(version)
	return req, err
}

// builder fills a request from parsed YAML.
type builder struct {
	*session
	client     string
	idFromName bool
}

var (
	nameVariable = regexp.MustCompile(`^\$[tgx][\w.]*$`)
	sumVariable  = regexp.MustCompile(`^(\$[a-z.]+)([+-]\d+)$`)
)

// resolve replaces a script variable with its value:
//
//	$t…, $g…     a name for a topic or group that no other run of a scenario uses
//	$x…          such a name for a transactional id
//	$longN       such a name with N bytes
//	$a to $d     the member id that the client has received; $me is the step's client
//	$a.epoch     the generation, member epoch or producer epoch that the client has received
//	$a.owned     the assignment that the client has received from ConsumerGroupHeartbeat
//	$a.producer  the producer id that the client has received
//	$a.session   the id of the latest fetch session that the client has received
//	$epoch       the leader epoch of the first partition of the newest topic
//	$dir         the log directory in the latest answer to DescribeLogDirs
//	$time        a timestamp ten minutes before the scenario began
//	$nodes, $all the number of nodes, and the list of their ids
//
// A number may be added to a variable, as in $a.epoch+1.
func (b builder) resolve(value any) any {
	text, _ := value.(string)
	if m := sumVariable.FindStringSubmatch(text); m != nil {
		base, _ := b.resolve(m[1]).(int64)
		add, _ := strconv.ParseInt(m[2], 10, 64)
		return base + add
	}
	if size, ok := strings.CutPrefix(text, "$long"); ok {
		n, _ := strconv.Atoi(size)
		return b.prefix + "long" + strings.Repeat("x", n-len(b.prefix+"long"))
	}
	if nameVariable.MatchString(text) && text != "$time" {
		return b.prefix + text[1:]
	}
	name := strings.Replace(text, "$me", "$"+b.client, 1)
	switch bound, ok := b.variables[name]; {
	case ok:
		return bound
	case !strings.HasPrefix(name, "$"):
		return value
	case strings.HasSuffix(name, ".owned"):
		return []any{}
	case strings.Contains(name, ".") || name == "$epoch":
		return int64(-1)
	}
	return ""
}

func (b builder) fill(v reflect.Value, name string, value any) error {
	value = b.resolve(value)
	text := fmt.Sprint(value)
	switch {
	case value == nil:
		v.SetZero()
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return b.fill(v.Elem(), name, value)
	case v.Kind() == reflect.Struct:
		return b.fillStruct(v, value)
	case v.Kind() == reflect.Array:
		v.Set(reflect.ValueOf(b.topicID(text)))
	case v.Type() == reflect.TypeFor[[]byte]():
		return b.fillBytes(v, name, value)
	case v.Kind() == reflect.Slice:
		list, ok := value.([]any)
		if !ok {
			return fmt.Errorf("field %s: %v is not a list", name, value)
		}
		v.Set(reflect.MakeSlice(v.Type(), len(list), len(list)))
		for i, element := range list {
			if err := b.fill(v.Index(i), name, element); err != nil {
				return err
			}
		}
	case v.Kind() == reflect.String:
		v.SetString(text)
	case v.Kind() == reflect.Bool:
		v.SetBool(text == "true")
	case v.Kind() == reflect.Float64:
		f, err := strconv.ParseFloat(text, 64)
		v.SetFloat(f)
		return err
	default:
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return fmt.Errorf("field %s: %w", name, err)
		}
		v.SetInt(n)
	}
	return nil
}

func (b builder) fillStruct(v reflect.Value, value any) error {
	t, ok := value.(tree)
	if !ok {
		return fmt.Errorf("%s: %v is not a map", v.Type(), value)
	}
	setDefaults(v)
	if id := v.FieldByName("TopicID"); b.idFromName && id.IsValid() {
		id.Set(reflect.ValueOf(b.topicID(fmt.Sprint(b.resolve(t["Topic"])))))
	}
	for name, value := range t {
		field := v.FieldByName(name)
		if !field.IsValid() {
			return fmt.Errorf("%s has no field %s", v.Type(), name)
		}
		if err := b.fill(field, name, value); err != nil {
			return err
		}
	}
	return nil
}

func setDefaults(v reflect.Value) {
	if d, ok := v.Addr().Interface().(interface{ Default() }); ok {
		d.Default()
	}
}

// fillBytes sets a bytes field. It encodes a structured payload, and uses the text of any other value as is.
func (b builder) fillBytes(v reflect.Value, name string, value any) error {
	if _, ok := value.(tree); !ok || payloads[name] == nil {
		v.SetBytes([]byte(fmt.Sprint(value)))
		return nil
	}
	payload := reflect.New(payloads[name])
	if err := b.fillStruct(payload.Elem(), value); err != nil {
		return err
	}
	if batch, ok := payload.Interface().(*batches); ok && batch.Time == 0 {
		batch.Time = b.timeMS
	}
	v.SetBytes(payload.Interface().(interface{ AppendTo([]byte) []byte }).AppendTo(nil))
	return nil
}

// topicID returns the topic's id, or its last id if the topic was deleted. For an unknown topic, it returns an id that
// no real topic has.
func (s *session) topicID(name string) (id [16]byte) {
	if id, ok := s.topicIDs[name]; ok || name == "" {
		return id
	}
	sum := sha256.Sum256([]byte(name))
	copy(id[:], sum[:])
	s.topicNames[id] = name
	return id
}

// batches describes one partition's records in a Produce request: a number of identical batches, given by Copies.
type batches struct {
	Copies, Count, ValueBytes int32
	Attributes                int16 // The lowest three bits are the codec.
	Time                      int64 // timestamp of the first record; each further record is 1 ms later
	Producer                  int64
	Epoch                     int16
	Sequence                  int32
	Keys                      int32 // number of records, from the first, that have a key

	// The remaining fields are used to corrupt the batch on purpose.
	Magic      int8
	BaseOffset int64
	ExtraCount int32 // added to the record count in the header
	ExtraDelta int32 // added to the last offset delta in the header
	Gap        int32 // added to the offset delta of each record except the first
	Cut        int32 // number of bytes removed from the end
	BadCRC     bool
}

// Default sets b to one valid batch without a producer id.
func (b *batches) Default() {
	*b = batches{Copies: 1, Count: 1, ValueBytes: 8, Producer: -1, Epoch: -1, Sequence: -1, Magic: 2}
}

var codecs = map[int16]kgo.CompressionCodec{
	1: kgo.GzipCompression(), 2: kgo.SnappyCompression(), 3: kgo.Lz4Compression(), 4: kgo.ZstdCompression(),
}

// AppendTo encodes the batches.
func (b *batches) AppendTo(dst []byte) []byte {
	var records []byte
	for i := range b.Count {
		r := kmsg.Record{TimestampDelta64: int64(i), OffsetDelta: i + min(i, 1)*b.Gap,
			Value: make([]byte, b.ValueBytes)}
		if i < b.Keys {
			r.Key = []byte("key")
		}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		records = r.AppendTo(records)
	}
	if codec, ok := codecs[b.Attributes&7]; ok {
		compressor, err := kgo.DefaultCompressor(codec)
		if err != nil {
			panic("BUG: no compressor: " + err.Error())
		}
		records, _ = compressor.Compress(new(bytes.Buffer), records)
	}
	const lengthEnd, crcAt, headerBytes = 12, 17, 61
	one := (&kmsg.RecordBatch{
		FirstOffset: b.BaseOffset, Length: int32(headerBytes - lengthEnd + len(records)), PartitionLeaderEpoch: -1,
		Magic: b.Magic, Attributes: b.Attributes, LastOffsetDelta: b.Count - 1 + b.ExtraDelta, FirstTimestamp: b.Time,
		MaxTimestamp: b.Time + int64(b.Count) - 1, ProducerID: b.Producer, ProducerEpoch: b.Epoch,
		FirstSequence: b.Sequence, NumRecords: b.Count + b.ExtraCount, Records: records,
	}).AppendTo(nil)
	crc := checksum(one)
	if b.BadCRC {
		crc++
	}
	binary.BigEndian.PutUint32(one[crcAt:], crc)
	all := bytes.Repeat(one, int(b.Copies))
	return append(dst, all[:max(0, len(all)-int(b.Cut))]...)
}

// checksum computes the CRC of a batch.
func checksum(batch []byte) uint32 {
	const crcEnd = 21
	return crc32.Checksum(batch[crcEnd:], crc32.MakeTable(crc32.Castagnoli))
}
