package backup

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"
)

// TestStall: a request times out if the server stalls in the middle of an object and keeps the connection open.
func TestStall(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "user")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s3cret")
	t.Setenv("AWS_REGION", "us-east-1")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "none"))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		if r.Method == http.MethodGet {
			w.Header().Set("Content-Length", "200000")
			_, _ = w.Write(make([]byte, 100_000)) // the client has given up
			_ = http.NewResponseController(w).Flush()
		}
		if r.Method != http.MethodHead {
			_, _ = io.Copy(io.Discard, r.Body) // otherwise the server does not notice the closed connection
			<-r.Context().Done()
		}
	}))
	defer server.Close()
	at, err := Open(t.Context(), "s3://bucket", server.URL, false)
	if err != nil {
		t.Fatal(err)
	}
	at.(*bucket).timeout = 50 * time.Millisecond
	if b, err := at.Get(t.Context(), "x", 1<<20); !errors.Is(err, errStalled) {
		t.Errorf("%d bytes: %v", len(b), err)
	}
	if err := at.Put(t.Context(), "x", nil); !errors.Is(err, errStalled) {
		t.Errorf("put: %v", err)
	}
}

// serverFunc is a server without a network, for tests on a fake clock.
type serverFunc func(*http.Request) (status int, body string)

func (f serverFunc) RoundTrip(r *http.Request) (*http.Response, error) {
	status, body := f(r)
	header := http.Header{"Last-Modified": {time.Now().UTC().Format(http.TimeFormat)}}
	resp := &http.Response{StatusCode: status, Header: header, Body: io.NopCloser(strings.NewReader(body)), Request: r}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return resp, nil
}

func bucketOf(t *testing.T, server serverFunc) *bucket {
	cl, err := minio.New("127.0.0.1:1", &minio.Options{Transport: server, Region: "us-east-1", MaxRetries: attemptsMax})
	if err != nil {
		t.Fatal(err)
	}
	return &bucket{cl: cl, name: "bucket", timeout: time.Minute}
}

// TestSlowUpload: an upload that takes minutes is not cancelled while it makes progress.
func TestSlowUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := bucketOf(t, func(r *http.Request) (int, string) {
			for err := error(nil); err == nil; time.Sleep(30 * time.Second) {
				_, err = io.CopyN(io.Discard, r.Body, 100_000)
			}
			return http.StatusOK, ""
		})
		if err := b.Put(t.Context(), "x", make([]byte, 1<<20)); err != nil {
			t.Error(err)
		}
	})
}

// TestSlowDown: each kind of request waits out a busy server, but for about a minute at most.
func TestSlowDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var busyUntil time.Time
		b := bucketOf(t, func(*http.Request) (int, string) {
			if time.Now().Before(busyUntil) {
				return http.StatusServiceUnavailable, "<Error><Code>SlowDown</Code></Error>"
			}
			return http.StatusOK, "<ListBucketResult></ListBucketResult>"
		})
		for name, request := range map[string]func() error{
			"put":  func() error { return b.Put(t.Context(), "x", []byte("data")) },
			"get":  func() error { _, err := b.Get(t.Context(), "x", 100); return err },
			"list": func() error { _, err := b.List(t.Context(), ""); return err },
		} {
			for _, busy := range []time.Duration{50 * time.Second, 80 * time.Second} {
				busyUntil = time.Now().Add(busy)
				if err := request(); (err != nil) != (busy > b.timeout) {
					t.Errorf("%s, busy for %v: %v", name, busy, err)
				}
			}
		}
	})
}
