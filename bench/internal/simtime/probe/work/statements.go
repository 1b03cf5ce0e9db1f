package work

// tally sums the coverage counters of each function. The counters of a function that has been called follow three
// words: their number, the number of the package plus one, and the number of the function. The words of other functions
// are zero.
type tally struct {
	functions      [][]function
	counters, seen []uint32
	weights        []weight    // for each word
	called         []*function // in the order in which update has found them
	statements     []int64     // for each of called
}

// weight says what a word of the counters stands for.
type weight struct {
	statements uint32 // 0 if the word is not counted
	function   int32  // an index of tally.called
	known      bool
}

func newTally(functions [][]function) *tally {
	counters := coverageCounters()
	return &tally{functions: functions, counters: counters, seen: make([]uint32, len(counters)),
		weights: make([]weight, len(counters))}
}

// update adds the statements since its last call. It calls no library, whose statements would count.
func (t *tally) update() {
	const words = 128 // few counters change between two calls, so they are compared in chunks
	for from := 0; from < len(t.counters); from += words {
		to := min(from+words, len(t.counters))
		if to-from == words && *(*[words]uint32)(t.counters[from:]) == *(*[words]uint32)(t.seen[from:]) {
			continue
		}
		for i := from; i < to; i++ {
			n := t.counters[i] - t.seen[i]
			if n > 0 && !t.weights[i].known {
				t.addFunction(i)
			}
			if w := t.weights[i]; w.statements > 0 {
				t.statements[w.function] += int64(n) * int64(w.statements)
			}
			t.seen[i] += n
		}
	}
}

// addFunction fills in the weights of the function whose words begin at the given index.
func (t *tally) addFunction(first int) {
	const header = 3
	weights := t.weights[first:][:header+t.counters[first]]
	for i := range weights {
		weights[i].known = true
	}
	pkg := int32(t.counters[first+1])
	if pkg <= 0 || t.functions[pkg-1][t.counters[first+2]].statements == nil {
		return
	}
	f := &t.functions[pkg-1][t.counters[first+2]]
	f.counters = t.counters[first+header:][:len(f.statements)]
	for block, statements := range f.statements {
		weights[header+block] = weight{statements, int32(len(t.called)), true}
	}
	t.called, t.statements = append(t.called, f), append(t.statements, 0)
}
