package gate

// Verdict is the gate's conclusion, such as PASS or FAIL, about a whole comparison or about one metric.
type Verdict string

const (
	Pass         Verdict = "PASS"         // no metric regressed beyond its limit
	Fail         Verdict = "FAIL"         // a metric regressed, and a retest confirmed the regression
	Inconclusive Verdict = "INCONCLUSIVE" // the runs that the rule allows were not enough for PASS or FAIL
	Unmeasurable Verdict = "UNMEASURABLE" // the measurements are not usable
	Continue     Verdict = "CONTINUE"     // no verdict yet, see Decision.Need

	// These verdicts apply only to individual metrics:
	Improved    Verdict = "IMPROVED"    // better than the baseline, which should be updated
	Waived      Verdict = "WAIVED"      // worse, but a waiver temporarily allows the increase
	Advisory    Verdict = "ADVISORY"    // reported but not judged; see Row.Note and Report.Notes
	Quarantined Verdict = "QUARANTINED" // not judged, because the count differs between identical runs
)

// Exit returns the process exit code for the verdict. CONTINUE means that the comparison was stopped before it reached
// a verdict, so it has code 2, like INCONCLUSIVE.
func (v Verdict) Exit() int {
	switch v {
	case Pass:
		return 0
	case Fail:
		return 1
	case Unmeasurable:
		return 3
	}
	return 2
}
