// Package labtest provides helpers for the lab's tests: fake brokers and peers that run in the test binary, and small
// Git repositories.
package labtest
