package login

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"dyno/internal/textfile"
)

// placeholder matches ${provider:key} and ${provider:path:key}, which Kafka's config providers replace (KIP-421).
var placeholder = regexp.MustCompile(`\$\{([^}]*?):(?:([^}]*?):)?([^}]*?)\}`)

// unresolved matches a value that is an incomplete placeholder, or a shell variable that a template left behind.
var unresolved = regexp.MustCompile(`^\$\{(\w+\}$|[\w.-]+:)`)

// resolve replaces the placeholders in a value.
//
// Differs from Kafka: a placeholder that cannot be resolved is an error, whereas Kafka would send it as the password.
// The providers file, dir, directory and env need no declaration, and the parameters of providers are ignored.
func (p *properties) resolve(value string) (resolved string, err error) {
	resolved = placeholder.ReplaceAllStringFunc(value, func(text string) (v string) {
		if err == nil {
			m := placeholder.FindStringSubmatch(text)
			v, err = p.provide(m[1], m[2], m[3])
		}
		return v
	})
	return resolved, err
}

// provide looks up one placeholder. If the provider is unknown, the text may be part of a password, so the error does
// not quote it.
func (p *properties) provide(name, path, key string) (string, error) {
	if class := strings.TrimSpace(p.values["config.providers."+name+".class"]); class != "" {
		name = class[strings.LastIndexByte(class, '.')+1:]
	}
	switch name {
	case "env", "EnvVarConfigProvider":
		if v := os.Getenv(key); v != "" && path == "" {
			return v, nil
		}
		return "", fmt.Errorf("the environment variable %q is empty or not set", key)
	case "file", "FileConfigProvider":
		if path == "" {
			return "", errors.New("want ${file:PATH:KEY}, in which PATH is a properties file")
		}
		from, err := readProperties(path)
		if err != nil {
			return "", err
		}
		if v, ok := from.values[key]; ok {
			return v, nil
		}
		return "", fmt.Errorf("%q has no key %q", path, key)
	case "dir", "directory", "DirectoryConfigProvider":
		text, err := textfile.Read(filepath.Join(path, key))
		if errors.Is(err, textfile.ErrEncoding) { // the full error may contain a byte of a secret
			err = fmt.Errorf("%q: %w", filepath.Join(path, key), textfile.ErrEncoding)
		}
		return strings.TrimSpace(text), err
	}
	return "", errors.New("unsupported config provider in ${…}: want Kafka's file, directory or environment provider")
}
