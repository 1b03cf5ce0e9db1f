package diagnosis

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// tab is a page in a headless Chromium that ends with the test.
type tab struct {
	t   *testing.T
	ctx context.Context
}

func openTab(t *testing.T) tab {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("starts a browser; set DYNO_LONG=1")
	}
	path, err := exec.LookPath("chromium")
	if err != nil && os.Getenv("DYNO_CHROMIUM") != "required" {
		t.Skip("no chromium: apt-get install chromium; DYNO_CHROMIUM=required makes this a failure")
	}
	ctx, stop := context.WithTimeout(context.Background(), 5*time.Minute) // outlives t.Context, for a clean shutdown
	t.Cleanup(stop)
	ctx, stop = chromedp.NewExecAllocator(ctx, append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path),
		chromedp.NoSandbox, chromedp.DisableGPU, chromedp.WSURLReadTimeout(2*time.Minute))...)
	t.Cleanup(stop)
	ctx, stop = chromedp.NewContext(ctx)
	b := tab{t, ctx}
	t.Cleanup(func() {
		defer stop()
		b.must(chromedp.Cancel(ctx)) // waits for the process
	})
	b.must(chromedp.Do(ctx))
	return b
}

func (b tab) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// watch collects exceptions, console errors and requests to other servers. The result returns them.
func (b tab) watch(server string) func() []string {
	var mu sync.Mutex
	var said []string // guarded by mu
	b.must(chromedp.Listen(b.ctx, func(ev any) {
		mu.Lock()
		defer mu.Unlock()
		switch ev := ev.(type) {
		case *runtime.EventExceptionThrown:
			said = append(said, fmt.Sprint(ev.ExceptionDetails))
		case *log.EventEntryAdded:
			said = append(said, ev.Entry.Text)
		case *network.EventRequestWillBeSent:
			if url := ev.Request.URL; !strings.HasPrefix(url, server) && !strings.HasPrefix(url, "data:") {
				said = append(said, "request for "+url)
			}
		}
	}))
	_, err := chromedp.Call(b.ctx, log.Enable, cdp.Empty{})
	b.must(err)
	_, err = chromedp.Call(b.ctx, network.Enable, network.EnableParams{})
	b.must(err)
	return func() []string { mu.Lock(); defer mu.Unlock(); return said }
}

// await waits until a JavaScript condition holds. It retries errors, which occur while the tab navigates.
func (b tab) await(condition string) {
	b.t.Helper()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(time.Minute); ; <-tick.C {
		holds, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool](condition))
		if holds {
			return
		}
		if time.Now().After(deadline) {
			b.t.Fatalf("never true: %s: %v", condition, err)
		}
	}
}

// view opens a page. If DYNO_SCREENSHOTS names a directory, view saves a screenshot there.
func (b tab) view(url, scheme string, width int64) {
	_, err := chromedp.Call(b.ctx, emulation.SetDeviceMetricsOverride,
		emulation.SetDeviceMetricsOverrideParams{Width: width, Height: 900, DeviceScaleFactor: 1})
	b.must(err)
	_, err = chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
	b.must(err)
	b.must(chromedp.Do(b.ctx, chromedp.Navigate(url)))
	if dir := os.Getenv("DYNO_SCREENSHOTS"); dir != "" {
		shot, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
		b.must(err)
		b.must(os.WriteFile(filepath.Join(dir, fmt.Sprintf("status-%s-%d.png", scheme, width)), shot, 0o600))
	}
}

func TestLongStatusPageInABrowser(t *testing.T) {
	b := openTab(t)
	var health atomic.Pointer[Health]
	health.Store(troubledHealth(t))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		writePage(w, r, health.Load())
	}))
	defer server.Close()
	said := b.watch(server.URL)
	for scheme, width := range map[string]int64{"light": 1280, "dark": 400} {
		b.view(server.URL, scheme, width)
		b.await(`document.documentElement.scrollWidth <= innerWidth &&
			[...document.querySelectorAll("table")].every(t => t.scrollWidth <= t.clientWidth)`)
		b.await(`document.querySelector("h1").checkVisibility() === false &&
			document.querySelector("main h1").textContent.startsWith("critical: records lost")`)
		b.await(fmt.Sprintf(`!document.querySelector("img") && document.scripts.length === 1 &&
			document.querySelector("#groups tr.degraded").parentNode.textContent.includes(%q)`, hostile))
	}

	b.await(`document.querySelector("input").focus(), true`)
	b.must(chromedp.Do(b.ctx, chromedp.KeyEvent("t"+kb.Enter)))
	b.await(`location.search === "?q=t" && document.querySelectorAll("#partitions tbody tr").length === 50`)
	b.await(`[...document.querySelectorAll("a")].findLast(a => a.textContent === "show all").href.endsWith("?q=t&all=1")`)

	health.Store(assess(healthyFacts(t, 60, nil)()))
	b.await(`document.querySelector("main h1").textContent === "healthy: no problems"`) // the page refreshes itself
	b.must(chromedp.Do(b.ctx, chromedp.Navigate(server.URL+"/?q=t&all=1")))
	b.await(`document.querySelectorAll("#partitions tbody tr").length === 60`)
	if got := said(); len(got) > 0 {
		t.Errorf("unexpected console output or requests: %q", got)
	}
	server.Close()
	b.await(`document.getElementById("offline").checkVisibility()`)
}
