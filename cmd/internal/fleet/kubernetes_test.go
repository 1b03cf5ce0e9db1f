package fleet

import (
	"archive/zip"
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/loadgen"

	"github.com/goccy/go-yaml"
)

func testJob() Job {
	return Job{Name: "no", Command: "load", Image: "dyno:1", Agents: 3, Timeout: time.Minute, Out: "out"}
}

// object holds the parts of a Kubernetes object that depend on the user's input.
type object struct {
	Metadata   struct{ Name string }
	BinaryData map[string]string `yaml:"binaryData"`
	Spec       struct {
		Completions int
		Template    struct {
			Spec struct {
				Containers []struct {
					Args   []string
					Mounts []struct {
						Name string
						Key  string `yaml:"subPath"`
						Path string `yaml:"mountPath"`
					} `yaml:"volumeMounts"`
				}
			}
		}
	}
}

func TestManifest(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(filepath.Dir(writeFile(t, filepath.Join(dir, "a", "load.yaml"), "\xff\xfer\x00")))
	j := testJob()
	j.Args = []string{"--topic=$(HOME) $$ \"a\": #b\n---\n\\ \u0085\u2028\U0001F600\x7f"}
	j.SecretFiles = []string{writeFile(t, "it's", secret), writeFile(t, filepath.Join(dir, "a,b"), secret)}
	j.Files = samePaths("load.yaml", "./load.yaml", "it's", filepath.Dir(writeFile(t, "../samples/1", "one")))
	j.SecretEnv = []string{"PASSWORD"}
	text, steps, err := j.Render()
	if err != nil {
		t.Fatal(err)
	}
	objects := make([]object, 4)
	for i, doc := range bytes.Split(text, []byte("\n---\n")) {
		if err := yaml.Unmarshal(doc, &objects[i]); err != nil || !strings.HasPrefix(objects[i].Metadata.Name, "no") {
			t.Fatalf("%v\n%s", err, doc)
		}
	}
	coordinator := objects[2].Spec.Template.Spec.Containers[0]
	if want := strings.Replace(j.Args[0], "$(HOME) $$", "$$(HOME) $$$$", 1); coordinator.Args[1] != want {
		t.Errorf("the argument is %q, want %q", coordinator.Args[1], want)
	}
	files := map[string]string{}
	for _, m := range coordinator.Mounts[1:] {
		files[m.Path] = m.Name + ":" + string(must(base64.StdEncoding.DecodeString(objects[1].BinaryData[m.Key])))
	}
	delete(files, "/root") // present if the temporary directory lies there
	if want := map[string]string{workDir + "/load.yaml": "files:\xff\xfer\x00", workDir + "/it's": "secret:",
		filepath.Dir(workDir) + "/samples/1": "files:one", dir + "/a,b": "secret:"}; !maps.Equal(files, want) {
		t.Errorf("the pod has the files %q, want %q", files, want)
	}
	if len(objects[1].BinaryData) != 2 || bytes.Contains(text, []byte(secret)) || objects[3].Spec.Completions != 3 {
		t.Errorf("want 2 files, no secret and 3 agents:\n%s", text)
	}
	create := `kubectl create secret generic no --from-file=key=<(openssl rand -hex 32) ` +
		`--from-file=env-PASSWORD=<(printf %s "$PASSWORD") --from-file=file-1='it'\''s' ` +
		`--from-file=file-2=<(cat -- '` + dir + "/a,b')\n"
	if !strings.Contains(steps, create) || !bytes.Contains(text, []byte(create)) ||
		strings.Contains(steps, "server-side") {
		t.Errorf("the instructions are:\n%s", steps)
	}
	j.Files = samePaths(writeFile(t, "large", strings.Repeat("x", configMapBytesMax)))
	if _, steps, err = j.Render(); !strings.Contains(steps, "apply --server-side") {
		t.Errorf("a large ConfigMap needs a server-side apply: %v\n%s", err, steps)
	}
}

