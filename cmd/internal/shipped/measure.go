package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/internal/fallback"
)

const (
	tolerance = 0.05
	// negligible is the difference, in records' bytes or in calls for each record, that is allowed for a count near 0.
	negligible = 0.01
	// runTimeout is generous, because the machine may be emulated.
	runTimeout   = 10 * time.Minute
	pollInterval = 500 * time.Millisecond
)

// counts holds the bytes that each phase has charged to the disk, and the failed system calls of all phases.
type counts struct{ write, coldRead, warmRead, failedCalls float64 }

func (c counts) compare(plain counts) error {
	check := func(name string, got, want, unit float64) error {
		if math.Abs(got-want) <= max(tolerance*want, negligible*records*unit) {
			return nil
		}
		return fmt.Errorf("%s per record: %.3f, but %.3f in the plain run", name, got/records, want/records)
	}
	return errors.Join(check("bytes of the write", c.write, plain.write, recordBytes),
		check("bytes of the cold read", c.coldRead, plain.coldRead, recordBytes),
		check("bytes of the warm read", c.warmRead, plain.warmRead, recordBytes),
		check("failed system calls", c.failedCalls, plain.failedCalls, 1))
}

// measure runs the load in an environment.
func measure(e environment) (c counts, err error) {
	fmt.Println(e.name)
	if err := run(e.prepare); err != nil {
		return c, err
	}
	if err := e.withNode(func(ctx context.Context) error {
		return errors.Join(resetFailedCalls(), charge(ctx, "write", &c.write, produce))
	}); err != nil {
		return c, err
	}
	if err := e.withNode(func(ctx context.Context) error {
		return errors.Join(run("sync; echo 1 >/proc/sys/vm/drop_caches"),
			charge(ctx, "cold read", &c.coldRead, verify), charge(ctx, "warm read", &c.warmRead, verify))
	}); err != nil {
		return c, err
	}
	if min(c.write, c.coldRead) < records*recordBytes/2 {
		return c, errors.New("count the bytes: most records were not charged to the disk")
	}
	if c.warmRead > c.coldRead/10 { // a comparison would miss a fault that the plain run has too
		return c, errors.New("count the bytes: reads from the page cache were charged to the disk")
	}
	var list string
	c.failedCalls, list, err = failedCalls()
	fmt.Printf("  failed system calls: %.0f;%s\n", c.failedCalls, list)
	return c, err
}

// withNode starts the node, does the work, checks the node's reports, and stops the node.
func (e environment) withNode(work func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), runTimeout)
	defer cancel()
	if err := run(e.start); err != nil {
		return err
	}
	err := await(ctx, func() error { _, err := get(ctx, "/readyz"); return err })
	if err == nil {
		err = work(ctx)
	}
	if err == nil {
		err = e.checkReports(ctx)
	}
	if err != nil {
		log, _ := shell(e.log)
		fmt.Println(log)
	}
	return errors.Join(err, run(e.stop))
}

// await polls until the condition returns nil, and otherwise returns its last error.
func await(ctx context.Context, condition func() error) error {
	for {
		err := condition()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pollInterval):
		}
	}
}

// checkReports checks the node's status and its log.
func (e environment) checkReports(ctx context.Context) error {
	var health struct {
		State, Summary string
		Nodes          [1]struct{ Fallbacks []fallback.Fallback }
	}
	text, err := get(ctx, "/cluster/health")
	if err := errors.Join(err, json.Unmarshal([]byte(text), &health)); err != nil {
		return err
	}
	if health.State != "healthy" {
		return errors.New("check the status: " + health.Summary)
	}
	var lines []string
	if e.limitedMemory {
		lines = append(lines, "sized for the memory limit")
	}
	for _, f := range health.Nodes[0].Fallbacks {
		fmt.Println("  without", f)
		if !slices.Contains(e.fallbacks, f.Feature) {
			return fmt.Errorf("check the status: the node runs without %v", f)
		}
		lines = append(lines, f.Effect)
	}
	return await(ctx, func() error {
		log, err := shell(e.log)
		for _, line := range lines {
			if n := strings.Count(log, line); n != 1 {
				err = errors.Join(err, fmt.Errorf("check the log: %q appears %d times", line, n))
			}
		}
		return err
	})
}

// charge runs a phase, and adds the bytes that the node has charged to the disk meanwhile to total.
func charge(ctx context.Context, name string, total *float64, phase func(context.Context) error) error {
	before, beforeErr := chargedBytes(ctx)
	err := phase(ctx)
	after, afterErr := chargedBytes(ctx)
	perRecord := map[string]int{}
	for class, bytes := range after {
		if added := bytes - before[class]; added > 0 {
			*total += added
			perRecord[class] = int(added / records)
		}
	}
	fmt.Printf("  %s: %.0f bytes per record %s\n", name, *total/records,
		strings.TrimPrefix(fmt.Sprint(perRecord), "map"))
	return errors.Join(beforeErr, err, afterErr)
}

var chargedSeries = regexp.MustCompile(`(?m)^dyno_disk_bytes_total\{.*class="([^"]+)".*\} (\S+)$`)

// chargedBytes returns the bytes of the classes of the I/O scheduler.
func chargedBytes(ctx context.Context) (map[string]float64, error) {
	text, err := get(ctx, "/metrics")
	classes := map[string]float64{}
	for _, m := range chargedSeries.FindAllStringSubmatch(text, -1) {
		classes[m[1]], _ = strconv.ParseFloat(m[2], 64)
	}
	delete(classes, "metadata") // a timer saves these files, so their bytes depend on the machine's speed
	return classes, err
}

func get(ctx context.Context, route string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://127.0.0.1:9292"+route, nil)
	if err != nil {
		return "", err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("get %s: %s: %s", route, response.Status, body)
	}
	return string(body), err
}
