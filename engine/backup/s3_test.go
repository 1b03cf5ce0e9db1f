package backup_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dyno/engine/backup"
	"dyno/engine/transport/transporttest"
	"dyno/internal/simtest"
)

// keys sets the AWS keys for a test and hides all other sources of keys.
func keys(t testing.TB, access, secret string) {
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": access, "AWS_SECRET_ACCESS_KEY": secret, "AWS_SESSION_TOKEN": "",
		"AWS_REGION":                  "us-east-1",
		"AWS_SHARED_CREDENTIALS_FILE": filepath.Join(t.TempDir(), "none"), "AWS_ENDPOINT_URL": "",
		"AWS_ENDPOINT_URL_S3": "",
	} {
		t.Setenv(name, value)
	}
}

// serveS3 starts a server whose buckets are the folders of a directory, and returns its URL.
func serveS3(t *testing.T, dir string) string {
	t.Helper()
	server := os.Getenv("DYNO_S3_SERVER")
	if server == "" {
		t.Skip("needs an S3 server: make test-buckets builds one and runs this")
	}
	addr := transporttest.FreeAddr(t)
	cmd := exec.CommandContext(t.Context(), server, "--access", "user", "--secret", "s3cret", "--port", addr, "posix",
		dir)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	ctx := soon(t)
	for tick := time.NewTicker(20 * time.Millisecond); ; {
		if conn, err := net.Dial("tcp", addr); err == nil {
			conn.Close()
			return "http://" + addr
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatal("the S3 server does not start")
		}
	}
}

// TestS3: a backup in a bucket behaves like a backup in a directory, and server errors are reported promptly.
func TestS3(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "bucket"), 0o755); err != nil {
		t.Fatal(err)
	}
	url := serveS3(t, dir)
	keys(t, "user", "s3cret")
	open := func() backup.Place {
		p, err := backup.Open(soon(t), "s3://bucket/some/prefix", url, true)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	c := start(simtest.RealClock(t), 1, false)
	fill(c)
	if _, _, err := backup.Backup(soon(t), &failing{Place: open(), left: 5},
		backup.Source{Client: c.opts(), ObjectBytes: 2000}); !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
	m, _ := c.take(open())
	want := stored(t, open(), m)
	if _, err := c.admin().DeleteTopics(soon(t), "orders", "other"); err != nil {
		t.Fatal(err)
	}
	if _, err := backup.Restore(soon(t), open(), backup.Target{Client: c.opts()}); err != nil {
		t.Fatal(err)
	}
	local := t.TempDir()
	got, _ := c.take(place(t, local))
	same(t, "from a bucket", stored(t, place(t, local), got), want)

	objects, err := filepath.Glob(filepath.Join(dir, "bucket/some/prefix/records/orders/*/0/*"))
	if err != nil || len(objects) == 0 {
		t.Fatal(objects, err)
	}
	if err := os.Remove(objects[0]); err != nil {
		t.Fatal(err)
	}
	if _, err := backup.Restore(soon(t), open(), backup.Target{Client: c.opts()}); !errors.Is(err, backup.ErrDamaged) ||
		!strings.Contains(err.Error(), filepath.Base(objects[0])) {
		t.Errorf("an object is gone: %v", err)
	}
	refused := func(what, where, url, want string) {
		t.Helper()
		begun := time.Now()
		_, _, err := backup.Backup(soon(t), must(backup.Open(soon(t), where, url, true)),
			backup.Source{Client: c.opts()})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") ||
			time.Since(begun) > 15*time.Second {
			t.Errorf("%s: after %v: %v", what, time.Since(begun), err)
		}
	}
	refused("no bucket", "s3://none", url, "no bucket none")
	refused("nobody there", "s3://bucket", "http://"+transporttest.FreeAddr(t), "refused")
	keys(t, "user", "s3cret-2")
	refused("a wrong key", "s3://bucket", url, "s3://bucket/backups/: ")
}

