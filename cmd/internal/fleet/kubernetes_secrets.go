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
		if m[1] == "" {
			optional = append(optional, m[2])
		} else if info, err := os.Stat(m[1]); err == nil && info.IsDir() {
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
