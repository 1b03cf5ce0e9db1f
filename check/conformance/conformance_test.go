package conformance

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
)

var (
	peersProgram = flag.String("peers", "", "the dyno-peers program, which starts Kafka; without it Kafka is skipped")
	rewrite      = flag.Bool("rewrite", false, "record Kafka's answers, and write the table in docs/kafka.md")
	only         = flag.String("only", "", "run the scripted scenarios whose names match this regular expression")
	firstSeed    = flag.Uint64("seed", 1, "the seed of the first random scenario")
	seeds        = flag.Int("seeds", 500, "the number of random scenarios on each cluster")
)

const workers = 8

// suite holds the scripts and the list of differences.
type suite struct {
	scripts     []*script
	differences []difference

	mu        sync.Mutex
	explained map[*pattern]int
}

func load(t testing.TB) *suite {
	s := &suite{explained: map[*pattern]int{}}
	paths, err := filepath.Glob("testdata/*.txt")
	must(t, err)
	for _, path := range paths {
		script, err := readScript(path)
		must(t, err)
		s.scripts = append(s.scripts, script)
	}
	s.differences, err = readDifferences()
	must(t, err)
	return s
}

func served(t testing.TB, dyno *cluster) map[string]kmsg.ApiVersionsResponseApiKey {
	w, err := dyno.newWorker(t.Context())
	must(t, err)
	defer w.Close()
	versions, err := w.versions()
	must(t, err)
	return versions
}

// jobs lists every run of the scripted scenarios on a cluster of that kind.
func (s *suite) jobs(k kind, served map[string]kmsg.ApiVersionsResponseApiKey) (list []job) {
	wanted := regexp.MustCompile(*only)
	for _, script := range s.scripts {
		for _, sc := range script.scenarios {
			if securedFiles[sc.file] != k.secured {
				continue
			}
			from, to := int16(-1), int16(-1)
			if sc.each != "" {
				from, to = served[sc.each].MinVersion, served[sc.each].MaxVersion
			}
			if sc.each == "Produce" {
				from = 3 // Both systems advertise older versions and do not serve them.
			}
			for v := from; v <= to && (sc.nodes == 0 || sc.nodes == k.nodes); v++ {
				if j := (job{sc, variant{k.nodes, v}, served, nil}); wanted.MatchString(j.String()) {
					list = append(list, j)
				}
			}
		}
	}
	return list
}

// runAll runs jobs on a cluster and returns their answers. A failed job has no answers.
func runAll(t testing.TB, c *cluster, jobs []job) [][]string {
	answers := make([][]string, len(jobs))
	for _, alone := range []bool{true, false} {
		queue := make(chan int, len(jobs))
		for i, j := range jobs {
			if exclusive(j.scenario) == alone {
				queue <- i
			}
		}
		close(queue)
		var running sync.WaitGroup
		count := min(workers, len(queue))
		if alone {
			count = min(1, count)
		}
		for range count {
			w, err := c.newWorker(t.Context())
			must(t, err)
			running.Go(func() {
				defer w.Close()
				for i := range queue {
					var err error
					if answers[i], err = w.run(t.Context(), jobs[i]); err != nil {
						t.Error(err)
					}
				}
			})
		}
		running.Wait()
	}
	return answers
}

var changesState = regexp.MustCompile(`ErrorCode|Connection|Generation|GroupType|ProducerEpoch|\+:`)

// unexplained returns the mismatches of a job that the list does not explain. A random scenario is compared up to its
// first step after which the states of the two clusters may differ.
func (s *suite) unexplained(t testing.TB, j job, kafka, dyno []string) (report []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range min(len(kafka), len(dyno)) {
		st := j.steps[i]
		list, err := mismatches(kafka[i], dyno[i])
		must(t, err)
		for _, m := range list {
			m = fmt.Sprintf("%s v%d %s", st.api, j.versionOf(st), m)
			p := explain(s.differences, text(slices.Concat(j.setup, j.steps[:i])), st, m)
			if p != nil && (st.differs || j.file == "random") {
				s.explained[p]++
			} else {
				report = append(report, fmt.Sprintf("%s\n    at %s", m, st.text))
			}
		}
		if j.file == "random" && slices.ContainsFunc(list, changesState.MatchString) {
			break
		}
	}
	return report
}

func recorded(j job) (answers []string) {
	for _, st := range j.steps {
		answers = append(answers, st.recorded[j.variant])
	}
	return answers
}

// check runs each job once on dyno. It returns a report for each job whose answers differ from Kafka's answers.
func (s *suite) check(t testing.TB, dyno *cluster, jobs []job, kafka [][]string) (reports []string) {
	jobs = slices.Clone(jobs)
	for i := range jobs {
		jobs[i].expected = kafka[i]
	}
	for i, answers := range runAll(t, dyno, jobs) {
		if lines := s.unexplained(t, jobs[i], kafka[i], answers); len(lines) > 0 {
			if jobs[i].file == "random" {
				lines = append(lines, "The scenario is:", text(jobs[i].steps))
			}
			reports = append(reports, fmt.Sprintf("%v\n%s", jobs[i], strings.Join(lines, "\n")))
		}
	}
	return reports
}

// replay checks scripted jobs against the recorded answers.
func (s *suite) replay(t testing.TB, dyno *cluster, jobs []job) (reports []string) {
	var kafka [][]string
	for _, j := range jobs {
		kafka = append(kafka, recorded(j))
	}
	return s.check(t, dyno, jobs, kafka)
}

func fail(t testing.TB, reports []string) {
	t.Helper()
	for _, report := range reports {
		t.Error(report)
	}
}

