//go:build race

package socket

// The race detector would see neither the buffers of a raw call nor the order between a write and its read.
const raceDetector = true
