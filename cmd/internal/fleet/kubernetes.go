package fleet

import (
	"bytes"
	"cmp"
	"crypto/rand"
	_ "embed" // for the template
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"time"
	"unicode"
	"unicode/utf8"
)

const (
	// Port is the coordinator's default port.
	Port = 9492
	// workDir is the coordinator's working directory in its pod. It is nested, because paths may start with "..".
	workDir = "/input/files/of/load"
	// mountsMax limits the number of files, because each file is a mount of the pod.
	mountsMax = 500
	// configMapBytesMax is the limit of Kubernetes on the files in a ConfigMap.
	configMapBytesMax = 1 << 20
	// clientApplyBytesMax is the size above which a ConfigMap needs a server-side apply. A client-side apply copies the
	// ConfigMap into an annotation, which holds 256 KiB.
	clientApplyBytesMax = 160 << 10
)

// Job describes a command with agents on Kubernetes. Each file appears in the coordinator's pod under the path that it
// has here, so neither the arguments nor the files that name other files need to be rewritten.
type Job struct {
	Name, Image string
	Command     string // load, compare or maxrate
	Agents      int
	Timeout     time.Duration // see Coordinator.Timeout
	Args        []string      // the flags of the command that describe the load
	Out         string        // the directory that the instructions fetch the result to
	SecretFiles []string      // files and directories that the manifest only refers to
	SecretEnv   []string      // environment variables that the manifest only refers to
	// Files lists the files and directories that the manifest contains. Each key is a path in the pod, and its value is
	// the path on this machine.
	Files map[string]string
	// Account is the service account of all pods, which get its pull secrets. Only the coordinator gets its rights.
	Account string
	// Limits holds the limits of the coordinator and of each agent by resource. The pods also request these amounts.
	Limits map[string]string
	// PodTemplate is the path of the brokers' pod template, if there is one; see podSettings.
	PodTemplate string
	// MetricsPort, if set, is the port on which the coordinator serves its metrics.
	MetricsPort int
	// DeploysBrokers adds what the coordinator needs in order to run brokers in pods of their own. The agents then
	// avoid the brokers' machines, unless ShareMachines is set.
	DeploysBrokers, ShareMachines bool
}

// manifest is the input of the template.
type manifest struct {
	Job
	Pod                podSettings
	CoordinatorAccount string

	Port      int
	WorkDir   string
	Key       string // the agents' key, with DeploysBrokers
	Steps     []string
	Mounts    []mount
	Data      map[string]string // the ConfigMap, in base64
	dataBytes int64
	sources   []string // flags of `kubectl create secret`
}

type mount struct{ Volume, Key, Path string }

var (
	//go:embed job.yaml.tmpl
	jobTemplate string
	// jobName leaves room for "-agent" and an index in the 63 characters of a host name.
	jobName = regexp.MustCompile(`^[a-z]([a-z0-9-]{0,48}[a-z0-9])?$`)
	envName = regexp.MustCompile(`^[A-Za-z_]\w*$`)
)

// Render returns the manifest, and the instructions that are also in the manifest's first comment.
func (j Job) Render() (yaml []byte, steps string, err error) {
	switch {
	case !jobName.MatchString(j.Name):
		return nil, "", fmt.Errorf("invalid name %q: want up to 50 lower-case letters, digits and hyphens, "+
			"starting with a letter", j.Name)
	case j.Image == "" || strings.ContainsFunc(j.Image, unicode.IsSpace):
		return nil, "", fmt.Errorf("invalid image %q: want a name such as example.com/dyno:1", j.Image)
	case slices.ContainsFunc(j.Args, func(arg string) bool { return !utf8.ValidString(arg) }):
		return nil, "", errors.New("an argument is not UTF-8 text, which Kubernetes requires")
	}
	if err := checkLimits(j.Limits); err != nil {
		return nil, "", err
	}
	m := &manifest{Job: j, CoordinatorAccount: j.Account, Port: Port, WorkDir: workDir, Data: map[string]string{}}
	if m.Pod, err = readPodSettings(j.PodTemplate); err != nil {
		return nil, "", fmt.Errorf("failed to read the pod template %s: %w", j.PodTemplate, err)
	}
	if j.DeploysBrokers {
		m.Key, m.CoordinatorAccount = rand.Text()+rand.Text(), cmp.Or(j.Account, j.Name)
	}
	if err := m.addInputs(); err != nil {
		return nil, "", err
	}
	m.Steps = m.instructions()
	if slices.ContainsFunc(m.Steps, func(line string) bool {
		return !utf8.ValidString(line) || strings.ContainsFunc(line, func(r rune) bool { return !unicode.IsGraphic(r) })
	}) {
		return nil, "", errors.New("the path of a login file or of --out contains an unprintable character")
	}
	var b bytes.Buffer
	err = template.Must(template.New("").Funcs(template.FuncMap{
		"quote": strconv.QuoteToASCII, // Go's escapes are also valid in YAML
		// Kubernetes expands $(NAME) in arguments, and reads $$ as $.
		"argument": func(s string) string { return strconv.QuoteToASCII(strings.ReplaceAll(s, "$", "$$")) },
	}).Parse(jobTemplate)).Execute(&b, m)
	return b.Bytes(), strings.Join(m.Steps, "\n"), err
}

