// Package machine describes the machine on which a run is measured (environment.go). It also probes for speed
// differences that the description does not show (speed_probes.go), and waits until the machine is idle
// (wait_until_idle.go). Its only goroutine is the echo server of the loopback probe, which exits before the probe
// returns.
package machine
