// Package paging splits a long list across several Kafka requests. A node accepts at most 2 MiB in a request that
// carries no records.
package paging

import "iter"

const (
	// bytesMax leaves room for the fixed fields of each item, which callers need not count. It also keeps a commit of
	// offsets within one record batch of the default size.
	bytesMax = 512 << 10
	// itemsMax limits the size of a response, and the time that the broker needs for it.
	itemsMax = 1000
	// PartitionBytes is an upper bound on the fixed fields that a request has for each partition of a topic.
	PartitionBytes = 32
)

// Split returns consecutive parts of a list, each of which fits into one request. The callback returns the size of an
// item's strings and lists. No part is empty, which matters because many requests read an empty list as "all".
func Split[T any](list []T, size func(T) int) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		for rest := list; len(rest) > 0; {
			n := 1
			for bytes := size(rest[0]); n < min(len(rest), itemsMax); n++ {
				bytes += size(rest[n])
				if bytes > bytesMax {
					break
				}
			}
			if !yield(rest[:n:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// Names is Split for a list of names.
func Names(list []string) iter.Seq[[]string] {
	return Split(list, func(name string) int { return len(name) })
}
