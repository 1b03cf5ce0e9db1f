// Package learn derives a workload file from the records that existing topics hold. It only reads: it joins no group,
// commits no offset and creates no topic. Of a record it keeps the sizes, the timestamp and a hash of the key, and the
// file holds only statistics of these.
//
// Run works in five steps.
//
//  1. ListOffsets by timestamp finds the period, and counts each partition's offsets in each step of the period. These
//     counts give the rate curve and the weights (period.go). A few fetches check the records at which the period
//     starts and ends, because their timestamps can be wrong (timeline.go). A topic with a wrong clock is left out
//     (clocks.go). Further searches find short bursts within the steps (bursts.go).
//  2. The topics' configs are read (configs.go), and the groups that read each topic actively are counted (groups.go).
//  3. Fetch requests read a sample of the period's offsets, and some more offsets of each rare topic (sample.go). The
//     sample gives each topic's sizes (sizes.go), keys (keys.go), batches and share of transaction markers. It also
//     shows whether the timestamps of step 1 can be trusted (rate.go).
//  4. The load generator's own code produces records for the model (model.go, topics.go). Bisection finds the linger
//     and the compressibilities at which these records form batches like those of the source (calibrate.go).
//  5. The file is written (file.go). It lists each property that the model does not reproduce, and each property that
//     was not measured (report.go).
//
// A few wrong timestamps are replaced by those of their neighbours. A wrong time of the first or last record passes for
// idleness if it is in order and in the past. An idle start counts in the rate if a partition has earlier records.
//
// The period ends with the newest record, even if its timestamp is old. If such a topic grows, its growth gives the
// rate. On a compacted topic, the sizes and keys are those of the remaining records. If all topics are empty, no file
// is written. A request is retried for up to 20 s.
//
// Every connection reads through one meter, which enforces the limit on the bytes received (meter.go). The sampler
// starts a few goroutines at a time, one for each probe, and waits for them before it starts more.
package learn
