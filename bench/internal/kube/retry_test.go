package kube

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// apiFailure is a way in which a request can fail.
type apiFailure struct {
	code       int // 0 if the connection breaks
	body       string
	retryAfter int    // in seconds
	cause      string // what the user must be told
}

var transientFailures = []apiFailure{
	{0, "", 0, "connection reset"},
	{403, `{"reason": "Forbidden", "message": "exceeded quota: team"}`, 0, "exceeded quota: team"},
	{403, `{"reason": "Forbidden", "message": "status unknown for quota: team"}`, 0, "unknown for quota"},
	{408, "", 0, "Request Timeout"},
	{409, `{"reason": "Conflict", "message": "the quota has been modified"}`, 0, "quota has been modified"},
	{429, "Too many requests", 4, "Too Many Requests"},
	{500, `{"reason": "InternalError", "message": "failed calling webhook"}`, 0, "failed calling webhook"},
	{500, `{"reason": "ServerTimeout", "message": "try again"}`, 2, "try again"},
	{502, "<html>", 0, "Bad Gateway"},
	{503, `{"reason": "ServiceUnavailable", "message": "shutting down"}`, 1, "shutting down"},
	{504, `{"reason": "Timeout", "message": "did not complete"}`, 0, "did not complete"},
}

// failingAPI fails a range of the requests to a fakeAPI.
type failingAPI struct {
	fakeAPI
	failure      apiFailure
	first, count int
	takesEffect  bool // whether a failed request is carried out nevertheless

	requests  int
	notBefore time.Time
	early     bool // whether a request has ignored Retry-After
}

func (f *failingAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	number := f.requests - f.first
	f.requests++
	f.early = f.early || time.Now().Before(f.notBefore)
	if number < 0 || number >= f.count {
		return f.fakeAPI.RoundTrip(r)
	}
	if f.takesEffect {
		if _, err := f.fakeAPI.RoundTrip(r); err != nil {
			return nil, err
		}
	}
	if f.failure.code == 0 {
		return nil, errors.New(f.failure.cause)
	}
	w := httptest.NewRecorder()
	if seconds := f.failure.retryAfter; seconds > 0 {
		w.Header().Set("Retry-After", fmt.Sprint(seconds))
		f.notBefore = time.Now().Add(time.Duration(seconds) * time.Second)
	}
	http.Error(w, f.failure.body, f.failure.code)
	return w.Result(), nil
}

// lifeCycle makes every request that a deployment knows, and describes the results.
func (f *failingAPI) lifeCycle(t *testing.T) (results string, err error) {
	synctest.Test(t, func(t *testing.T) {
		f.quota = 2 // so that a repeated creation meets both an existing name and a full quota
		d := f.deployment(t, Config{Nodes: 1})
		d.api.client.Transport = f
		brokers, startErr := d.Start(t.Context())
		agents, agentsErr := d.StartAgents(t.Context(), 1)
		f.status = map[string]string{"-a1-": `{"containerStatuses": [{"name": "broker", "state": {"terminated": {}}}]}`}
		crash := d.Check(t.Context())
		err = cmp.Or(startErr, agentsErr, d.Stop(t.Context()))
		results = fmt.Sprint(brokers, agents, crash, len(f.pods))
	})
	return results, err
}

// A transient failure of any request changes no result, and a lasting failure ends with its cause.
func TestEveryRequestIsRetried(t *testing.T) {
	healthy := new(failingAPI)
	want, err := healthy.lifeCycle(t)
	if err != nil || !strings.Contains(want, "its log ends with") || len(healthy.said) > 0 {
		t.Fatalf("without a failure: %s, %v, %q", want, err, healthy.said)
	}
	for _, failure := range transientFailures {
		for first := range healthy.requests {
			for _, f := range []*failingAPI{{count: 1}, {count: 3}, {count: 1, takesEffect: true},
				{count: 3, takesEffect: true}} {
				f.failure, f.first = failure, first
				name := fmt.Sprintf("%s, %d times from request %d, with effect %t", failure.cause, f.count, first,
					f.takesEffect)
				if got, err := f.lifeCycle(t); err != nil || got != want {
					t.Errorf("%s: got %s and the error %v, want %s", name, got, err, want)
				}
				if len(f.said) != 1 || !strings.Contains(f.said[0], failure.cause) {
					t.Errorf("%s: the warnings are %q", name, f.said)
				}
				if f.early {
					t.Errorf("%s: a request ignored Retry-After", name)
				}
			}
			f := &failingAPI{failure: failure, first: first, count: math.MaxInt}
			if _, err := f.lifeCycle(t); err == nil || !strings.Contains(err.Error(), failure.cause) {
				t.Errorf("%s, forever from request %d: the error is %v", failure.cause, first, err)
			}
		}
	}
}

func TestRefusalsAreNotRetried(t *testing.T) {
	for _, code := range []int{400, 401, 403, 404, 405, 409, 422} {
		synctest.Test(t, func(t *testing.T) {
			f := &failingAPI{count: 1, failure: apiFailure{code: code, body: `{"message": "no"}`}}
			if code == http.StatusConflict {
				f.failure.body = `{"message": "no", "reason": "AlreadyExists"}`
			}
			d := f.deployment(t, Config{})
			d.api.client.Transport = f
			err := d.api.createPod(t.Context(), "p", []byte("{}"))
			if want := fmt.Sprintf("no (HTTP %d)", code); fmt.Sprint(err) != want || f.requests != 1 {
				t.Errorf("got %v after %d requests, want %s", err, f.requests, want)
			}
		})
	}
}
