package localcluster

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/cmd/internal/nodeconfig"
	"dyno/engine"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// slowStart fakes the /readyz endpoint of node 1 of cluster c, whose startup lasts for the duration takes. If stuck is
// set, the reported progress stops at that time.
type slowStart struct {
	began        time.Time
	takes, stuck time.Duration
}

func (s slowStart) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != "/readyz" {
		return nil, fmt.Errorf("unexpected request for %s, whose response may be large", r.URL.Path)
	}
	resp := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Request: r}
	resp.Header.Set(engine.HeaderCluster, "c")
	resp.Header.Set(engine.HeaderNode, "1")
	body := "ok\n"
	if age := time.Since(s.began); age < s.takes {
		resp.StatusCode = http.StatusServiceUnavailable
		if s.stuck > 0 {
			age = min(age, s.stuck)
		}
		body = fmt.Sprintf("reading the log: %d of %d s\n", age/time.Second, s.takes/time.Second)
	}
	resp.Body = io.NopCloser(strings.NewReader(body))
	return resp, nil
}

// TestReadyWaitsForProgress checks that awaitReady waits for a slow startup and reports its progress, and that it
// fails with the last reported progress if the startup stalls.
func TestReadyWaitsForProgress(t *testing.T) {
	start := func(t *testing.T, s slowStart) (time.Duration, string, error) {
		s.began = time.Now()
		kids := newChildren(1)
		kids.list = []*child{{node: nodeDir{dir: "d", file: nodeconfig.File{NodeID: 1, Admin: "127.0.0.1:1"}}}}
		var errs strings.Builder
		err := kids.awaitReady(t.Context(), &http.Client{Transport: s}, "c", &errs)
		return time.Since(s.began).Round(time.Second), errs.String(), err
	}
	synctest.Test(t, func(t *testing.T) {
		took, said, err := start(t, slowStart{takes: 2 * stallTimeout})
		if err != nil || took != 2*stallTimeout {
			t.Errorf("startup of %v: returned after %v: %v", 2*stallTimeout, took, err)
		}
		if !strings.Contains(said, "node 1: reading the log: 60 of 240 s\n") {
			t.Errorf("progress messages: %.300q", said)
		}
		took, _, err = start(t, slowStart{takes: 2 * stallTimeout, stuck: time.Minute})
		if exitcode.Of(err) != exitcode.Unavailable || !strings.Contains(err.Error(), "reading the log: 60 of") ||
			took != time.Minute+stallTimeout {
			t.Errorf("stalled startup: returned after %v: %v", took, err)
		}
	})
}
