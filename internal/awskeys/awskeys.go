// Package awskeys finds AWS access keys in the environment or in the shared credentials file. It uses no other source;
// in particular, it never contacts the instance metadata service.
package awskeys

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"dyno/internal/textfile"
)

// ErrNoKeys means that the environment has no keys, and that the default credentials file or its default profile does
// not exist.
var ErrNoKeys = errors.New("no AWS keys")

// Keys are a user's AWS credentials. They must never be printed.
type Keys struct{ Access, Secret, Token string }

// Find returns the keys from the environment or, failing that, from the shared credentials file, in the same order as
// the AWS tools. It skips the environment if profile or file is set. Errors never contain a secret. A read error also
// omits the file argument, because a user may have passed a key instead of a path.
func Find(profile, file string) (Keys, error) {
	keys := Keys{os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"), os.Getenv("AWS_SESSION_TOKEN")}
	useEnvironment := profile == "" && file == ""
	if useEnvironment && keys.Access != "" && keys.Secret != "" {
		return keys, nil
	}
	return readProfile(profile, file)
}

// readProfile reads a profile from the shared credentials file.
func readProfile(profile, file string) (Keys, error) {
	name := cmp.Or(file, os.Getenv("AWS_SHARED_CREDENTIALS_FILE"))
	if name == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return Keys{}, fmt.Errorf("%w: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY: %w", ErrNoKeys, err)
		}
		name = filepath.Join(home, ".aws", "credentials")
	}
	profile = cmp.Or(profile, os.Getenv("AWS_PROFILE"), "default")
	const way = "`aws configure export-credentials --format env` prints the keys of a role or a single sign-on session"
	text, err := textfile.Read(name)
	values := section([]byte(text), profile)
	lacksDefaultProfile := file == "" && profile == "default" && len(values) == 0
	var at *os.PathError
	switch {
	case errors.As(err, &at) && file != "":
		return Keys{}, fmt.Errorf("cannot read the given AWS credentials file: %w", at.Err)
	case errors.Is(err, os.ErrNotExist), err == nil && lacksDefaultProfile:
		return Keys{},
			fmt.Errorf("%w: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or write %s; %s", ErrNoKeys, name, way)
	case err != nil:
		return Keys{}, fmt.Errorf("AWS credentials: %w", err)
	}
	keys := Keys{values["aws_access_key_id"], values["aws_secret_access_key"], values["aws_session_token"]}
	if keys.Access == "" || keys.Secret == "" {
		return Keys{},
			fmt.Errorf("profile %q of the AWS credentials file lacks an access key or its secret; %s", profile, way)
	}
	return keys, nil
}

// section returns the key = value pairs of the section [name].
func section(text []byte, name string) map[string]string {
	values, in := map[string]string{}, false
	for lines := bufio.NewScanner(bytes.NewReader(text)); lines.Scan(); {
		line := strings.TrimSpace(lines.Text())
		isComment := strings.HasPrefix(line, "#") || strings.HasPrefix(line, ";")
		if head, ok := strings.CutPrefix(line, "["); ok {
			head, _, _ = strings.Cut(head, "]")
			in = strings.TrimSpace(head) == name
		} else if k, v, ok := strings.Cut(line, "="); ok && in && !isComment {
			values[strings.ToLower(strings.TrimSpace(k))] = strings.TrimSpace(v)
		}
	}
	return values
}
