package simtime

import (
	"bytes"
	"embed"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing/fstest"

	"dyno/bench/build"
	"dyno/internal/aging"
	"dyno/internal/memnet"
	"dyno/internal/simdisk"
)

//go:embed probe/*.go probe/*/*.go
var probeSource embed.FS

// Source holds the probe and its models, by the names of their directories. The models of the disk, of the network and
// of aging are packages in the directory internal. Each commit gets a copy of them beside the probe, so that both
// commits run on the same models.
type Source map[string]fs.FS

// OwnSource is the source of this program's probe.
var OwnSource = Source{"probe": subtree(probeSource, "probe"), "simdisk": simdisk.Source, "memnet": memnet.Source,
	"aging": aging.Source}

func subtree(tree fs.FS, dir string) fs.FS {
	sub, _ := fs.Sub(tree, dir) // the name is valid
	return sub
}

// SourceIn returns the source of the probe that a tree has, or nil if that probe is too old to count work.
func SourceIn(tree *build.Tree) Source {
	if !hasDir(tree, Package, "work") {
		return nil
	}
	s := Source{"probe": os.DirFS(filepath.Join(tree.Dir(), Package))}
	for model := range OwnSource {
		if s[model] == nil && hasDir(tree, "internal", model) {
			s[model] = os.DirFS(filepath.Join(tree.Dir(), "internal", model))
		}
	}
	return s
}

func hasDir(tree *build.Tree, elements ...string) bool {
	_, err := os.Stat(filepath.Join(tree.Dir(), filepath.Join(elements...)))
	return err == nil
}

// optionalFiles lists the files of the probe that need a package which older commits lack.
var optionalFiles = map[string]string{"probe/backup.go": "engine/backup", "probe/roles.go": "internal/waits",
	"probe/aged.go": "internal/sleep"}

// fitting returns the source without the optional files that a tree cannot build.
func (s Source) fitting(tree *build.Tree) (Source, error) {
	fitting := Source{}
	for dir, files := range s {
		kept := fstest.MapFS{}
		fitting[dir] = kept
		err := fs.WalkDir(files, ".", func(name string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			needed := optionalFiles[path.Join(dir, name)]
			if strings.HasSuffix(name, "_test.go") || !hasDir(tree, needed) {
				return nil
			}
			text, err := fs.ReadFile(files, name)
			for model := range s {
				text = bytes.ReplaceAll(text, []byte(`"dyno/internal/`+model+`"`), []byte(`"dyno/`+home+"/"+model+`"`))
			}
			kept[name] = &fstest.MapFile{Data: text}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return fitting, nil
}

// install replaces this package in a tree with the source.
func (s Source) install(tree *build.Tree) error {
	root := filepath.Join(tree.Dir(), home)
	err := os.RemoveAll(root)
	for dir, files := range s {
		err = errors.Join(err, os.CopyFS(filepath.Join(root, dir), files))
	}
	return err
}

// Line returns a line of a file of the commit, or "" if there is no such line.
func (b *Built) Line(file string, number int) string {
	text, _ := fs.ReadFile(os.DirFS(b.tree.Dir()), file) // the file may belong to a library
	if lines := strings.Split(string(text), "\n"); number > 0 && number <= len(lines) {
		return lines[number-1]
	}
	return ""
}
