package main

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// The clients' programs, and what they need.
//
//go:embed kcat.sh client.py admin_calls.py requirements.txt Client.java AdminCalls.java pom.xml
var files embed.FS

// client is a library, and the command of a program that does these jobs with it as its users do:
//
//	version                                  say its name and version
//	produce BROKERS TOPIC CODEC              send each line of the standard input, "KEY VALUE", and say KEY once it is
//	                                         acknowledged; with the codec "default" all settings are the library's own
//	consume BROKERS GROUP PROTOCOL TOPIC...  say "TOPIC PARTITION OFFSET KEY VALUE" of each record until the input ends
//	admin BROKERS GROUP TOPIC                make the topic, say "NODES SUM-OF-OFFSETS", delete the group and the topic
//
// The programs of strictClients have one more job:
//
//	strict-consume BROKERS GROUP PROTOCOL TOPIC
//
// It is consume without automatic commits. The member commits synchronously before it gives up partitions, and after
// each poll between the input lines "commit" and "pause". It exits at the first error or lost partition.
type client struct {
	name       string
	needs      *toolbox
	command    []string
	adminCalls []string // the command of the program that checks all admin calls (see adminCheck), or nil
	version    string
	noConsumer string // why it has no group.protocol=consumer
	noAdmin    bool
	drops      int  // records that a member may lose as it leaves
	mute       bool // its producer says nothing of acknowledgements
	repeats    bool // its producer is not idempotent unless told so
}

// toolbox is what a client needs.
type toolbox struct {
	programs []string // of the machine
	dir      string   // for all that commands install; "" for nothing
	files    []string // that say what, with versions
	commands [][]string
}

// known are all clients, with what they need below dir.
func known(dir string) ([]*client, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	python, java := filepath.Join(dir, "python"), filepath.Join(dir, "java")
	pip := &toolbox{[]string{"python3"}, python, []string{"requirements.txt"}, [][]string{
		{"python3", "-m", "venv", python},
		{python + "/bin/pip", "install", "--quiet", "--disable-pip-version-check", "-r", dir + "/requirements.txt"},
	}}
	copyJars := "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies"
	javaFiles := []string{"pom.xml", "Client.java", "AdminCalls.java"}
	maven := &toolbox{[]string{"java", "javac", "mvn"}, java, javaFiles, [][]string{
		{"mvn", "-q", "-B", "-f", dir + "/pom.xml", copyJars, "-DoutputDirectory=" + java},
		{"javac", "-d", java, "-cp", java + "/*", dir + "/Client.java", dir + "/AdminCalls.java"},
	}}
	script := []string{python + "/bin/python", dir + "/client.py"}
	jvm := []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", java + "/*:" + java}
	return []*client{
		{name: "franz-go", needs: &toolbox{}, command: []string{self, "franz-go"}},
		{name: "kcat", needs: &toolbox{programs: []string{"kcat"}}, command: []string{"sh", dir + "/kcat.sh"},
			noConsumer: "its librdkafka has none", noAdmin: true, mute: true,
			drops: 1}, // a record that comes after the signal is committed and not printed
		{name: "kafka-python", needs: pip, command: append(script[:2:2], "kafka-python"), noConsumer: "it has none"},
		{name: "confluent-kafka", needs: pip, command: append(script[:2:2], "confluent-kafka"), repeats: true,
			adminCalls: []string{script[0], dir + "/admin_calls.py"}},
		{name: "java", needs: maven, command: slices.Concat(jvm, []string{"Client"}),
			adminCalls: slices.Concat(jvm, []string{"AdminCalls"})},
	}, nil
}

// prepare installs what the client needs, and asks it for its version.
func (c *client) prepare(ctx context.Context, dir string) error {
	if err := c.needs.fill(ctx, dir); err != nil {
		return err
	}
	version, err := output(ctx, append(c.command[:len(c.command):len(c.command)], "version")...)
	c.version = version
	return err
}

// fill installs unless the same was installed before.
func (b *toolbox) fill(ctx context.Context, dir string) error {
	for _, name := range b.programs {
		if _, err := exec.LookPath(name); err != nil {
			return fmt.Errorf("there is no %s", name)
		}
	}
	if b.dir == "" {
		return nil
	}
	var want []byte
	for _, name := range b.files {
		text, err := files.ReadFile(name)
		if err != nil {
			return err
		}
		want = append(want, text...)
	}
	done := b.dir + ".installed"
	if have, err := os.ReadFile(done); err == nil && bytes.Equal(have, want) {
		return nil
	}
	if err := os.RemoveAll(b.dir); err != nil {
		return err
	}
	for _, command := range b.commands {
		if said, err := output(ctx, command...); err != nil {
			return errors.Join(err, errors.New(lastWords(said)))
		}
	}
	return os.WriteFile(done, want, 0o644)
}

// unpack writes the clients' programs into dir.
func unpack(dir string) error {
	list, err := files.ReadDir(".")
	if err != nil {
		return err
	}
	for _, f := range list {
		text, err := files.ReadFile(f.Name())
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, f.Name()), text, 0o644); err != nil {
			return err
		}
	}
	return nil
}
