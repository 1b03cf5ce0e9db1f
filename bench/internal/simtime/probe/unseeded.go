//go:build !seeded

package main

import "errors"

func startRuntime(uint64, int, func(since int64, cause int, lock bool) int) *int {
	must(errors.New("the probe was built without the runtime overlay"))
	return nil
}
