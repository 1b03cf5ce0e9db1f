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
)

// files holds the clients' test programs and dependency lists.
//
//go:embed kcat.sh client.py admin_calls.py requirements.txt Client.java AdminCalls.java pom.xml
//go:embed logins.py sarama.go sarama.mod kafka-go.go kafka-go.mod
//go:embed Tools.java tools-pom.xml WordCount.java streams-pom.xml
var files embed.FS

// client describes a Kafka library, and the command that runs a small test program for it. The program uses the library
// like a typical application, and supports these jobs:
//
//	version                                  print the library's name and version
//	produce BROKERS TOPIC CODEC              send each input line, "KEY VALUE", and print KEY once it is
//	                                         acknowledged; the codec "default" keeps all library defaults
//	consume BROKERS GROUP PROTOCOL TOPIC...  print "TOPIC PARTITION OFFSET KEY VALUE" per record until the input ends
//	quick-consume BROKERS TOPIC              like "consume", with all library defaults
//	admin BROKERS GROUP TOPIC                create the topic, print "NODES SUM-OF-OFFSETS", delete group and topic
//	login [TOPIC RECORDS FILE]...            for each file of librdkafka properties: produce a record every 100 ms,
//	                                         read a record in the file's group, commit, and print "ok" or the error
//
// The programs of strictClients have one more job:
//
//	strict-consume BROKERS GROUP PROTOCOL TOPIC
//
// This job is like "consume", but without automatic commits. The member commits synchronously before it gives up
// partitions. After the input line "commit", it also commits after each poll, until the input line "pause". It exits at
// the first error or lost partition.
type client struct {
	name       string
	needs      *dependencies
	command    []string
	adminCalls []string // the program that checks all admin calls (see adminCheck), or nil
	version    string
	noConsumer string // why group.protocol=consumer is not tested; empty if that protocol is tested
	noAdmin    bool
	drops      int  // number of records that a consumer may lose when it leaves its group
	noAcks     bool // the client's producer does not report acknowledgements
	repeats    bool // the client's producer is not idempotent by default, so it may write duplicates
}

// dependencies describes what a client needs and how to install it.
type dependencies struct {
	programs []string // executables that must already be on the PATH
	dir      string   // the installation directory; empty if there is nothing to install
	files    []string // embedded files that determine the installed versions
	commands [][]string
}

// knownClients returns all clients. Their dependencies are installed below dir.
func knownClients(dir string) ([]*client, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	python, java := filepath.Join(dir, "python"), filepath.Join(dir, "java")
	pip := &dependencies{[]string{"python3"}, python, []string{"requirements.txt"}, [][]string{
		{"python3", "-m", "venv", python},
		{python + "/bin/pip", "install", "--quiet", "--disable-pip-version-check", "-r", dir + "/requirements.txt"},
	}}
	script := []string{python + "/bin/python", dir + "/client.py"}
	return []*client{
		{name: "franz-go", needs: &dependencies{}, command: []string{self, "franz-go"}},
		{name: "kcat", needs: &dependencies{programs: []string{"kcat"}}, command: []string{"sh", dir + "/kcat.sh"},
			noConsumer: "its librdkafka version does not support it", noAdmin: true, noAcks: true,
			drops: 1}, // kcat commits, but does not print, a record that arrives after the stop signal
		{name: "kafka-python", needs: pip, command: append(script[:2:2], "kafka-python"),
			noConsumer: "not supported by the client"},
		{name: "confluent-kafka", needs: pip, command: append(script[:2:2], "confluent-kafka"), repeats: true,
			adminCalls: []string{script[0], dir + "/admin_calls.py"}},
		{name: "java", needs: maven(dir, java, "pom.xml", "Client.java", "AdminCalls.java"),
			command: append(jvm(java), "Client"), adminCalls: append(jvm(java), "AdminCalls")},
	}, nil
}

// goClient returns a Go client that is no dependency of dyno. Its program NAME.go is built with the module NAME.mod.
func goClient(dir, name string) *client {
	target := filepath.Join(dir, name)
	return &client{name: name, command: []string{target + "/client"}, needs: &dependencies{
		[]string{"go"}, target, []string{name + ".go", name + ".mod"}, [][]string{
			{"mkdir", target}, {"cp", target + ".mod", target + "/go.mod"},
			{"env", "GOWORK=off", "go", "-C", target, "build", "-mod=mod", "-o", "client", target + ".go"},
		}}}
}

// maven returns the dependencies of Java programs, which are installed into target. The other files are in dir.
func maven(dir, target, pom string, sources ...string) *dependencies {
	copyJars := "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
	compile := []string{"javac", "-d", target, "-cp", target + "/*"}
	for _, name := range sources {
		compile = append(compile, dir+"/"+name)
	}
	return &dependencies{[]string{"java", "javac", "mvn"}, target, append(sources, pom), [][]string{
		{"mvn", "-q", "-B", "-f", dir + "/" + pom, copyJars, "-DoutputDirectory=" + target}, compile}}
}

// jvm returns the command that runs a class from dir.
func jvm(dir string) []string {
	return []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", dir + "/*:" + dir}
}

// prepare installs the client's dependencies and queries its version.
func (c *client) prepare(ctx context.Context, dir string) error {
	if err := c.needs.install(ctx, dir); err != nil {
		return err
	}
	version, err := output(ctx, append(c.command[:len(c.command):len(c.command)], "version")...)
	c.version = version
	return err
}

var errNotInstalled = errors.New("not installed")

// install installs the dependencies, unless the same versions are already installed.
func (b *dependencies) install(ctx context.Context, dir string) error {
	for _, name := range b.programs {
		if _, err := exec.LookPath(name); err != nil {
			return fmt.Errorf("%s is %w", name, errNotInstalled)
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
		if out, err := output(ctx, command...); err != nil {
			return errors.Join(err, errors.New(lastLines(out)))
		}
	}
	return os.WriteFile(done, want, 0o644)
}

// unpack writes the embedded test programs of the clients into dir.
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
