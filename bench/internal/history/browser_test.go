package history

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dyno/bench/internal/labtest"
	"dyno/bench/internal/report"
	"dyno/bench/internal/report/reporttest"
	"dyno/bench/record"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// chromiumEnv set to "required" makes a missing browser a failure.
const chromiumEnv = "DYNO_CHROMIUM"

// shotsEnv names a directory for screenshots of every page that the test checks.
const shotsEnv = "DYNO_SCREENSHOTS"

// browser starts a headless Chromium that ends with the test.
func browser(t *testing.T) context.Context {
	t.Helper()
	var path string
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if found, err := exec.LookPath(name); err == nil {
			path = found
			break
		}
	}
	if path == "" {
		if os.Getenv(chromiumEnv) == "required" {
			t.Fatal("no chromium: apt-get install chromium")
		}
		t.Skip("no chromium, so the reports are not checked: apt-get install chromium; " + chromiumEnv +
			"=required makes this a failure")
	}
	ctx, stop := context.WithTimeout(context.Background(), 5*time.Minute) // outlives t.Context, for a clean shutdown
	t.Cleanup(stop)
	ctx, stop = chromedp.NewExecAllocator(ctx, append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path),
		chromedp.NoSandbox, chromedp.DisableGPU,
		chromedp.WSURLReadTimeout(2*time.Minute))...)
	t.Cleanup(stop)
	ctx, stop = chromedp.NewContext(ctx)
	t.Cleanup(func() {
		if err := chromedp.Cancel(ctx); err != nil { // waits for the process
			t.Errorf("end the browser: %v", err)
		}
		stop()
	})
	if err := chromedp.Do(ctx); err != nil {
		t.Fatalf("start %s: %v", path, err)
	}
	return ctx
}

// listen calls note for every console message, exception and network request of a tab, except the request for the page
// itself.
func listen(tab context.Context, page string, note func(format string, args ...any)) error {
	err := chromedp.Listen(tab, func(ev any) {
		switch ev := ev.(type) {
		case *runtime.EventConsoleAPICalled:
			note("console: %s %v", ev.Type, ev.Args)
		case *runtime.EventExceptionThrown:
			note("exception: %v", ev.ExceptionDetails)
		case *log.EventEntryAdded:
			note("log: %s %s", ev.Entry.Level, ev.Entry.Text)
		case *network.EventRequestWillBeSent:
			if ev.Request.URL != page {
				note("request: %s", ev.Request.URL)
			}
		}
	})
	if err == nil {
		_, err = chromedp.Call(tab, log.Enable, cdp.Empty{})
	}
	if err == nil {
		_, err = chromedp.Call(tab, network.Enable, network.EnableParams{})
	}
	return err
}

//go:embed testdata/report/look.js
var lookScript string

// pageCheck is the result of testdata/report/look.js.
type pageCheck struct {
	Problems   []string `json:"problems"`
	Charts     int      `json:"charts"`
	Background string   `json:"background"`
}

// page is a page under test and the minimum number of charts that it must have.
type page struct {
	path   string
	charts int
}

// pages draws a page of each kind.
func pages(t *testing.T) map[string]page {
	t.Helper()
	root, out := t.TempDir(), map[string]page{}
	draw := func(name string, charts int, path string, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		out[name] = page{path, charts}
	}
	path, err := report.Write(reporttest.RecordedLoad(t, root))
	draw("load", 7, path, err)
	path, err = report.Write(reporttest.RecordedExperiment(t, root))
	draw("experiment", 30, path, err)
	path, err = report.Write(reporttest.RecordedComparison(t, root))
	draw("comparison", 4, path, err)
	path, err = report.Write(reporttest.Sustained(t, root))
	draw("sustained", 2, path, err)
	path, err = report.Write(copyOfUpgrade(t))
	draw("upgrade", 2, path, err)
	path, err = report.WriteReportAgainst(copyOfUpgrade(t), copyOfUpgrade(t))
	draw("two loads", 2, path, err)
	path, err = WritePage(root, madeTrends(), nil)
	draw("history", 2, path, err)
	entries, err := record.List(filepath.Join(root, "results"))
	if err != nil || len(entries) == 0 {
		t.Fatalf("%d results: %v", len(entries), err)
	}
	path, err = WriteIndex(filepath.Join(root, "results", "local"), entries, madeTrends())
	draw("index", 2, path, err)
	return out
}

// copyOfUpgrade copies the result of a `dyno load` during which a broker was killed and started again.
func copyOfUpgrade(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/upgrade")); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestLongReportInABrowser(t *testing.T) {
	labtest.Long(t)
	ctx, all := browser(t), pages(t)
	checkPage(t, ctx, "comparison, light, 1280 wide", all["comparison"], "light", 1280)
	checkPage(t, ctx, "load, dark, 400 wide", all["load"], "dark", 400)
}

