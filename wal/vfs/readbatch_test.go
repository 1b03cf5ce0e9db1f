package vfs

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
)

// TestReadBatch reads more pieces than one context holds, from more goroutines than may have a context, and one piece
// that reaches beyond the end of the file.
func TestReadBatch(t *testing.T) {
	const pieces = 2*asyncOpsMax + 3
	content := make([]byte, (2*pieces-2)*DirectAlign+100)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	for name, disk := range map[string]FS{filepath.Join(t.TempDir(), "f"): OS(), "/f": NewMem(1)} {
		f, err := disk.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt(content, 0); errors.Join(err, f.Datasync()) != nil {
			t.Fatal(name, err)
		}
		var readers sync.WaitGroup
		for range 2 * batchReadersMax {
			readers.Go(func() {
				reads := make([]DirectRead, pieces)
				for i := range reads {
					reads[i] = DirectRead{P: Aligned(DirectAlign), Off: int64(2 * (pieces - 1 - i) * DirectAlign)}
				}
				if err := ReadBatch(f, reads); err != nil {
					t.Error(err)
				}
				for i, r := range reads {
					want := content[r.Off:min(r.Off+DirectAlign, int64(len(content)))]
					if !bytes.Equal(r.P[:r.N], want) || (i == 0) != errors.Is(r.Err, io.EOF) || i > 0 && r.Err != nil {
						t.Errorf("%s at %d: %d bytes, %v", name, r.Off, r.N, r.Err)
					}
				}
			})
		}
		readers.Wait()
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	}
}
