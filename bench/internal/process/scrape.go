package process

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

const (
	pageWait  = 5 * time.Second  // for a page, from the question to the end of the answer
	fileWait  = 30 * time.Second // for what takes its time, as profiles do
	answerMax = 1 << 30          // bytes
)

// FetchPage asks an admin address for a page.
func FetchPage(ctx context.Context, client *http.Client, admin, path string) ([]byte, error) {
	var page bytes.Buffer
	err := fetch(ctx, client, http.MethodGet, AdminURL(admin, path), pageWait, &page)
	return page.Bytes(), err
}

// FetchInto saves what a URL answers; into "" throws it away.
func FetchInto(ctx context.Context, client *http.Client, method, url, into string) error {
	f, err := os.Create(cmp.Or(into, os.DevNull))
	if err != nil {
		return err
	}
	return errors.Join(fetch(ctx, client, method, url, fileWait, f), f.Close())
}

func AdminURL(admin, path string) string {
	if !strings.Contains(admin, "://") {
		admin = "http://" + admin
	}
	return strings.TrimSuffix(admin, "/") + path
}

func fetch(ctx context.Context, client *http.Client, method, url string, within time.Duration, into io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("%s: status %s", url, resp.Status)
	}
	_, err = io.Copy(into, io.LimitReader(resp.Body, answerMax))
	return err
}

// Counters are the samples of Prometheus pages, summed over labels and pages.
type Counters map[string]float64

// Need says which of these counters are missing: none is never the same as zero.
func (c Counters) Need(names ...string) error {
	for _, name := range names {
		if _, ok := c[name]; !ok {
			return fmt.Errorf("the brokers do not serve %s", name)
		}
	}
	return nil
}

// add takes in what GET /metrics answers. Histograms and summaries are left out: the lab asks
// for totals only.
func (c Counters) add(page []byte) error {
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(page))
	if err != nil {
		return fmt.Errorf("scrape: %w", err)
	}
	for name, f := range families {
		for _, m := range f.Metric {
			if m.Histogram == nil && m.Summary == nil {
				c[name] += m.GetCounter().GetValue() + m.GetGauge().GetValue() + m.GetUntyped().GetValue()
			}
		}
	}
	return nil
}
