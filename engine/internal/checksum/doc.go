// Package checksum compares the replicas of a partition for `dyno cluster verify`. Handler computes the checksum of a
// local replica on the admin port, and CompareReplicas asks all nodes for their checksums. A partition under compaction
// is compared in parts of 16 MiB, and is reported as not compared if one part changes during five attempts.
package checksum
