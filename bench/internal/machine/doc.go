// Package machine describes the machine on which a run is measured (environment.go), probes for speed differences that
// the description does not show (probe.go), and waits until the machine is idle (quiet.go). The loopback probe starts
// an echo goroutine and waits for it to exit.
package machine
