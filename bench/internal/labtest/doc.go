// Package labtest provides helpers for the lab's tests: fake brokers and peers that run in the test binary, small Git
// repositories, and recorded results.
package labtest
