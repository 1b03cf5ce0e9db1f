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

	"dyno/internal/stages"
)

const (
	pageTimeout      = 5 * time.Second  // timeout of an admin request, including reading the response
	fileTimeout      = 30 * time.Second // timeout of a slow request, such as one for a profile
	responseBytesMax = 1 << 30
)

// FetchPage returns the response to a GET request for path on an admin address.
func FetchPage(ctx context.Context, client *http.Client, admin, path string) ([]byte, error) {
	var page bytes.Buffer
	err := fetch(ctx, client, http.MethodGet, AdminURL(admin, path), pageTimeout, &page)
	return page.Bytes(), err
}

// FetchInto requests url and saves the response in the named file. If the name is "", the response is discarded.
func FetchInto(ctx context.Context, client *http.Client, method, url, into string) error {
	f, err := os.Create(cmp.Or(into, os.DevNull))
	if err != nil {
		return err
	}
	return errors.Join(fetch(ctx, client, method, url, fileTimeout, f), f.Close())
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
	_, err = io.Copy(into, io.LimitReader(resp.Body, responseBytesMax))
	return err
}

// Counters holds Prometheus samples by metric name, summed over labels and nodes. A sample of the latency stages is
// also stored under its BandKey, summed over nodes only.
type Counters map[string]float64

// BandKey returns the key in Counters for one band of a metric. The stage is "" if the metric has no such label.
func BandKey(metric, band, stage string) string { return metric + " " + band + " " + stage }

// Need returns an error if one of the counters is missing. A missing counter is never treated as zero.
func (c Counters) Need(names ...string) error {
	for _, name := range names {
		if _, ok := c[name]; !ok {
			return fmt.Errorf("the brokers do not export the metric %s", name)
		}
	}
	return nil
}

// add adds the samples of a GET /metrics response. It skips histograms and summaries, because the lab needs only
// totals.
func (c Counters) add(page []byte) error {
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(page))
	if err != nil {
		return fmt.Errorf("parse metrics: %w", err)
	}
	for name, f := range families {
		for _, m := range f.Metric {
			if m.Histogram == nil && m.Summary == nil {
				c[name] += m.GetCounter().GetValue() + m.GetGauge().GetValue() + m.GetUntyped().GetValue()
			}
			labels := map[string]string{}
			for _, l := range m.Label {
				labels[l.GetName()] = l.GetValue()
			}
			if band, ok := labels[stages.LabelBand]; ok {
				c[BandKey(name, band, labels[stages.LabelStage])] += m.GetCounter().GetValue()
			}
		}
	}
	return nil
}
