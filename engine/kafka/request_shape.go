package kafka

import "math"

// kind is the wire type of one field of a request.
type kind uint8

const (
	kindI8 kind = iota // int8 and bool
	kindI16
	kindI32
	kindI64 // int64 and float64
	kindUUID
	kindString
	kindNullString
	kindBytes      // a non-null byte string
	kindNullStruct // a nullable struct with the fields in field.of; a negative first byte means null
	kindArray      // a non-null array of the elements in field.of
	kindNullArray  // a nullable array of the elements in field.of
)

// field describes one field of a Kafka request. The field exists from API version field.min up to, but not including,
// version field.removed. If field.removed is 0, the field exists in all later versions.
type field struct {
	name         string // the name in kmsg; it is only for readers, and a test checks it
	kind         kind
	min, removed int16
	of           []field // the fields of a struct or of an array element
	bare         bool    // the array's elements are primitive values, not structs, so they have no tagged fields
}

// elementsMax limits the total number of array elements in one request. A decoded element takes at most a few hundred
// bytes.
const elementsMax = 200_000

// stringBytesMax is the length of the longest string in Kafka's protocol. A flexible version has room for a longer
// string, but Kafka does not read it, and kmsg does not encode it.
const stringBytesMax = math.MaxInt16

// checkShape reports whether body begins with a complete request of the given shape (field layout), and returns that
// request. Every length must fit within body, no string may exceed stringBytesMax, and the number of elements must not
// exceed elementsMax. As in Kafka, trailing bytes are ignored, because librdkafka sends some.
//
// This check must run before kmsg decodes the request, because kmsg does not limit the number of elements.
func checkShape(shape []field, version int16, flexible bool, body []byte) (request []byte, ok bool) {
	w := shapeWalker{dec: dec{b: body}, version: version, flexible: flexible}
	w.fields(shape)
	w.tags(flexible)
	return body[:len(body)-len(w.b)], !w.bad && w.elements <= elementsMax
}

type shapeWalker struct {
	dec
	version  int16
	flexible bool
	elements int
}

func (w *shapeWalker) fields(fs []field) {
	for i := range fs {
		f := &fs[i]
		if w.version >= f.min && (f.removed == 0 || w.version < f.removed) {
			w.field(f)
		}
	}
}

func (w *shapeWalker) field(f *field) {
	switch f.kind {
	case kindI8:
		w.span(1)
	case kindI16:
		w.span(2)
	case kindI32:
		w.span(4)
	case kindI64:
		w.span(8)
	case kindUUID:
		w.span(16)
	case kindString:
		w.limitString(w.str(w.flexible))
	case kindNullString:
		w.limitString(w.nullable(w.flexible))
	case kindBytes:
		w.span(w.size(w.flexible, 4))
	case kindNullStruct:
		if w.i8() >= 0 {
			w.fields(f.of)
			w.tags(w.flexible)
		}
	case kindArray, kindNullArray:
		w.array(f)
	}
}

func (w *shapeWalker) limitString(s []byte) {
	if len(s) > stringBytesMax {
		w.fail()
	}
}

func (w *shapeWalker) array(f *field) {
	n := w.count(w.flexible, 1)
	if n < 0 && f.kind == kindArray {
		w.fail()
	}
	w.elements += max(n, 0)
	for ; n > 0 && !w.bad && w.elements <= elementsMax; n-- {
		w.fields(f.of)
		if !f.bare {
			w.tags(w.flexible)
		}
	}
}

// These helper functions build the field values that describe a request's layout.
func boolean(name string) field  { return field{name: name, kind: kindI8} }
func i8(name string) field       { return field{name: name, kind: kindI8} }
func i16(name string) field      { return field{name: name, kind: kindI16} }
func i32(name string) field      { return field{name: name, kind: kindI32} }
func i64(name string) field      { return field{name: name, kind: kindI64} }
func uuid(name string) field     { return field{name: name, kind: kindUUID} }
func text(name string) field     { return field{name: name, kind: kindString} }
func nullText(name string) field { return field{name: name, kind: kindNullString} }
func blob(name string) field     { return field{name: name, kind: kindBytes} }

func nullStruct(name string, of ...field) field {
	return field{name: name, kind: kindNullStruct, of: of}
}
func array(name string, of ...field) field     { return field{name: name, kind: kindArray, of: of} }
func nullArray(name string, of ...field) field { return field{name: name, kind: kindNullArray, of: of} }
func list(name string, of kind) field          { return array(name, field{kind: of}).primitive() }
func nullList(name string, of kind) field      { return nullArray(name, field{kind: of}).primitive() }

func (f field) primitive() field    { f.bare = true; return f }
func (f field) from(v int16) field  { f.min = v; return f }
func (f field) until(v int16) field { f.removed = v; return f }

// topicAndPartitions is an array element that many requests share.
var topicAndPartitions = []field{text("Topic"), list("Partitions", kindI32)}
