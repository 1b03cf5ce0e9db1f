package record

// StageBand describes the sampled Produce requests of a measurement that spent a similar total time in the broker.
type StageBand struct {
	Requests int64 `json:"requests"`
	Records  int64 `json:"records"`
	// MeanNS is the mean time of these records in each stage, in nanoseconds, keyed by the stage's name.
	MeanNS map[string]int64 `json:"mean_ns"`
}

func checkStages(arm string, rep Repetition) error {
	for _, b := range rep.Stages {
		ok := b.Requests > 0 && b.Records > 0
		for _, ns := range b.MeanNS {
			ok = ok && ns >= 0
		}
		if !ok {
			return invalid("arm %s repetition %d: stage band %+v is empty or has a negative time", arm, rep.Number, b)
		}
	}
	return nil
}
