//go:build !mutants

package store

func forced() mutant { return 0 }
