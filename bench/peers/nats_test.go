package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/process"
	"dyno/bench/peers/natspeer"
)

func TestParseNats(t *testing.T) {
	cfg, err := parseNats(strings.Fields(
		"--data d --sync default --streams 4 --size 100 --publishers 2 --pending 9 --rate 500 --connect spread" +
			" --warmup 0s --window 3s --verify read --seed 7 --keep"))
	want := natspeer.Config{Dir: "d", Keep: true, Sync: natspeer.SyncDefault, Streams: 4, SizeBytes: 100, Publishers: 2,
		Pending: 9, Rate: 500,
		Connect: natspeer.ConnectSpread, Window: 3 * time.Second, Verify: natspeer.VerifyRead, Seed: 7}
	if err != nil || !reflect.DeepEqual(cfg, want) {
		t.Errorf("%+v, %v, want %+v", cfg, err, want)
	}
}

func TestParseNatsRefuses(t *testing.T) {
	for _, line := range []string{"", "--data", "--data d more", "--data d --rate 0", "--data d --closed-loop 0",
		"--data d --window 0s",
		"--data d --sync never", "--data d --rate 1 --closed-loop 1", "--data d --what", "--data d --pending many"} {
		var out, diagnostics bytes.Buffer
		if code := runNats(context.Background(), strings.Fields(line), &out, &diagnostics); code != 64 ||
			out.Len() > 0 || diagnostics.Len() == 0 {
			t.Errorf("%q: exit code %d, said %q and %q", line, code, out.String(), diagnostics.String())
		}
	}
}

// The help text lists exactly the flags that exist.
func TestNatsHelp(t *testing.T) {
	var out, diagnostics bytes.Buffer
	if code := runNats(context.Background(), []string{"--help"}, &out, &diagnostics); code != 0 ||
		diagnostics.Len() > 0 {
		t.Fatalf("exit code %d, %s", code, diagnostics.String())
	}
	var told, have []string
	for _, m := range regexp.MustCompile(`(?m)^  --([a-z-]+) `).FindAllStringSubmatch(out.String(), -1) {
		told = append(told, m[1])
	}
	natsFlags(new(natspeer.Config)).VisitAll(func(f *flag.Flag) { have = append(have, f.Name) })
	slices.Sort(told)
	if !slices.Equal(told, have) {
		t.Errorf("the help lists %v, the flags are %v", told, have)
	}
}

// Unresponsive servers are not an error of the load. They invalidate only one repetition.
func TestSilentServersAreToldAsSuch(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	go func() {
		if conn, err := server.Accept(); err == nil {
			conn.Close()
		}
	}()
	_, err = ask[cell.LoadResult](t, "load",
		cell.LoadSpec{Brokers: []string{"nats://" + server.Addr().String()}, Acks: "all",
			Partitions: 1, RF: 3, Window: time.Second})
	if !errors.Is(err, process.ErrInvalid) {
		t.Errorf("%v", err)
	}
}

// This test runs and verifies one second of load on three servers, with both sync policies and every load mode.
func TestThreeServers(t *testing.T) {
	if testing.Short() {
		t.Skip("starts three servers")
	}
	for _, line := range []string{
		"--verify read --pending 256", "--sync default --verify read --closed-loop 8 --keep",
		"--rate 200 --connect spread",
	} {
		t.Run(line, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			var out, diagnostics bytes.Buffer
			args := append(strings.Fields("--streams 3 --warmup 300ms --window 1s "+line), "--data", dir)
			code := runNats(t.Context(), args, &out, &diagnostics)
			if code != 0 || !strings.HasPrefix(diagnostics.String(), `{"phase":"start"`) {
				t.Fatalf("exit code %d: %s", code, diagnostics.String())
			}
			var res natspeer.Result
			var fields map[string]any
			if err := errors.Join(json.Unmarshal(out.Bytes(), &res), json.Unmarshal(out.Bytes(), &fields)); err != nil {
				t.Fatal(err)
			}
			checkRun(t, &res)
			checkFields(t, fields,
				`schema sent acked failed unknown consumed lost duplicated reordered corrupted msgs_per_s
				bytes_per_s response_ns service_ns delay_ns e2e_ns saturated client_cpu_s mode sync
				server_version client_version
				window_ns saturated_why backpressure unsent late censored servers verification violation config`)
			checkFields(t, fields["verification"],
				"mode stored missing repeated foreign read lost duplicated reordered corrupted misplaced")
			kept, err := os.ReadDir(dir)
			if want := strings.Contains(line, "--keep"); want != (len(kept) == 3) || want != (err == nil) {
				t.Errorf("in the data directory: %v, %v", kept, err)
			}
			if res.Config.Rate > 0 && res.Sent+res.Unsent != 260 {
				t.Errorf("%d sent and %d not of a schedule of 260", res.Sent, res.Unsent)
			}
			if bytes.Contains(out.Bytes(), []byte(dir)) {
				t.Errorf("the result contains a local path: %s", out.String())
			}
		})
	}
}

// checkFields checks the field names that scripts rely on.
func checkFields(t *testing.T, object any, names string) {
	t.Helper()
	for _, name := range strings.Fields(names) {
		if _, ok := object.(map[string]any)[name]; !ok {
			t.Errorf("the result has no %s", name)
		}
	}
}

// checkRun checks the properties of every successful run.
func checkRun(t *testing.T, res *natspeer.Result) {
	t.Helper()
	if res.Schema != natspeer.JSONSchema || res.Acked == 0 || res.Acked != res.Sent || res.Response == nil ||
		res.Violation != "" {
		t.Errorf("%+v", res)
	}
	if v := res.Verification; v.Stored != res.Acked ||
		v.Mode == natspeer.VerifyRead && (v.Read != res.Acked || *res.Lost != 0 || *res.Consumed != res.Acked) {
		t.Errorf("verification of %d: %+v", res.Acked, v)
	}
	leads := 0
	for _, s := range res.Servers {
		if s.PID == os.Getpid() || s.RSSBytes <= 0 || s.CPUSeconds <= 0 {
			t.Errorf("server %+v", s)
		}
		leads += s.Leads
	}
	if len(res.Servers) != 3 || leads != res.Config.Streams || res.ServerVersion == "" {
		t.Errorf("%d servers lead %d streams: %+v", len(res.Servers), leads, res.Servers)
	}
}
