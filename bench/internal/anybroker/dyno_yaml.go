package anybroker

import (
	"context"
	"crypto/sha256"
	_ "embed" // for dynoProject
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"dyno/bench/build"
	"dyno/bench/internal/process"
	"dyno/internal/textfile"
	"dyno/loadgen"
)

// ProjectFile is the name of the file, in the top directory of a repository, that describes the repository's broker.
const ProjectFile = "dyno.yaml"

// nodesMax limits the nodes of a project, which all run on one machine.
const nodesMax = 16

// Project describes how to build, start and load a broker or a proxy. It is the YAML form of ProjectFile.
type Project struct {
	Build        string        `yaml:"build" doc:"shell commands that build a commit (default none)"`
	Start        string        `yaml:"start" doc:"shell commands that run one node in the foreground; required"`
	Nodes        int           `yaml:"nodes" doc:"the number of nodes (default 1)"`
	Ready        string        `yaml:"ready" doc:"shell commands that exit with 0 once a node is ready (default: the node lists all brokers)"`
	ReadyTimeout time.Duration `yaml:"ready-timeout" doc:"how long the nodes may take to become ready (default 60s)"`
	Workload     string        `yaml:"workload" doc:"path of the workload file, relative to this file; required"`
	RF           int           `yaml:"rf" doc:"the replication factor of the topics (default 3, or the number of brokers if that is lower); required with ready and several nodes"`
	Warmup       time.Duration `yaml:"warmup" doc:"unmeasured load after each start of the nodes (default 3s)"`
	Window       time.Duration `yaml:"window" doc:"measured load of each run (default 500ms for most workloads, 4s with --long)"`
}

// ProjectKeys lists the keys of ProjectFile and what they mean.
func ProjectKeys() []textfile.Key { return textfile.Keys(Project{}) }

// FindProject returns the path of ProjectFile in the repository that contains dir. It returns "" if dir is in a
// checkout of dyno or in no repository. It returns ErrUsage if dir is in another repository that lacks the file.
func FindProject(ctx context.Context, dir string) (string, error) {
	repo, err := build.Open(ctx, dir)
	if err != nil {
		return "", nil // the comparison reports this error itself
	}
	if _, err := os.Stat(filepath.Join(repo.Root(), "cmd", "dyno")); err == nil {
		return "", nil
	}
	path := filepath.Join(repo.Root(), ProjectFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("%w: this repository has no %s that says how to build and start its broker: "+
			"run `dyno init` to write one", process.ErrUsage, ProjectFile)
	}
	return path, nil
}

// dynoProject describes three nodes of dyno with default settings.
//
//go:embed dyno_project.yaml
var dynoProject []byte

// ReadProject reads a project file, or takes dynoProject if the path is empty. It reads the given workload, or else the
// workload of the project. A rate such as 10k or 3x, if given, replaces the workload's pace. It writes a note about
// each setting of the workload that has no effect. The caller must call the Prepare method of the load.
// Error: ErrUsage.
func ReadProject(path, workload, rate string, notes io.Writer) (p *Project, load *Load, err error) {
	raw := dynoProject
	if path != "" {
		raw, err = os.ReadFile(path)
	}
	if err == nil {
		p, err = parseProject(path, raw)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", process.ErrUsage, err)
	}
	if workload != "" {
		p.Workload = filepath.Base(workload)
	} else if workload = p.Workload; !filepath.IsAbs(workload) {
		workload = filepath.Join(filepath.Dir(path), workload)
	}
	load = &Load{Lane: LaneBroker, Config: loadgen.Config{Create: true, RF: p.RF}}
	ignored, err := readWorkload(workload, rate, &load.Config)
	if err != nil {
		return nil, nil, asUsage(err)
	}
	for _, note := range ignored {
		fmt.Fprintf(notes, "workload %s: %s\n", p.Workload, note)
	}
	text, err := os.ReadFile(workload)
	// A result holds only a hash of the files, because commands can contain paths and secrets.
	load.Facts = map[string]any{"nodes": p.Nodes, "workload": filepath.Base(workload),
		"files_sha256": fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(text, "%#v", *p)))}
	if rate != "" {
		load.Facts["rate_flag"] = load.Config.Rate
	}
	return p, load, err
}

// readWorkload reads a workload file into cfg, and then applies the rate unless it is empty.
func readWorkload(path, rate string, cfg *loadgen.Config) (notes []string, err error) {
	replaces := rate != "" && !strings.HasSuffix(strings.ToLower(rate), "x") // a multiple needs the file's rate
	if replaces {
		cfg.Rate = 1 // The file is checked against the kind of pace. The value may depend on the file's sizes.
	}
	notes, err = loadgen.ReadWorkload(path, cfg, func(flag string) bool { return flag == "rate" && replaces })
	if err != nil || rate == "" {
		return notes, err
	}
	if err = cfg.SetShape("rate", rate); err == nil && cfg.Rate == 0 {
		err = fmt.Errorf("%w: --rate %s: want more than 0", process.ErrUsage, rate)
	}
	return notes, err
}

func parseProject(path string, raw []byte) (*Project, error) {
	p := &Project{Nodes: 1, ReadyTimeout: time.Minute, Warmup: 3 * time.Second}
	doc, err := textfile.Parse(path, raw)
	if err == nil {
		err = doc.Decode(p)
	}
	switch {
	case err != nil:
		return nil, err
	case strings.TrimSpace(p.Start) == "":
		return nil, doc.Errorf("start", "start is missing: give the command that runs one node on $DYNO_PORT")
	case p.Workload == "":
		return nil, doc.Errorf("workload", "workload is missing: name a workload file")
	case p.Nodes < 1 || p.Nodes > nodesMax:
		return nil, doc.Errorf("nodes", "nodes %d: want 1 to %d", p.Nodes, nodesMax)
	case p.Ready != "" && p.Nodes > 1 && p.RF == 0: // the default would depend on how many brokers have started
		return nil, doc.Errorf("ready", "rf is missing: with a ready command and several nodes, give rf")
	case p.ReadyTimeout <= 0:
		return nil, doc.Errorf("ready-timeout", "ready-timeout %v: want more than 0", p.ReadyTimeout)
	}
	return p, nil
}
