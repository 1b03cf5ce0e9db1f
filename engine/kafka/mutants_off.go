//go:build !mutants

package kafka

// injectRequest and injectBatch do nothing in a production build.
func injectRequest() {}

func injectBatch(int32) {}
