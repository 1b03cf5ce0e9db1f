package check

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// dyno returns the path of the binary under test. It skips the test outside make test-monitoring.
func dyno(t *testing.T) string {
	t.Helper()
	if os.Getenv("DYNO") == "" {
		t.Skip("needs Prometheus and a built dyno: run make test-monitoring")
	}
	return os.Getenv("DYNO")
}

// TestOutages checks when each alert begins and ends.
func TestOutages(t *testing.T) {
	dyno(t)
	run(t, "promtool", "test", "rules", "../prometheus/dyno.rules.test.yaml")
}

// TestPrometheus runs the dashboard's queries and the alerts in a Prometheus that scrapes three nodes.
func TestPrometheus(t *testing.T) {
	c := startCluster(t)
	run(t, c.dyno, "load", "--brokers", c.kafka[0], "--topic", "orders", "--create", "--partitions", "3", "--rf", "3",
		"--rate", "100", "--records", "10")
	p := startPrometheus(t, c.admin)
	load := start(t, c.dyno, "load", "--brokers", c.kafka[0], "--topic", "orders", "--rate", "50", "--duration", "10m",
		"--groups", "1", "--group-prefix", "billing")
	p.await("dyno_group_lag_records") // a load refuses to begin while a broker is down
	c.stop[2]()                       // some panels are empty while the cluster has no problem

	p.checkDashboard()
	p.checkOutageSeries()
	p.awaitAlert("DynoDown", c.admin[2])

	load()
	c.stop[1]()
	p.awaitAlert("DynoNoMajority", c.admin[0])
	c.stop[0]()
	c.start(0)
	p.await(`dyno_serving == 0 and dyno_raft_leaderless > 0 and up == 1`)
}

func run(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v\n%s", name, args[0], err, out)
	}
}

// start starts a process, and returns a function that kills it. The end of the test also kills it.
func start(t *testing.T, name string, args ...string) (stop func()) {
	t.Helper()
	var log strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Stderr = &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop = func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
	t.Cleanup(func() {
		if stop(); t.Failed() {
			t.Logf("%s %s:\n%s", name, args[0], log.String()[max(0, log.Len()-2000):])
		}
	})
	return stop
}

// freeAddrs returns unused loopback addresses. Their ports are below the range of outgoing connections, so a port stays
// free while its node restarts.
func freeAddrs(t *testing.T, from, count int) (addrs []string) {
	t.Helper()
	for port := from + os.Getpid()%100*20; len(addrs) < count && port < 32768; port++ {
		if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			addrs = append(addrs, l.Addr().String())
			_ = l.Close()
		}
	}
	if len(addrs) < count {
		t.Fatal("no free ports")
	}
	return addrs
}

// poll calls try until it returns nil.
func poll(t *testing.T, try func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for err := try(); err != nil; err = try() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatal(err)
		}
	}
}

type cluster struct {
	t                  *testing.T
	dyno, dir          string
	kafka, raft, admin []string
	stop               [3]func()
}

func startCluster(t *testing.T) *cluster {
	addrs := freeAddrs(t, 24000, 9)
	c := &cluster{t: t, dyno: dyno(t), dir: t.TempDir(), kafka: addrs[:3], raft: addrs[3:6], admin: addrs[6:]}
	cert, key := writeCertificate(t, c.dir)
	write(t, filepath.Join(c.dir, "node.yaml"),
		fmt.Sprintf("wal: {segment_bytes: 4194304}\npeer_tls: {ca: %q, cert: %q, key: %q}", cert, cert, key))
	for i := range 3 {
		run(t, c.dyno, "format", "--data", fmt.Sprint(c.dir, "/", i), "--cluster-id", "lab",
			"--node-id", fmt.Sprint(i+1))
		c.start(i)
	}
	for _, addr := range c.admin {
		poll(t, func() error { return exec.Command(c.dyno, "cluster", "status", "--admin", addr).Run() })
	}
	return c
}

// writeCertificate writes a self-signed certificate, so that the nodes have an expiry to report.
func writeCertificate(t *testing.T, dir string) (certFile, keyFile string) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "lab"}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
	}
	certDER, certErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if certErr != nil || keyErr != nil {
		t.Fatal(certErr, keyErr)
	}
	certFile, keyFile = filepath.Join(dir, "peer.pem"), filepath.Join(dir, "peer.key")
	write(t, certFile, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})))
	write(t, keyFile, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})))
	return certFile, keyFile
}

func (c *cluster) start(i int) {
	c.stop[i] = start(c.t, c.dyno, "serve", "--config", filepath.Join(c.dir, "node.yaml"),
		"--data", fmt.Sprint(c.dir, "/", i), "--kafka", c.kafka[i], "--raft", c.raft[i], "--admin", c.admin[i],
		"--peers", fmt.Sprintf("1@%s,2@%s,3@%s", c.raft[0], c.raft[1], c.raft[2]))
}

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

