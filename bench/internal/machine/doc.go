// Package machine describes the machine on which a run is measured (environment.go). It also probes for speed
// differences that the description does not show (probe.go), and waits until the machine is idle (quiet.go). Its only
// goroutine is the echo server of the loopback probe, which exits before the probe returns.
package machine