// TestRecorded compares dyno with Kafka's recorded answers. It also checks that the scripts cover every API and version
// that dyno serves, and that they show every difference that the list expects to see.
//
// A scenario that runs on both cluster sizes runs in every version on one node, but only in the newest version on
// three nodes. TestLongRecorded runs every version on both sizes.
func TestRecorded(t *testing.T) { testRecorded(t, *only != "") }

func TestLongRecorded(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("uses many seconds of CPU time; make test-slow runs it")
	}
	testRecorded(t, true)
}

func testRecorded(t *testing.T, everyVersion bool) {
	s := load(t)
	for _, k := range kinds {
		t.Run(k.String(), func(t *testing.T) {
			simtest.Run(t, func(t *simtest.T) {
				dyno := startDyno(t, k)
				jobs := s.jobs(k, served(t, dyno))
				if *only == "" && k.secured {
					checkMatrix(t, jobs)
				} else if *only == "" {
					checkCoverage(t, jobs, "")
				}
				if k.nodes > 1 && !everyVersion {
					jobs = slices.DeleteFunc(jobs, func(j job) bool {
						return j.scenario.nodes == 0 && j.each != "" && j.version < j.served[j.each].MaxVersion
					})
				}
				fail(t, s.replay(t, dyno, jobs))
			})
		})
	}
	if *only != "" || strings.Contains(flag.Lookup("test.run").Value.String(), "/") {
		return
	}
	for _, d := range s.differences {
		for _, p := range d.Seen {
			if s.explained[p] == 0 {
				t.Errorf("differences.yaml, %q: no scripted scenario shows %s", d.What, p.Field)
			}
		}
	}
}

// checkMatrix checks that rights.txt sends every API in every version with missing, partial and full rights.
func checkMatrix(t testing.TB, jobs []job) {
	matrix := slices.DeleteFunc(slices.Clone(jobs), func(j job) bool { return j.file != "rights" })
	for user := range users {
		checkCoverage(t, matrix, user+": ")
	}
}

// checkCoverage checks that the steps whose text has the prefix send every API in every version.
func checkCoverage(t testing.TB, jobs []job, prefix string) {
	covered := map[string][]int16{}
	for _, j := range jobs {
		for _, st := range j.steps {
			if strings.HasPrefix(st.text, prefix) {
				covered[st.api] = append(covered[st.api], j.versionOf(st))
			}
		}
	}
	for name, api := range jobs[0].served {
		for v := api.MinVersion; v <= api.MaxVersion; v++ {
			if !slices.Contains(covered[name], v) {
				t.Errorf("no scenario sends %s%s v%d", prefix, name, v)
			}
		}
	}
}

// TestLive runs the scripted and the random scenarios on Kafka and on dyno.
func TestLive(t *testing.T) {
	if *peersProgram == "" {
		t.Skip("make conformance runs this test")
	}
	s := load(t)
	for _, k := range kinds {
		t.Run(k.String(), func(t *testing.T) {
			kafka, dyno := startKafka(t, k), startDyno(simtest.RealClock(t), k)
			versions := served(t, dyno)
			jobs := s.jobs(k, versions)
			t.Logf("running %d scripted scenarios", len(jobs))
			s.record(t, kafka, jobs)
			fail(t, s.replay(t, dyno, jobs))
			if !k.secured {
				t.Logf("running %d random scenarios from seed %d", *seeds, *firstSeed)
				s.random(t, kafka, dyno, versions)
			}
		})
	}
	for _, d := range s.differences {
		count := 0
		for _, p := range d.Seen {
			count += s.explained[p]
		}
		if count > 0 {
			t.Logf("%6d fields differ deliberately: %s", count, d.What)
		}
	}
}

// record checks that Kafka gives the recorded answers, or records them.
func (s *suite) record(t *testing.T, kafka *cluster, jobs []job) {
	for i, answers := range runAll(t, kafka, jobs) {
		for k, answer := range answers {
			st := jobs[i].steps[k]
			if old := st.recorded[jobs[i].variant]; old != answer && !*rewrite {
				t.Errorf("%v: %s\nKafka answers %s\nthe record is %s", jobs[i], st.text, answer, old)
			}
			st.recorded[jobs[i].variant] = answer
		}
	}
	for _, script := range s.scripts {
		if *rewrite {
			must(t, script.write())
		}
	}
}

func (s *suite) random(t *testing.T, kafka, dyno *cluster, served map[string]kmsg.ApiVersionsResponseApiKey) {
	var jobs []job
	for i := range uint64(*seeds) {
		sc, err := randomScenario(*firstSeed+i, s.scripts, served)
		must(t, err)
		jobs = append(jobs, job{sc, variant{len(dyno.brokers), -1}, served, nil})
	}
	fail(t, s.check(t, dyno, jobs, runAll(t, kafka, jobs)))
}

func text(steps []*step) (lines string) {
	for _, st := range steps {
		lines += st.text + "\n"
	}
	return lines
}

// TestDocs checks that docs/kafka.md shows the list of differences.
func TestDocs(t *testing.T) {
	const path = "../../docs/kafka.md"
	page, err := os.ReadFile(path)
	must(t, err)
	at := regexp.MustCompile(`(?m)^\| \| Apache Kafka \| dyno \| reason \|\n(\|.*\n)*`).FindIndex(page)
	if at == nil {
		t.Fatalf("%s has no table of differences", path)
	}
	want := string(page[:at[0]]) + table(load(t).differences) + string(page[at[1]:])
	if *rewrite {
		must(t, os.WriteFile(path, []byte(want), 0o644))
	} else if want != string(page) {
		t.Errorf("%s differs from differences.yaml; run go test ./check/conformance -run Docs -rewrite", path)
	}
}
