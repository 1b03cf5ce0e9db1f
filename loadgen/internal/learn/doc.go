// Package learn derives a workload file from the records that existing topics hold. It only reads: it joins no group,
// commits no offset and creates no topic. Of a record it keeps the sizes, the timestamp and a hash of the key, and the
// file holds only statistics of these.
//
// Run works in five steps.
//
//  1. ListOffsets by timestamp finds the period, and counts each partition's offsets in each step of the period. These
//     counts give the rate curve and the weights (period.go). A few fetches check the records at which the period
//     starts and ends, because their timestamps can be wrong (timeline.go).
//  2. The committed offsets of all groups give the number of groups that read each topic (groups.go).
//  3. Fetch requests read a sample of the period's offsets (sample.go). The sample gives the sizes (sizes.go), the keys
//     (keys.go), the batches and the share of transaction markers. It also shows whether the timestamps of step 1 can
//     be trusted (rate.go).
//  4. The load generator's own code produces records for the model (model.go). Bisection finds the linger and the
//     compressibility at which these records form batches like those of the source (calibrate.go).
//  5. The file is written with a note for each property that the model does not reproduce (file.go).
//
// Every connection reads through one meter, which enforces the limit on the bytes received (meter.go). The sampler
// starts a few goroutines at a time, one for each probe, and waits for them before it starts more.
package learn
