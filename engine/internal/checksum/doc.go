// Package checksum compares the replicas of a partition for `dyno cluster verify`. Handler computes the checksum of a
// local replica on the admin port, and CompareReplicas asks all nodes for their checksums.
package checksum
