//go:build seeded

// This empty assembly file lets seeded.go declare a function without a body.
