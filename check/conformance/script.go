package conformance

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// scenario is a named sequence of requests and setup steps. The package comment describes its syntax.
type scenario struct {
	file, name string
	each       string // the scenario runs once per version of this API; may be empty
	nodes      int    // the cluster size that the scenario requires, or 0 for any size
	alone      bool   // no other scenario may run at the same time
	setup      []*step
	steps      []*step
	request    string // the latest request that was parsed, without its client
}

// step is one line of a scenario.
type step struct {
	text    string
	client  string
	api     string // an API name, "await" or "topic"
	version int16  // the request version, or -1 for the default
	args    []string
	body    string
	until   string
	or      string // an error code that counts as success

	async, brief, elsewhere bool
	differs                 bool // differences.yaml may explain a mismatch in this step
	quiet                   bool // the step has an answer only if it fails

	recorded map[variant]string // Kafka's normalized responses to this step
}

// variant is the cluster size and API version for one run of a scenario.
type variant struct {
	nodes   int
	version int16 // version of the API in scenario.each, or -1
}

// script is a file of scenarios. It keeps the file's lines, so that rewriting the file changes only the recorded
// responses.
type script struct {
	path      string
	lines     []string
	steps     map[int]*step // the steps, keyed by their index in the lines field
	scenarios []*scenario
}

// keys maps the names of APIs, as kmsg spells them, to their numeric API keys.
var keys = func() map[string]int16 {
	m := map[string]int16{}
	for key := range int16(kmsg.MaxKey + 1) {
		if kmsg.RequestForKey(key) != nil {
			m[kmsg.NameForKey(key)] = key
		}
	}
	return m
}()

func readScript(path string) (*script, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	s := &script{path: path, steps: map[int]*step{}}
	for n, line := range strings.Split(strings.TrimRight(string(text), "\n"), "\n") {
		if err := s.add(line); err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, n+1, err)
		}
	}
	return s, nil
}

func (s *script) add(line string) error {
	if strings.HasPrefix(line, " ") {
		return s.steps[len(s.lines)-1].addRecorded(line)
	}
	s.lines = append(s.lines, line)
	if header, ok := strings.CutPrefix(line, "== "); ok {
		return s.begin(strings.Split(header, " | "))
	}
	if line == "" || line[0] == '#' {
		return nil
	}
	if len(s.scenarios) == 0 {
		return fmt.Errorf("%q is outside of a scenario", line)
	}
	sc := s.scenarios[len(s.scenarios)-1]
	if name, ok := strings.CutPrefix(line, "use "); ok {
		i := slices.IndexFunc(s.scenarios, func(o *scenario) bool { return o.name == name })
		if i < 0 || len(sc.steps) > 0 {
			return fmt.Errorf("cannot use scenario %q: the 'use' step must come first and name an earlier scenario",
				name)
		}
		sc.setup = slices.Concat(s.scenarios[i].setup, s.scenarios[i].steps)
		return nil
	}
	line, differs := strings.CutPrefix(line, "! ")
	if client, ok := strings.CutSuffix(line, ": again"); ok && sc.request != "" {
		line = client + ": " + sc.request
	}
	st, err := parseStep(line)
	if err != nil {
		return err
	}
	st.differs = differs
	if !st.quiet {
		sc.request = strings.TrimPrefix(line, st.client+": ")
	}
	sc.steps, s.steps[len(s.lines)-1] = append(sc.steps, st), st
	return nil
}

func (s *script) begin(header []string) error {
	sc := &scenario{file: strings.TrimSuffix(filepath.Base(s.path), ".txt"), name: header[0]}
	s.scenarios = append(s.scenarios, sc)
	if securedFiles[sc.file] {
		sc.setup = []*step{deleteACLs}
	}
	for _, option := range header[1:] {
		api, each := strings.CutPrefix(option, "each ")
		switch _, known := keys[api]; {
		case each && known:
			sc.each = api
		case option == "nodes 1":
			sc.nodes = 1
		case option == "nodes 3":
			sc.nodes = 3
		case option == "alone":
			sc.alone = true
		default:
			return fmt.Errorf("unknown scenario option %q", option)
		}
	}
	return nil
}

