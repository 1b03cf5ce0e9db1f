package conclusion

// These are the time series of the experiment age. Each value covers the time ValueStep.
const (
	SeriesMemory   = "largest_rss"      // the resident memory of the largest node
	SeriesDisk     = "largest_disk_use" // the allocated disk space of the largest node
	SeriesCPU      = "cpu_per_record"   // of all nodes
	SeriesUsualP99 = "usual_p99"        // the median of the p99 values of the step's seconds
	SeriesWorstP99 = "worst_p99"        // the highest of these p99 values
	SeriesRestarts = "restarts_begun"   // the number of nodes that were stopped during the step

	ValueStep = "series_step"
	// ParamMemory is the memory limit of each node in bytes.
	ParamMemory = "memory-bytes"
)

// Growth returns the name of the value that tells how much a series has grown from the middle third of the run to the
// last third.
func Growth(series string) string { return series + "_growth" }
