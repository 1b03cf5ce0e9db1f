package kafka

import (
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The fields of each shape have the names and the order of the fields in kmsg.
func TestShapeNames(t *testing.T) {
	for key := range apis {
		if a := &apis[key]; a.shape != nil {
			wantFieldNames(t, a.name, a.shape, reflect.TypeOf(kmsg.RequestForKey(int16(key))))
		}
	}
}

func wantFieldNames(t *testing.T, path string, shape []field, in reflect.Type) {
	for in.Kind() == reflect.Pointer || in.Kind() == reflect.Slice {
		in = in.Elem()
	}
	previous := 0
	for _, f := range shape {
		declared, ok := in.FieldByName(f.name)
		if !ok || declared.Index[0] < previous {
			t.Errorf("%s: %v has no field %q at this position", path, in, f.name)
			continue
		}
		previous = declared.Index[0]
		if f.of != nil && !f.bare {
			wantFieldNames(t, path+"."+f.name, f.of, declared.Type)
		}
	}
}
