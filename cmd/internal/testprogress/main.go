// Command testprogress runs a `go test -json` command, and prints the result of each package as soon as the package
// ends. Plain `go test` prints results in the order of its arguments, so one slow package hides all progress.
// `make test` runs it.
//
//	testprogress go test -json ./...
//
// The output of a test is printed only if the test fails or does not end. The exit code is 0 only if the command's is.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

// silenceMax is the longest time without a line of output.
const silenceMax = 20 * time.Second

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: testprogress go test -json PACKAGE...")
		os.Exit(2)
	}
	if err := run(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "the tests failed:", err)
		os.Exit(1)
	}
}

func run(command []string, w io.Writer) error {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	follow(events, w)
	return cmd.Wait()
}

// event is a line of `go test -json`; see `go doc test2json`.
type event struct{ Action, Package, Test, Output string }

// printer turns events into lines of progress.
type printer struct {
	w       io.Writer
	start   time.Time
	silence *time.Timer
	// running holds the output of each running package, by test. The output outside any test has the key "".
	running map[string]map[string][]byte
	passed  int
	failed  []string
}

// follow prints the progress until the events end.
func follow(events io.Reader, w io.Writer) {
	lines := make(chan []byte)
	var reader sync.WaitGroup
	defer reader.Wait()
	reader.Go(func() {
		defer close(lines)
		for r := bufio.NewReader(events); ; {
			line, err := r.ReadBytes('\n')
			lines <- line
			if err != nil {
				return
			}
		}
	})
	p := &printer{w: w, start: time.Now(), silence: time.NewTimer(silenceMax), running: map[string]map[string][]byte{}}
	for {
		select {
		case line, more := <-lines:
			if !more {
				p.say(fmt.Sprintf("%d packages passed, %d failed", p.passed, len(p.failed)), p.failed...)
				return
			}
			p.handle(line)
		case <-p.silence.C:
			if len(p.running) == 0 {
				p.say("compiling")
			} else {
				p.say("running", slices.Sorted(maps.Keys(p.running))...)
			}
		}
	}
}

// say prints the elapsed time, a text and a list of packages.
func (p *printer) say(text string, packages ...string) {
	if len(packages) > 0 {
		text += ": " + strings.Join(packages, " ")
	}
	fmt.Fprintf(p.w, "%4.0fs  %s\n", time.Since(p.start).Seconds(), text)
	p.silence.Reset(silenceMax)
}

func (p *printer) handle(line []byte) {
	var e event
	if json.Unmarshal(line, &e) != nil {
		e.Output = string(line)
	}
	if e.Package == "" { // The compiler's errors have no package.
		fmt.Fprint(p.w, e.Output)
		return
	}
	if p.running[e.Package] == nil {
		p.running[e.Package] = map[string][]byte{}
	}
	output := p.running[e.Package]
	switch ended := e.Action == "pass" || e.Action == "skip" || e.Action == "fail"; {
	case !ended && !strings.HasPrefix(e.Output, "=== "):
		output[e.Test] = append(output[e.Test], e.Output...)
	case ended && e.Test == "":
		p.endPackage(e, output)
	case ended && e.Action != "fail" && !hasPanic(output[e.Test]):
		delete(output, e.Test)
	}
}

// hasPanic reports whether a test's output includes a panic. go test attributes the panic of a timeout to the test that
// has printed last, which may have passed.
func hasPanic(output []byte) bool { return bytes.Contains(output, []byte("\npanic: ")) }

func (p *printer) endPackage(e event, output map[string][]byte) {
	delete(p.running, e.Package)
	own := strings.TrimSpace(string(output[""]))
	last := strings.LastIndexByte(own, '\n') + 1 // The last line is the package's result.
	delete(output, "")
	switch e.Action {
	case "skip": // The package has no tests.
		return
	case "pass":
		p.passed++
	case "fail":
		p.failed = append(p.failed, e.Package)
		for _, test := range slices.Sorted(maps.Keys(output)) {
			fmt.Fprintf(p.w, "%s", output[test])
		}
		fmt.Fprint(p.w, own[:last])
	}
	p.say(own[last:])
}