// TestBrokenConnection: a download is restarted if its connection breaks.
func TestBrokenConnection(t *testing.T) {
	keys(t, "user", "s3cret")
	var tries atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		if r.Method != http.MethodGet {
			return
		}
		w.Header().Set("Content-Length", "200000")
		if _, err := w.Write(make([]byte, 100_000)); err != nil || tries.Add(1) <= 2 {
			panic(http.ErrAbortHandler)
		}
		_, _ = w.Write(make([]byte, 100_000))
	}))
	defer server.Close()
	at, err := backup.Open(soon(t), "s3://bucket", server.URL, false)
	if err != nil {
		t.Fatal(err)
	}
	if b, err := at.Get(soon(t), "x", 1<<20); err != nil || len(b) != 200_000 || tries.Load() != 3 {
		t.Errorf("%d bytes, asked for %d times: %v", len(b), tries.Load(), err)
	}
}

// TestKeysForOnePrefix: a backup, a verification and a restore need no right outside the location's prefix. As with
// Amazon S3, such keys are also refused for a missing object.
func TestKeysForOnePrefix(t *testing.T) {
	keys(t, "user", "s3cret")
	t.Setenv("AWS_REGION", "") // the keys may not ask for the bucket's region either
	t.Setenv("AWS_DEFAULT_REGION", "")
	stored := &memory{objects: map[string][]byte{}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		name, inside := strings.CutPrefix(r.URL.Path, "/bucket/team/")
		data, err := stored.Get(r.Context(), name, 1<<20)
		switch prefix, lists := strings.CutPrefix(r.URL.Query().Get("prefix"), "team/"); {
		case lists:
			fmt.Fprint(w, "<ListBucketResult>")
			for name, size := range must(stored.List(r.Context(), prefix)) {
				fmt.Fprintf(w, "<Contents><Key>team/%s</Key><Size>%d</Size></Contents>", name, size)
			}
			fmt.Fprint(w, "</ListBucketResult>")
		case inside && r.Method == http.MethodPut:
			body := regexp.MustCompile(";chunk-signature=[0-9a-f]+").ReplaceAll(must(io.ReadAll(r.Body)), nil)
			_ = stored.Put(r.Context(), name, must(io.ReadAll(httputil.NewChunkedReader(bytes.NewReader(body)))))
		case inside && err == nil:
			_, _ = w.Write(data)
		default:
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer server.Close()
	server.Config.SetKeepAlivesEnabled(false) // the reader of an idle socket would stop the simulated clock
	simtest.Run(t, func(t *simtest.T) {
		at, c := must(backup.Open(soon(t), "s3://bucket/team", server.URL, true)), startQuick(t)
		c.topic("t", 1, nil)
		put(t, c.client(), "t", "a=1")
		m, _ := c.takeTiny(at)
		for _, name := range objectsOf(m) {
			stored.set(name, nil)
			if damaged := verify(t, at, backup.Selection{Backup: m.Name}); !slices.Equal(damaged, []string{name}) {
				t.Errorf("the verification names %q, want %s", damaged, name)
			}
			c.repair(at, backup.CheckAll)
		}
		restored(t, at).holds("t", "0:a=1 end 1")
	})
}

// TestPlaces: invalid locations are rejected without network access.
func TestPlaces(t *testing.T) {
	keys(t, "", "")
	for _, c := range []struct{ where, endpoint, want string }{
		{"", "", "give a directory"},
		{"ftp://host/x", "", "unsupported scheme ftp://"},
		{t.TempDir(), "http://a:1", "not to a directory"},
		{"s3://bucket", "http://user:s3cret@a:1", "invalid endpoint: want a URL like"},
		{"s3://user:s3cret@bucket", "http://a:1", "want s3://bucket/prefix"},
		{"s3://x", "http://127.0.0.1:1", "invalid S3 location"},
		{"s3://bucket", "a:1", "invalid endpoint: want a URL like"},
		{"s3://bucket", "http://a:1", "set AWS_ACCESS_KEY_ID"},
		{filepath.Join(t.TempDir(), "none"), "", "no such file"},
	} {
		_, err := backup.Open(t.Context(), c.where, c.endpoint, false)
		if !errors.Is(err, backup.ErrUsage) || !strings.Contains(err.Error(), c.want) ||
			strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s at %s: %v, want %q", c.where, c.endpoint, err, c.want)
		}
	}
}