// addInputs adds the secrets first, so that a file that is in both lists stays out of the ConfigMap.
func (m *manifest) addInputs() error {
	m.SecretEnv = slices.Compact(slices.Sorted(slices.Values(m.SecretEnv)))
	for _, name := range m.SecretEnv {
		if !envName.MatchString(name) {
			return errors.New("the name of a secret's environment variable may have only letters, digits and _")
		}
		m.sources = append(m.sources, fmt.Sprintf(`--from-file=env-%s=<(printf %%s "$%[1]s")`, name))
	}
	for _, path := range m.SecretFiles {
		if err := m.addFile(path, path, true); err != nil {
			if at, ok := errors.AsType[*os.PathError](err); ok {
				err = at.Err // the user may have given a password instead of a path
			}
			return fmt.Errorf("failed to read a login file: %w", err)
		}
	}
	for _, target := range slices.Sorted(maps.Keys(m.Files)) {
		if err := m.addFile(m.Files[target], target, false); err != nil {
			return err
		}
	}
	// Only root may enter its home directory in the image, so an empty directory must cover it.
	const rootHome = "/root"
	if slices.ContainsFunc(m.Mounts, func(at mount) bool { return strings.HasPrefix(at.Path, rootHome+"/") }) {
		m.Mounts = slices.Insert(m.Mounts, 0, mount{"scratch", "home", rootHome})
	}
	return nil
}

// addFile mounts a file, or the files in a directory, at the target path in the pod.
func (m *manifest) addFile(path, target string, secret bool) error {
	at := mount{"files", fmt.Sprintf("file-%d", len(m.Mounts)+1), filepath.Clean(target)}
	if !filepath.IsAbs(target) {
		at.Path = filepath.Join(workDir, target)
	}
	info, err := os.Stat(path)
	switch {
	case err != nil || slices.ContainsFunc(m.Mounts, func(other mount) bool { return other.Path == at.Path }):
		return err
	case len(m.Mounts) == mountsMax:
		return fmt.Errorf("the load has more than %d files: use a text file with one sample per line", mountsMax)
	case info.IsDir():
		entries, err := os.ReadDir(path)
		for _, e := range entries {
			if err == nil && !e.IsDir() && !strings.HasPrefix(e.Name(), ".") {
				err = m.addFile(filepath.Join(path, e.Name()), filepath.Join(target, e.Name()), secret)
			}
		}
		return err
	case !info.Mode().IsRegular() || strings.HasPrefix(at.Path, "/dev/"):
		return fmt.Errorf("%q is not a regular file, so a pod cannot read it", path)
	case secret:
		source := shellQuote(path)
		if strings.ContainsAny(path, `,="`) { // kubectl would split the path
			source = "<(cat -- " + source + ")"
		}
		at.Volume, m.sources = "secret", append(m.sources, "--from-file="+at.Key+"="+source)
	default:
		m.dataBytes += info.Size()
		if m.dataBytes > configMapBytesMax {
			return fmt.Errorf("with %q, the files of the load exceed the 1 MiB that a ConfigMap holds: "+
				"use fewer or smaller samples", path)
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		m.Data[at.Key] = base64.StdEncoding.EncodeToString(content)
	}
	m.Mounts = append(m.Mounts, at)
	return nil
}

func (m *manifest) instructions() (lines []string) {
	apply := "kubectl apply -f -"
	if m.dataBytes > clientApplyBytesMax {
		apply = "kubectl apply --server-side -f -"
	}
	what, kinds := "load", "job,service,configmap"
	if m.Command != "load" {
		what = map[string]string{"compare": "comparison", "maxrate": "search"}[m.Command]
	}
	steps := [][2]string{{"Create the Secret, once, in bash or zsh:", strings.Join(append([]string{
		"kubectl create secret generic", m.Name, "--from-file=key=<(openssl rand -hex 32)"}, m.sources...), " ")}}
	if m.DeploysBrokers {
		steps, kinds = nil, kinds+",secret,networkpolicy,serviceaccount,role,rolebinding"
	}
	steps = append(steps, [2]string{"Start the " + what + " by passing this manifest to:", apply},
		[2]string{"Once the pods have started, fetch the result. This waits for the " + what +
			", and exits with its exit code:",
			fmt.Sprintf("kubectl logs --follow job/%s | dyno unpack --out %s", m.Name, shellQuote(m.Out))},
		[2]string{fmt.Sprintf("Remove the %s and its result from the cluster. Do this before the next %[1]s with the "+
			"same name:", what), "kubectl delete " + kinds + " --selector dyno-load=" + m.Name})
	for i, step := range steps {
		lines = append(lines, fmt.Sprintf("%d. %s", i+1, step[0]), "     "+step[1])
	}
	return lines
}
