package fleet

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"dyno/internal/textfile"
	"dyno/loadgen"
)

// placeholder matches ${PROVIDER:KEY} and ${PROVIDER:PATH:KEY} in a client.properties file. Java writes ":" as "\:".
var placeholder = regexp.MustCompile(`\$\{[\w.-]+\\?:(?:([^}\n]*?)\\?:)?([^}\n]*)\}`)

// AddLogin adds the files and environment variables that a login needs to the job's secrets. The argument properties
// is the client.properties file that the settings came from, or "".
func (j *Job) AddLogin(t loadgen.TLSConfig, s loadgen.SASLConfig, properties string) error {
	for _, source := range []string{properties, t.CA, t.Cert, t.Key, s.PassFile} {
		if name, ok := strings.CutPrefix(source, "env:"); ok {
			j.SecretEnv = append(j.SecretEnv, name)
		} else if source != "" && !strings.HasPrefix(source, "properties:") {
			j.SecretFiles = append(j.SecretFiles, source)
		}
	}
	var optional []string // variables that the pod needs only if they are set here
	if s.Mechanism == "AWS_MSK_IAM" {
		if s.PassFile == "" && (s.User != "" || os.Getenv("AWS_ACCESS_KEY_ID") == "") {
			return errors.New("a pod cannot use this machine's AWS profiles: set AWS_ACCESS_KEY_ID and " +
				"AWS_SECRET_ACCESS_KEY and name no profile, or give --sasl aws-msk-iam:PROFILE:FILE")
		}
		optional = []string{"AWS_REGION", "AWS_DEFAULT_REGION"}
		if s.PassFile == "" {
			optional = append(optional, "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
		}
	}
	text, _ := textfile.Read(properties) // Render reports an unreadable file
	for _, m := range placeholder.FindAllStringSubmatch(text, -1) {
		if info, err := os.Stat(m[1]); m[1] == "" {
			optional = append(optional, m[2])
		} else if err == nil && info.IsDir() {
			j.SecretFiles = append(j.SecretFiles, filepath.Join(m[1], m[2]))
		} else if err == nil {
			j.SecretFiles = append(j.SecretFiles, m[1])
		}
	}
	for _, name := range optional {
		if os.Getenv(name) != "" {
			j.SecretEnv = append(j.SecretEnv, name)
		}
	}
	return nil
}

// AddWorkload adds a workload file and the sample files that it names to the job's files. The caller must already have
// checked the file with loadgen.ReadWorkload, whose rules for paths this function follows.
func (j *Job) AddWorkload(path string) error {
	raw, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	doc, err := textfile.Parse(path, raw)
	if err != nil {
		return err
	}
	for _, key := range doc.Keys() {
		if !strings.HasSuffix(key, "-from") && key != "payloadFile" {
			doc.Drop(key)
		}
	}
	var named struct {
		Values  string `yaml:"values-from"`
		Keys    string `yaml:"keys-from"`
		Headers string `yaml:"headers-from"`
		Payload string `yaml:"payloadFile"`
	}
	err = doc.Decode(&named)
	j.Files = append(j.Files, path)
	for _, name := range []string{named.Values, named.Keys, named.Headers} {
		if name != "" && !filepath.IsAbs(name) {
			name = filepath.Join(filepath.Dir(path), name)
		}
		if exists(name) { // a missing file has been overridden by a flag
			j.Files = append(j.Files, name)
		}
	}
	// OpenMessaging's payload lies in the working directory, or in any directory above the workload file.
	source := named.Payload
	for dir, _ := filepath.Abs(path); source != "" && !exists(source) && dir != filepath.Dir(dir); {
		dir = filepath.Dir(dir)
		source = filepath.Join(dir, named.Payload)
	}
	if exists(source) {
		j.payload, j.payloadSource = named.Payload, source
	}
	return err
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