func TestLongReportsInABrowser(t *testing.T) {
	labtest.Long(t)
	ctx := browser(t)
	for name, p := range pages(t) {
		backgrounds := map[string]bool{}
		for _, scheme := range []string{"light", "dark"} {
			for _, width := range []int64{400, 1280} {
				backgrounds[checkPage(t, ctx, fmt.Sprintf("%s, %s, %d wide", name, scheme, width), p, scheme,
					width)] = true
			}
		}
		if len(backgrounds) != 2 {
			t.Errorf("%s: light and dark have the backgrounds %v", name, backgrounds)
		}
	}
}

// checkPage opens a page in a new tab, reports its problems as test errors, and returns its background colour.
func checkPage(t *testing.T, ctx context.Context, view string, p page, scheme string, width int64) string {
	t.Helper()
	tab, stop := chromedp.NewContext(ctx)
	defer stop()
	var mu sync.Mutex
	var said []string // guarded by mu
	url := "file://" + p.path
	err := chromedp.Do(tab)
	if err == nil {
		err = listen(tab, url, func(format string, args ...any) {
			mu.Lock()
			defer mu.Unlock()
			said = append(said, fmt.Sprintf(format, args...))
		})
	}
	if err == nil {
		err = emulateScreen(tab, scheme, width)
	}
	if err == nil {
		err = chromedp.Do(tab, chromedp.Navigate(url))
	}
	if err == nil {
		err = saveScreenshot(tab, view)
	}
	var missed []string
	if err == nil && width > 600 { // a phone has no Tab key
		missed, err = missedByKeys(tab)
	}
	var got pageCheck
	if err == nil {
		got, err = chromedp.Run(tab, chromedp.Evaluate[pageCheck](lookScript))
	}
	if err != nil {
		t.Fatalf("%s: %v", view, err)
	}
	for _, problem := range append(got.Problems, missed...) {
		t.Errorf("%s: %s", view, problem)
	}
	if got.Charts < p.charts {
		t.Errorf("%s: %d charts, want at least %d", view, got.Charts, p.charts)
	}
	mu.Lock()
	defer mu.Unlock()
	if len(said) > 0 {
		t.Errorf("%s: unexpected console output or requests:\n%s", view, strings.Join(said, "\n"))
	}
	return got.Background
}

// emulateScreen sets the colour scheme and the viewport width.
func emulateScreen(ctx context.Context, scheme string, width int64) error {
	_, err := chromedp.Call(ctx, emulation.SetDeviceMetricsOverride,
		emulation.SetDeviceMetricsOverrideParams{Width: width, Height: 900, DeviceScaleFactor: 1, Mobile: width < 600})
	if err == nil {
		_, err = chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
	}
	return err
}

// saveScreenshot saves a screenshot of the page if shotsEnv is set.
func saveScreenshot(tab context.Context, view string) error {
	into := os.Getenv(shotsEnv)
	if into == "" {
		return nil
	}
	shot, err := chromedp.Run(tab, chromedp.FullScreenshot(100))
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(into, strings.NewReplacer(", ", "-", " ", "-").Replace(view)+".png"), shot, 0o600)
}

const (
	// focusScript marks the focused element and returns its class or tag name.
	focusScript = `(() => {
		const e = document.activeElement;
		e.dataset.reached = "yes";
		return e.className.baseVal || e.className || e.tagName;
	})()`
	// missedScript lists the elements that never had the focus.
	missedScript = `[...document.querySelectorAll("svg.chart, summary, nav a")]
		.filter(e => e.checkVisibility() && !e.dataset.reached)
		.map(e => "not reached by the Tab key: " + e.outerHTML.slice(0, 120))`
)

// missedByKeys tabs through a page and lists the charts, folds and navigation links that the Tab key does not reach.
// The skip link must be the first stop.
func missedByKeys(tab context.Context) ([]string, error) {
	for n := range 500 {
		err := chromedp.Do(tab, chromedp.KeyEvent(kb.Tab))
		at := ""
		if err == nil {
			at, err = chromedp.Run(tab, chromedp.Evaluate[string](focusScript))
		}
		if err != nil {
			return nil, err
		}
		if n == 0 && at != "skip" {
			return []string{fmt.Sprintf("the first stop of the Tab key is %q, not the skip link", at)}, nil
		}
		if n > 0 && (at == "skip" || at == "BODY") { // The focus has wrapped around.
			break
		}
	}
	return chromedp.Run(tab, chromedp.Evaluate[[]string](missedScript))
}
