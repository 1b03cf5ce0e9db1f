// Package limiteddisk gives a broker a disk of its own with the limits of a cloud volume. A disk is an ext4 file system
// on a new loop device, whose image is a sparse, unlinked file. Like a network volume, the device has no write cache to
// flush, and an operation moves at most 256 KiB. Creating a disk requires Linux and root.
//
// There are two kinds of disk:
//
//   - The kernel throttles a disk without a latency (throttle.go). Reads and writes each get the limits, in an
//     allowance that is handed out every 100 ms. This is how a container is limited.
//   - A queue disk has one queue and one set of limits for both directions, and can add a latency to each operation
//     (queue.go). Its image is served over FUSE.
//
// Both kinds also limit the writeback of the page cache. A disk may have only a few seconds of dirty pages, so that a
// broker that never syncs reaches its steady state in a short run.
//
// The throttle has two gaps, which a queue disk does not have. With cgroups of version 2, it does not count the file
// system's journal. With version 1 and outside the root cgroup, writeback has an allowance of its own, or no limit if a
// container hides the root cgroup.
//
// The counts in a result cover the measurement window, or the whole repetition if a scenario has no single window.
//
// # Cleanup
//
// All settings belong to the loop device, and disappear when the device is removed. The kernel detaches the device and
// frees the image after the last use. Each disk has a keeper, which is a child process that serves the queue and
// removes the mount and the device when the lab exits for any reason. If the keeper is killed too, Sweep finds the disk
// by its claim, a file in /run/dyno-disks that the lab and the keeper have locked. The loop devices have numbers from
// 7100.
package limiteddisk