func parseStep(line string) (*step, error) {
	st := &step{text: line, client: "a", version: -1, recorded: map[variant]string{}}
	if rest, ok := strings.CutPrefix(line, "config "); ok {
		line = configStep(strings.Fields(rest))
	}
	if words := strings.Fields(line); len(words) > 3 && (words[0] == "allow" || words[0] == "deny") {
		body, err := aclBody(words)
		st.api = "CreateACLs"
		st.body = body
		st.quiet = true
		return st, err
	}
	head := line
	if i := strings.Index(line, "{"); i >= 0 {
		head, st.body = line[:i], line[i:]
	}
	words := strings.Fields(head)
	if len(words) > 1 && strings.HasSuffix(words[0], ":") {
		st.client, words = strings.TrimSuffix(words[0], ":"), words[1:]
	}
	if len(words) == 0 {
		return nil, fmt.Errorf("step %q names no API", line)
	}
	st.api, st.args = words[0], words[1:]
	if st.api == "await" || st.api == "topic" && len(st.args) == 2 {
		return st, nil
	}
	if _, ok := keys[st.api]; !ok {
		return nil, fmt.Errorf("unknown API %q", st.api)
	}
	flags := map[string]*bool{"async": &st.async, "brief": &st.brief, "elsewhere": &st.elsewhere}
	for _, word := range st.args {
		if flag := flags[word]; flag != nil {
			*flag = true
		} else if text, ok := strings.CutPrefix(word, "until="); ok {
			st.until = strings.ReplaceAll(text, ":_", ": ")
		} else if code, ok := strings.CutPrefix(word, "or="); ok {
			st.or = code
		} else if _, err := fmt.Sscanf(word, "v%d", &st.version); err != nil {
			return nil, fmt.Errorf("unknown step option %q", word)
		}
	}
	return st, nil
}

// configStep expands the step "config KEY VALUE..." into a CreateTopics step. Topic $tN gets the Nth value. An
// underscore in a value stands for a space.
func configStep(words []string) string {
	var topics []string
	for i, value := range words[1:] {
		value = strings.ReplaceAll(strings.Trim(value, `"`), "_", " ")
		topics = append(topics, fmt.Sprintf(
			"{Topic: $t%d, NumPartitions: 1, ReplicationFactor: 1, Configs: [{Name: %s, Value: %q}]}",
			i+1, words[0], value))
	}
	return "CreateTopics v4 {ValidateOnly: true, Topics: [" + strings.Join(topics, ", ") + "]}"
}

// recordedLine matches a recorded response, which can be restricted to a range of API versions and a cluster size.
var recordedLine = regexp.MustCompile(`^  (?:v(\d+)(?:-(\d+))? )?(?:on (\d) )?=> (.*)$`)

var clusterSizes = []int{1, 3}

func (st *step) addRecorded(line string) error {
	m := recordedLine.FindStringSubmatch(line)
	if m == nil || st == nil {
		return fmt.Errorf("%q is indented, so it must be a valid recorded response and must follow a step", line)
	}
	from, _ := strconv.Atoi(cmp.Or(m[1], "-1"))
	to, _ := strconv.Atoi(cmp.Or(m[2], m[1], "-1"))
	for _, nodes := range clusterSizes {
		for v := from; v <= to && (m[3] == "" || m[3] == strconv.Itoa(nodes)); v++ {
			st.recorded[variant{nodes, int16(v)}] = m[4]
		}
	}
	return nil
}

// recordedLines formats the step's recorded responses as script lines. It is the inverse of addRecorded.
func (st *step) recordedLines() (lines []string) {
	bySize := map[int][][2]string{} // pairs of a range of versions and a response
	for _, nodes := range clusterSizes {
		answers := map[int16]string{}
		for v, answer := range st.recorded {
			if v.nodes == nodes && answer != "" {
				answers[v.version] = answer
			}
		}
		for versions := slices.Sorted(maps.Keys(answers)); len(versions) > 0; {
			n, label := 1, ""
			for n < len(versions) && answers[versions[n]] == answers[versions[0]] {
				n++
			}
			if n > 1 {
				label = fmt.Sprintf("v%d-%d ", versions[0], versions[n-1])
			} else if versions[0] >= 0 {
				label = fmt.Sprintf("v%d ", versions[0])
			}
			bySize[nodes] = append(bySize[nodes], [2]string{label, answers[versions[0]]})
			versions = versions[n:]
		}
	}
	for _, nodes := range clusterSizes {
		for _, pair := range bySize[nodes] {
			if !slices.Contains(bySize[1], pair) || !slices.Contains(bySize[3], pair) {
				lines = append(lines, fmt.Sprintf("  %son %d => %s", pair[0], nodes, pair[1]))
			} else if nodes == 1 {
				lines = append(lines, fmt.Sprintf("  %s=> %s", pair[0], pair[1]))
			}
		}
	}
	return lines
}

// write rewrites the script's file with its recorded responses.
func (s *script) write() error {
	var lines []string
	for i, line := range s.lines {
		lines = append(lines, line)
		if st := s.steps[i]; st != nil {
			lines = append(lines, st.recordedLines()...)
		}
	}
	return os.WriteFile(s.path, []byte(strings.Join(lines, "\n")+"\n"), 0o644)
}