func TestManifestErrors(t *testing.T) {
	t.Chdir(t.TempDir())
	half := strings.Repeat("x", configMapBytesMax/2+1)
	for text, change := range map[string]func(*Job){
		"invalid name":          func(j *Job) { j.Name = "a\nb" },
		"invalid image":         func(j *Job) { j.Image = "" },
		"not UTF-8":             func(j *Job) { j.Args = []string{"\xe4"} },
		"exceed the 1 MiB":      func(j *Job) { j.Files = samePaths(writeFile(t, "a", half), writeFile(t, "b", half)) },
		"not a regular file":    func(j *Job) { j.Files = samePaths(os.DevNull) },
		"login file: no such":   func(j *Job) { j.SecretFiles = []string{secret} },
		"unprintable character": func(j *Job) { j.SecretFiles = []string{writeFile(t, "a\nkind: Pod", "")} },
		"environment variable":  func(j *Job) { j.SecretEnv = []string{secret + "!"} },
	} {
		j := testJob()
		change(&j)
		_, _, err := j.Render()
		if wantError(t, err, text); strings.Contains(err.Error(), secret) {
			t.Errorf("the error contains a secret: %v", err)
		}
	}
}

func pack(t *testing.T, dir string, code int) string {
	var b strings.Builder
	if err := Pack(&b, dir, code); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func noise(n int64) string { return string(must(io.ReadAll(io.LimitReader(rand.Reader, n)))) }

func TestArchive(t *testing.T) {
	dir, report := t.TempDir(), noise(3*archiveLineBytes)
	writeFile(t, filepath.Join(dir, "report.html"), report)
	writeFile(t, filepath.Join(dir, "empty"), "")
	writeFile(t, filepath.Join(dir, "huge"), noise(archiveBytesMax))
	packed := slices.Collect(strings.Lines(pack(t, dir, 69)))
	whole := strings.Join(slices.Insert(slices.Clone(packed), 2, "from standard error\n"), "")
	for _, text := range []string{whole, strings.ReplaceAll(whole, "\n", "\r\n")} {
		out, rest := t.TempDir(), new(strings.Builder)
		code, err := Unpack(strings.NewReader(text), rest, out)
		if err != nil || code != 69 || len(must(os.ReadDir(out))) != 2 ||
			string(must(os.ReadFile(filepath.Join(out, "report.html")))) != report {
			t.Errorf("the result differs: code %d, %v", code, err)
		}
		if rest.String() != packed[0]+"from standard error\n" || !strings.HasPrefix(packed[0], "huge is omitted") {
			t.Errorf("the rest of the log is %q", rest)
		}
	}
	for drop := 1; drop < len(packed); drop++ {
		text := strings.Join(slices.Delete(slices.Clone(packed), drop, drop+1), "")
		if _, err := Unpack(strings.NewReader(text), io.Discard, t.TempDir()); err == nil {
			t.Errorf("a log without line %d is accepted", drop)
		}
	}
	_, err := Unpack(strings.NewReader("progress\n"), io.Discard, t.TempDir())
	wantError(t, err, "the log contains no result")
	if code, err := Unpack(strings.NewReader(pack(t, filepath.Join(dir, "none"), 64)), io.Discard, dir); code != 64 {
		t.Errorf("a load without a directory gives the code %d: %v", code, err)
	}
}

func TestUnpackRejectsForeignArchives(t *testing.T) {
	const half = unpackedBytesMax/2 + 1
	for _, c := range []struct {
		text, code string
		files      []zip.FileHeader
	}{
		{"not a file of a result", "0", []zip.FileHeader{{Name: "../a"}}},
		{"not a file of a result", "0", []zip.FileHeader{{Name: "link/a"}}},
		{"exceed 1024 MiB", "0", []zip.FileHeader{{Name: "a", UncompressedSize64: half},
			{Name: "b", UncompressedSize64: half}}},
		{"out of range", "256", []zip.FileHeader{{Name: "a"}}},
	} {
		var archive, rest bytes.Buffer
		w, dir := zip.NewWriter(&archive), t.TempDir()
		for _, f := range c.files {
			must(w.CreateRaw(&f))
		}
		if err := errors.Join(w.SetComment(c.code), w.Close()); err != nil {
			t.Fatal(err)
		}
		log := "\x1b[2J\n" + archivePrefix + base64.StdEncoding.EncodeToString(archive.Bytes())
		_, err := Unpack(strings.NewReader(log), &rest, dir)
		if wantError(t, err, c.text); len(must(os.ReadDir(dir))) > 0 || rest.String() != "\ufffd[2J\n" {
			t.Errorf("%s: a file was written, or the rest of the log is %q", c.text, &rest)
		}
	}
}

func TestAddLogin(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"USED", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		t.Setenv(name, secret)
	}
	for _, name := range []string{"UNUSED", "AWS_SESSION_TOKEN", "AWS_REGION", "AWS_DEFAULT_REGION"} {
		t.Setenv(name, "")
	}
	writeFile(t, "vault/password", secret)
	writeFile(t, "other", "")
	properties := writeFile(t, "client",
		"a=${env:USED}${env:UNUSED}\r\nb=${file\\:other\\:k} ${dir:vault:password}\r\n")
	j := testJob()
	err := j.AddLogin(loadgen.TLSConfig{CA: "ca", Cert: "properties:a"},
		loadgen.SASLConfig{PassFile: "env:P"}, properties)
	if got := strings.Join(append(j.SecretFiles, j.SecretEnv...), " "); got != "client ca other vault/password P USED" {
		t.Errorf("the secrets are %s: %v", got, err)
	}
	j = testJob()
	err = j.AddLogin(loadgen.TLSConfig{}, loadgen.SASLConfig{Mechanism: "AWS_MSK_IAM"}, "")
	if got := strings.Join(j.SecretEnv, " "); got != "AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY" {
		t.Errorf("the secrets are %s: %v", got, err)
	}
	err = j.AddLogin(loadgen.TLSConfig{}, loadgen.SASLConfig{Mechanism: "AWS_MSK_IAM", User: "p"}, "")
	wantError(t, err, "AWS profiles")
}

