package kafka

import (
	"bytes"
	"encoding/binary"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var longestString = strings.Repeat("m", stringBytesMax)

// withEachString calls f once for each string below v, while that string is longestString.
func withEachString(v reflect.Value, f func()) {
	switch {
	case v.Type() == reflect.TypeFor[string]():
		defer v.SetString(v.String())
		v.SetString(longestString)
		f()
	case v.Type() == reflect.TypeFor[*string]():
		defer v.Set(reflect.ValueOf(v.Interface()))
		v.Set(reflect.ValueOf(new(longestString)))
		f()
	case v.Kind() == reflect.Pointer && !v.IsNil():
		withEachString(v.Elem(), f)
	case v.Kind() == reflect.Slice && v.Len() > 0:
		withEachString(v.Index(0), f)
	case v.Kind() == reflect.Struct:
		for declared, field := range v.Fields() {
			if declared.IsExported() {
				withEachString(field, f)
			}
		}
	}
}

// Each string of each request is answered at the longest length, and is refused if it has one more byte.
func TestStringsAtTheirLimit(t *testing.T) {
	s, n, addr := start(t)
	var refused int64
	for _, req := range requests(n.add("t", 1)) {
		api := &apis[req.Key()]
		req.SetVersion(api.max)
		if api.shape == nil || !req.IsFlexible() {
			continue
		}
		withEachString(reflect.ValueOf(req), func() {
			longest := frame(req, 1)
			if len(longest) < stringBytesMax {
				return // this version lacks the field
			}
			dial(t, addr).ask(req)
			longer := bytes.Replace(longest, []byte("\x80\x80\x02m"), []byte("\x81\x80\x02mm"), 1)
			binary.BigEndian.PutUint32(longer, uint32(len(longer)-4))
			c := dial(t, addr)
			c.write(longer)
			c.closed()
			refused++
		})
	}
	if got := s.Snapshot().Closed["garbage"]; got != refused || refused < 50 {
		t.Errorf("%d of %d requests were counted as garbage", got, refused)
	}
}

func TestResponseThatCannotBeEncoded(t *testing.T) {
	s, n, addr := start(t)
	topic := n.add("t", 1)
	n.add(longestString+"m", 1)
	c := dial(t, addr)
	c.send(&kmsg.MetadataRequest{Version: 12})
	c.closed()
	if got := s.Snapshot().Closed; got["response_not_encodable"] != 1 {
		t.Errorf("counted %v", got)
	}
	dial(t, addr).ask(request[*kmsg.MetadataRequest](topic))
}
