package natspeer

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"dyno/loadgen"

	"github.com/nats-io/nats.go"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Servers listen on loopback, require a password, have routes to each other, and use the configured sync policy.
func TestOptions(t *testing.T) {
	for _, sync := range []string{SyncAlways, SyncDefault} {
		s := &servers{Config: &Config{Dir: "d", Sync: sync}, Password: "secret", Port: 10, Node: 1}
		o := s.options()
		if o.ServerName != "n2" || o.Host != "127.0.0.1" || o.Port != 11 || o.Password != "secret" ||
			o.StoreDir != "d/n2" ||
			o.SyncAlways != (sync == SyncAlways) {
			t.Errorf("%+v", o)
		}
		if c := o.Cluster; c.Host != "127.0.0.1" || c.Port != 111 || c.Password != "secret" || len(o.Routes) != 2 ||
			o.Routes[0].String() != "nats-route://dyno:secret@127.0.0.1:110" || o.Routes[1].Port() != "112" {
			t.Errorf("%+v, routes %v", c, o.Routes)
		}
	}
	if err := ServeNode(t.Context(), strings.NewReader("{}")); !errors.Is(err, loadgen.ErrUsage) {
		t.Errorf("started by hand: %v", err)
	}
}

func TestDataDirectory(t *testing.T) {
	root := t.TempDir()
	fresh, file := filepath.Join(root, "a", "b"), filepath.Join(root, "file")
	for _, dir := range []string{fresh, t.TempDir()} {
		s := &servers{Config: &Config{Dir: dir}}
		if err := s.makeDir(); err != nil || s.Made != (dir == fresh) {
			t.Fatalf("%s: made %v, %v", dir, s.Made, err)
		}
		if err := os.MkdirAll(filepath.Join(s.dir(0), "jetstream"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := (&servers{Config: s.Config}).makeDir(); !errors.Is(err, loadgen.ErrUsage) {
			t.Errorf("a directory with data was accepted: %v", err)
		}
		if err := s.clear(); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) != s.Made {
			t.Errorf("%s, made %v, afterwards: %v", dir, s.Made, err)
		}
	}
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := (&servers{Config: &Config{Dir: file}}).makeDir(); !errors.Is(err, loadgen.ErrUsage) {
		t.Errorf("a file was accepted as a directory: %v", err)
	}
}

func TestLabDisks(t *testing.T) {
	s := &servers{Config: &Config{Dir: t.TempDir()}}
	disk, manifest := filepath.Join(s.Config.Dir, "node-1"), filepath.Join(s.Config.Dir, diskManifest)
	if err := errors.Join(os.Mkdir(disk, 0o700), os.WriteFile(manifest, nil, 0o600), s.makeDir()); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(s.dir(0), 0o700); err != nil || filepath.Dir(s.dir(0)) != disk {
		t.Fatalf("the data is in %s: %v", s.dir(0), err)
	}
	if err := s.makeDir(); !errors.Is(err, loadgen.ErrUsage) {
		t.Errorf("a disk with data was accepted: %v", err)
	}
}

// An unanswered request uses up one attempt, not the whole timeout. A closed connection ends the retries at once.
func TestUntil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, last := range []error{nil, nats.ErrConnectionClosed} {
			asked := 0
			err := retry(t.Context(), attemptTimeout, "it works", func(ctx context.Context) error {
				if asked++; asked == 1 {
					<-ctx.Done()
					return ctx.Err()
				}
				return last
			})
			if asked != 2 || !errors.Is(err, last) {
				t.Errorf("asked %d times: %v", asked, err)
			}
		}
	})
}