// samePaths returns files that have the same path in the pod and on this machine.
func samePaths(paths ...string) map[string]string {
	files := map[string]string{}
	for _, path := range paths {
		files[path] = path
	}
	return files
}

// The removal command must match every object of the manifest, and the rights must stay inside the namespace.
func TestManifestThatDeploysBrokers(t *testing.T) {
	j := testJob()
	j.Command, j.DeploysBrokers = "compare", true
	text, steps, err := j.Render()
	if err != nil {
		t.Fatal(err)
	}
	removal := strings.Fields(steps[strings.LastIndex(steps, "kubectl delete"):])
	for doc := range bytes.SplitSeq(text, []byte("\n---\n")) {
		var o struct {
			Kind     string
			Metadata struct{ Labels map[string]string }
		}
		if err := yaml.Unmarshal(doc, &o); err != nil || strings.HasPrefix(o.Kind, "Cluster") ||
			!slices.Contains(strings.Split(removal[2], ","), strings.ToLower(o.Kind)) ||
			"dyno-load="+o.Metadata.Labels["dyno-load"] != removal[4] {
			t.Errorf("%v: %q would miss:\n%s", err, removal, doc)
		}
	}
	for _, want := range []string{"suspend: true", "podAntiAffinity", `serviceAccountName: "no"`,
		"--results=/scratch/", `ingress: [{from: [{podSelector: {matchLabels: {dyno-load: "no"}}}]}]`} {
		if !bytes.Contains(text, []byte(want)) {
			t.Errorf("the manifest lacks %q", want)
		}
	}
	j.ShareMachines = true
	again, _, _ := j.Render()
	key := func(text []byte) string { return strings.Fields(strings.Split(string(text), "stringData:")[1])[1] }
	if bytes.Contains(again, []byte("podAntiAffinity")) || key(text) == key(again) || len(key(text)) < keyLengthMin {
		t.Errorf("want a new key, and no anti-affinity:\n%s", again)
	}
}
