package gossip

import (
	"encoding/binary"
	"fmt"
	"math"
	"net"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/hashicorp/memberlist"

	"dyno/engine/ids"
)

// Info is the information that a node gossips about itself.
type Info struct {
	Cluster string     `json:"cluster"`
	Node    ids.NodeID `json:"node"`
	// Incarnation identifies one start of the node's process. A later start has a higher number.
	Incarnation uint64 `json:"incarnation"`
	Directory   string `json:"directory"` // id of the node's data directory
	Version     uint8  `json:"version"`   // version of the gossiped metadata format
	Peer        string `json:"peer"`      // host:port for other nodes
	Kafka       string `json:"kafka"`     // advertised Kafka address; empty until it is known
	Admin       string `json:"admin"`
	Rack        string `json:"rack,omitempty"`
	Load        Load   `json:"load"`
}

// Load holds the statistics that show how busy a node is.
type Load struct {
	Leaders  int64 `json:"leaders"`  // number of partitions that the node leads
	Replicas int64 `json:"replicas"` // number of replicas on the node
	InBytes  int64 `json:"in_bytes_per_s"`
	DiskFree int64 `json:"disk_free_bytes"`
}

// version is the version of the format in which a node's Info is gossiped.
const version = 1

// name returns memberlist's name for this incarnation (process start) of the node.
func (i *Info) name() string {
	return seedName(i.Node, i.Peer) + "#" + strconv.FormatUint(i.Incarnation, 16)
}

// seedName returns the member name of a node whose incarnation number is not known.
func seedName(node ids.NodeID, addr string) string { return strconv.Itoa(int(node)) + "@" + addr }

// parseName parses a member name. The result inc is the incarnation number, or 0 if the name has none.
func parseName(name string) (node ids.NodeID, addr string, inc uint64, err error) {
	id, rest, ok := strings.Cut(name, "@")
	n, err := strconv.ParseInt(id, 10, 32)
	if !ok || err != nil || n <= 0 {
		return 0, "", 0, fmt.Errorf("%w: invalid member name %.80q", ErrMalformed, name)
	}
	addr, life, ok := strings.Cut(rest, "#")
	if ok {
		if inc, err = strconv.ParseUint(life, 16, 64); err != nil || inc == 0 {
			return 0, "", 0, fmt.Errorf("%w: invalid member name %.80q", ErrMalformed, name)
		}
	}
	if err := checkAddr(addr); err != nil {
		return 0, "", 0, err
	}
	return ids.NodeID(n), addr, inc, nil
}

// checkAddr requires an address of the form host:port. The address must not contain '@' or '#', which separate the
// parts of a member name, or '/', at which memberlist splits a name from an address.
func checkAddr(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	isHostPort := err == nil && host != "" && port != ""
	if !isHostPort || strings.ContainsAny(addr, "/#@") || !printable(addr) {
		return fmt.Errorf("%w: invalid address %.80q", ErrMalformed, addr)
	}
	return nil
}

// appendMeta encodes the fields that are not part of the member name.
func (i *Info) appendMeta(b []byte) []byte {
	b = append(b, version)
	for _, s := range []string{i.Cluster, i.Directory, i.Kafka, i.Admin, i.Rack} {
		b = binary.AppendUvarint(b, uint64(len(s)))
		b = append(b, s...)
	}
	for _, n := range []int64{i.Load.Leaders, i.Load.Replicas, i.Load.InBytes, i.Load.DiskFree} {
		b = binary.AppendUvarint(b, uint64(max(n, 0)))
	}
	return b
}

// check returns an error if other nodes would reject i.
func (i *Info) check() error {
	meta := i.appendMeta(nil)
	if len(meta)+loadBytesMax > memberlist.MetaMaxSize || len(i.Cluster) > clusterBytesMax {
		return fmt.Errorf("%w: cluster id, addresses and rack exceed the metadata limit of %d bytes", ErrConfig,
			memberlist.MetaMaxSize)
	}
	if _, err := decode(i.name(), meta); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return nil
}

// loadBytesMax is the maximum encoded size of the four numbers of a Load.
const loadBytesMax = 4 * binary.MaxVarintLen64

// decode decodes a member's name and metadata. It does not retain meta.
func decode(name string, meta []byte) (Info, error) {
	var i Info
	var err error
	if i.Node, i.Peer, i.Incarnation, err = parseName(name); err != nil {
		return Info{}, err
	}
	validName := i.Incarnation != 0 && i.name() == name
	hasVersion := len(meta) > 0 && meta[0] != 0
	if !validName || !hasVersion {
		return Info{},
			fmt.Errorf("%w: member %.80q has an invalid name or invalid metadata %.80x", ErrMalformed, name, meta)
	}
	i.Version = meta[0]
	r := reader{left: meta[1:]}
	for _, s := range []*string{&i.Cluster, &i.Directory, &i.Kafka, &i.Admin, &i.Rack} {
		*s = r.text()
	}
	for _, n := range []*int64{&i.Load.Leaders, &i.Load.Replicas, &i.Load.InBytes, &i.Load.DiskFree} {
		*n = r.number()
	}
	if r.bad || i.Cluster == "" {
		return Info{}, fmt.Errorf("%w: invalid member metadata %.80x", ErrMalformed, meta)
	}
	return i, nil
}

// reader consumes values from the front of a buffer. After the first invalid value, the bad flag is set and all reads
// return zero.
type reader struct {
	left []byte
	bad  bool
}

func (r *reader) number() int64 {
	n, used := binary.Uvarint(r.left)
	if r.bad || used <= 0 || n > math.MaxInt64 {
		r.bad = true
		return 0
	}
	r.left = r.left[used:]
	return int64(n)
}

func (r *reader) text() string {
	n := r.number()
	if r.bad || n > int64(len(r.left)) || !printable(string(r.left[:n])) {
		r.bad = true
		return ""
	}
	s := string(r.left[:n])
	r.left = r.left[n:]
	return s
}

// printable reports whether s is safe to print on a terminal.
func printable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}
