package backup

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"
)

// outage is a server without a network that fails until a time.
type outage struct {
	fail  failure
	until time.Time
}

// failure changes a good response, or returns an error instead.
type failure func(*http.Response) error

func (o *outage) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := serverFunc(func(*http.Request) (int, string) {
		return http.StatusOK, "<ListBucketResult><Contents><Key>x</Key></Contents></ListBucketResult>"
	}).RoundTrip(r)
	if err == nil && time.Now().Before(o.until) {
		err = o.fail(resp)
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// connect returns a new client of the server.
func (o *outage) connect(t *testing.T) *bucket {
	cl, err := minio.New("127.0.0.1:1", &minio.Options{Transport: o, Region: "us-east-1", MaxRetries: attemptsMax})
	if err != nil {
		t.Fatal(err)
	}
	return &bucket{cl: cl, name: "bucket", timeout: time.Minute}
}

// requests returns a function for each kind of request to a new client of the server.
func (o *outage) requests(t *testing.T) map[string]func() error {
	b := o.connect(t)
	return map[string]func() error{
		"put":  func() error { return b.Put(t.Context(), "x", []byte("data")) },
		"get":  func() error { _, err := b.Get(t.Context(), "x", 100); return err },
		"list": func() error { _, err := b.List(t.Context(), ""); return err },
	}
}

// answer returns a failure with an HTTP status, and with an S3 error unless the code is empty.
func answer(status int, code string) failure {
	return func(resp *http.Response) error {
		body := "a gateway's page"
		if code != "" {
			body = fmt.Sprintf("<Error><Code>%s</Code></Error>", code)
		}
		resp.StatusCode, resp.Body = status, io.NopCloser(strings.NewReader(body))
		return nil
	}
}

func broken(err error) failure { return func(*http.Response) error { return err } }

// TestOutages: each kind of request outlasts each kind of transient failure, but for about a minute at most.
func TestOutages(t *testing.T) {
	failures := map[string]failure{
		"refused": broken(syscall.ECONNREFUSED), "reset": broken(syscall.ECONNRESET), "closed": broken(io.EOF),
		"no address": broken(&net.DNSError{IsNotFound: true}), "idle upload": answer(400, "RequestTimeout"),
		"damaged upload": answer(400, "BadDigest"), "internal": answer(500, "InternalError"),
		"broken body": func(resp *http.Response) error {
			resp.Body = io.NopCloser(io.MultiReader(strings.NewReader("<List"), iotest.ErrReader(io.ErrUnexpectedEOF)))
			if resp.Request.Method == http.MethodPut { // a successful upload has no body
				resp.StatusCode = http.StatusBadRequest
			}
			return nil
		},
		"silence": func(resp *http.Response) error {
			<-resp.Request.Context().Done()
			return resp.Request.Context().Err()
		},
	}
	for _, status := range []int{404, 408, 429, 499, 500, 502, 503, 504, 521} {
		failures[fmt.Sprint(status)] = answer(status, "")
	}
	synctest.Test(t, func(t *testing.T) {
		for what, fail := range failures {
			server := &outage{fail: fail}
			for name, request := range server.requests(t) {
				for _, lasts := range []time.Duration{0, 55 * time.Second, time.Hour} {
					begun := time.Now()
					server.until = begun.Add(lasts)
					if err := request(); (err != nil) != (lasts == time.Hour) || time.Since(begun) > 125*time.Second {
						t.Errorf("%s, %s for %v: after %v: %v", name, what, lasts, time.Since(begun), err)
					}
				}
			}
		}
	})
}

// TestOutageIsNoDamage: a backup fails at the first read that an outage outlasts, and does not blame the object.
func TestOutageIsNoDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &outage{answer(503, ""), time.Now().Add(time.Hour)}
		o := objectRef{partRef{&Topic{Name: "t"}, 0}, Object{Bytes: 1}}
		list := map[string]int64{o.name(): 1, manifestName("b"): 1, copyName("b"): 1}
		job := &backupJob{objects: newInventory(server.connect(t), list, new(meter))}
		if _, err := job.isIntact(t.Context(), o); err == nil || job.objects.damageOf(o.name()) != nil {
			t.Errorf("the check returns %v, and records the damage %v", err, job.objects.damageOf(o.name()))
		}
		begun := time.Now()
		f, err := inspectManifest(t.Context(), job.objects.at, list, "b")
		if err == nil || len(f.damage) > 0 || time.Since(begun) >= 2*time.Minute {
			t.Errorf("after %v, reading a manifest returns %v and the damage %v", time.Since(begun), err, f.damage)
		}
	})
}

// TestMistakes: a request fails quickly if the keys, the bucket or the endpoint are wrong.
func TestMistakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, c := range map[string]struct {
			fail failure
			most time.Duration
		}{
			"Access Denied":                {answer(403, "AccessDenied"), 0},
			"signature":                    {answer(403, "SignatureDoesNotMatch"), 0},
			"ExpiredToken":                 {answer(400, "ExpiredToken"), 4 * time.Second},
			"there is no bucket bucket":    {answer(404, "NoSuchBucket"), 0},
			"failed to verify certificate": {broken(&tls.CertificateVerificationError{}), 4 * time.Second},
			"connection refused":           {broken(syscall.ECONNREFUSED), 15 * time.Second},
			"no S3 server answers":         {answer(404, ""), 15 * time.Second},
		} {
			server := &outage{c.fail, time.Now().Add(time.Hour)}
			for name, request := range server.requests(t) {
				begun := time.Now()
				if err := request(); !strings.Contains(fmt.Sprint(err), want) || time.Since(begun) > c.most {
					t.Errorf("%s: after %v: %v, want %q", name, time.Since(begun), err, want)
				}
			}
		}
		server := &outage{answer(404, "NoSuchKey"), time.Now().Add(time.Hour)}
		if err := server.requests(t)["get"](); !errors.Is(err, errMissing) {
			t.Errorf("a missing object: %v", err)
		}
	})
}