type prometheus struct {
	t    *testing.T
	addr string
}

func startPrometheus(t *testing.T, targets []string) prometheus {
	p, dir := prometheus{t, freeAddrs(t, 27000, 1)[0]}, t.TempDir()
	write(t, filepath.Join(dir, "rules.yaml"), string(read(t, "packaging/prometheus/dyno.rules.yaml")))
	write(t, filepath.Join(dir, "config.yaml"), fmt.Sprintf(`
global: {scrape_interval: 2s, evaluation_interval: 1s}
rule_files: [rules.yaml]
scrape_configs: [{job_name: dyno, static_configs: [{targets: ["%s"]}]}]`, strings.Join(targets, `", "`)))
	start(t, "prometheus", "--config.file", filepath.Join(dir, "config.yaml"), "--web.listen-address", p.addr,
		"--storage.tsdb.path", filepath.Join(dir, "data"))
	return p
}

// await waits until a query has a result other than NaN, and returns the labels of its first series.
func (p prometheus) await(query string) (labels map[string]string) {
	p.t.Helper()
	poll(p.t, func() error {
		resp, err := http.Get("http://" + p.addr + "/api/v1/query?query=" + url.QueryEscape(query))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		var body struct {
			Error string
			Data  struct {
				Result []struct {
					Metric map[string]string
					Value  [2]any
				}
			}
		}
		if err := json.NewDecoder(resp.Body).Decode(&body); err != nil {
			return err
		}
		if resp.StatusCode == http.StatusBadRequest {
			p.t.Fatalf("%s: %s", query, body.Error)
		}
		for _, r := range body.Data.Result {
			if r.Value[1] != "NaN" {
				labels = r.Metric
				return nil
			}
		}
		return fmt.Errorf("%s has no result: %+v", query, body)
	})
	return labels
}

// awaitAlert waits until the condition of an alert holds. TestOutages checks the delay until the alert fires.
func (p prometheus) awaitAlert(name, instance string) {
	p.t.Helper()
	p.await(fmt.Sprintf(`ALERTS{alertname=%q, instance=%q}`, name, instance))
}

// checkDashboard checks that every query has a result, with the labels that its legend uses.
func (p prometheus) checkDashboard() {
	var dashboard struct {
		Templating struct {
			List []struct{ Type, Query string }
		}
		Panels []struct {
			Type, Title string
			Targets     []struct{ Expr, LegendFormat string }
		}
	}
	if err := json.Unmarshal(read(p.t, "packaging/grafana/dyno.json"), &dashboard); err != nil {
		p.t.Fatal(err)
	}
	for _, v := range dashboard.Templating.List {
		if v.Type == "query" {
			m := regexp.MustCompile(`^label_values\((.*), (\w+)\)$`).FindStringSubmatch(v.Query)
			if m == nil || p.await(m[1])[m[2]] == "" {
				p.t.Errorf("the variable %s has no values", v.Query)
			}
		}
	}
	variables := strings.NewReplacer("$__rate_interval", "1m", "$topic", "orders", "$group", "billing.*")
	for _, panel := range dashboard.Panels {
		if len(panel.Targets) == 0 && panel.Type != "row" {
			p.t.Errorf("panel %q has no query", panel.Title)
		}
		for _, target := range panel.Targets {
			query := variables.Replace(target.Expr)
			if strings.Contains(query, "dyno_topic_") { // the load produces and consumes
				query = "(" + query + ") > 0"
			}
			labels := p.await(query)
			for _, m := range regexp.MustCompile(`\{\{(\w+)\}\}`).FindAllStringSubmatch(target.LegendFormat, -1) {
				if labels[m[1]] == "" {
					p.t.Errorf("panel %q: the legend uses %s, but the labels are %v", panel.Title, m[1], labels)
				}
			}
		}
	}
}

// checkOutageSeries checks that the input series of TestOutages have the names and the labels of real series.
func (p prometheus) checkOutageSeries() {
	outages := string(read(p.t, "packaging/prometheus/dyno.rules.test.yaml"))
	for _, series := range regexp.MustCompile(`series: '(\w+)\{(.*)\}'`).FindAllStringSubmatch(outages, -1) {
		want, fixed := []string{"__name__"}, ""
		for _, label := range regexp.MustCompile(`(\w+)="[^"]*"`).FindAllStringSubmatch(series[2], -1) {
			want = append(want, label[1])
			if !slices.Contains([]string{"instance", "group", "topic"}, label[1]) {
				fixed += label[0] + ","
			}
		}
		slices.Sort(want)
		if got := slices.Sorted(maps.Keys(p.await(series[1] + "{" + fixed + "}"))); !slices.Equal(got, want) {
			p.t.Errorf("%s has the labels %v, but the outage test uses %v", series[1], got, want)
		}
	}
}
