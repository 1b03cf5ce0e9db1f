// Command shipped checks that a node does the same work in each environment that dyno is shipped for.
//
// `make test-shipped` builds the Debian package of HEAD, and boot.sh runs this command in a virtual machine with
// Debian, systemd and cgroups of version 2. That needs root, QEMU, mmdebstrap and an amd64 machine. The command formats
// a disk and installs a service, so it must run nowhere else.
//
// In each environment, one node stores the same records, restarts, and serves them from a cold and from a warm page
// cache. Every record is verified. The node must be healthy, have no unexpected fallback, log each fallback once, and
// find its memory limit. The bytes that it charges to the disk and its failed system calls must be within 5 % of the
// plain run, or differ by at most one record's bytes or one call per 100 records. No time is compared.
//
// The restrictions come from the shipped files: systemd runs the package's unit, and Podman builds the Dockerfile and
// runs the container of dyno.yaml. The suite only adds smallWAL to their configurations, and leaves out the peers.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

func main() {
	disposable := flag.Bool("this-machine-is-disposable", false, "allow the command to erase "+dataDevice)
	flag.Parse()
	if !*disposable {
		fmt.Println("This command runs only in the virtual machine of make test-shipped.")
		os.Exit(2)
	}
	if err := runSuite(flag.Args()); err != nil {
		fmt.Println("FAIL:", err)
		os.Exit(1)
	}
	fmt.Println("PASS")
}

// runSuite compares the named environments, or all environments, with the plain run.
func runSuite(names []string) error {
	all, err := environments()
	if err != nil {
		return err
	}
	for _, name := range names {
		if !slices.ContainsFunc(all, func(e environment) bool { return e.name == name }) {
			return fmt.Errorf("select the environment %q: there is no such environment", name)
		}
	}
	versions, err := shell("dpkg --unpack package/*.deb >/dev/null; dyno --version; uname -sr; " +
		"dpkg-query --show systemd podman")
	if err != nil {
		return err
	}
	fmt.Print(versions)
	plain, err := measure(all[0])
	if err != nil {
		return fmt.Errorf("plain: %w", err)
	}
	var failed []string
	for _, e := range all[1:] {
		if len(names) > 0 && !slices.Contains(names, e.name) {
			continue
		}
		got, err := measure(e)
		if err == nil {
			err = got.compare(plain)
		}
		if err != nil {
			fmt.Println("  failed:", err)
			failed = append(failed, e.name)
		}
	}
	if len(failed) > 0 {
		return errors.New(strings.Join(failed, ", "))
	}
	return nil
}

// shell runs a script and returns its output.
func shell(script string) (string, error) {
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("run %s: %w: %s", script, err, out)
	}
	return string(out), nil
}

func run(script string) error {
	_, err := shell(script)
	return err
}

// quote makes a text one word of a script.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
