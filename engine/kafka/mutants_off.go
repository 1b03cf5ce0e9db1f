//go:build !mutants

package kafka

// injectRequest and injectBatch are hooks for artificial slowdowns. They do nothing in a production build.
func injectRequest() {}

func injectBatch(int32) {}
