package seeded

import (
	"errors"
	"os"
	"testing"
	"testing/fstest"
)

func TestOtherGoVersion(t *testing.T) {
	root := t.TempDir()
	if err := os.CopyFS(root, fstest.MapFS{"src/runtime/rand.go": {Data: []byte("package runtime")}}); err != nil {
		t.Fatal(err)
	}
	if err := Write(root, t.TempDir()); !errors.Is(err, ErrVersion) {
		t.Errorf("got %v, want ErrVersion", err)
	}
}
