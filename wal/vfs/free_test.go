package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestShrinkUnused(t *testing.T) {
	const size = 3*freeStepBytes + 5
	for user, want := range map[string]int64{"nobody": freeStepBytes, "reader": size, "link": size} {
		t.Run(user, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			name := filepath.Join(t.TempDir(), "large")
			f, err := os.Create(name)
			must(err)
			defer f.Close()
			must(f.Truncate(size))
			if !openedOnce(f) {
				t.Skip("the file system grants no leases")
			}
			switch user {
			case "reader":
				reader, err := os.Open(name)
				must(err)
				defer reader.Close()
			case "link":
				must(os.Link(name, name+".link"))
			}
			must(RemoveLarge(OS(), name))
			if err := RemoveLarge(OS(), name); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the second removal returned %v", err)
			}
			shrinkUnused(removedOSFile{f}, func() {})
			info, err := f.Stat()
			must(err)
			if info.Size() != want {
				t.Errorf("the file has %d bytes, want %d", info.Size(), want)
			}
		})
	}
}
