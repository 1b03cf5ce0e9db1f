// Package shape describes how a load varies: the sizes of its values, its rate over time, and the shares of its topics
// and partitions. Each shape has one text form, which flags and workload files share. A shape never changes after it
// has been parsed.
package shape

import (
	"fmt"
	"strconv"
	"strings"
)

// itemsMax limits the items of a list.
const itemsMax = 100_000

// items splits a list at its commas. It rejects a number such as 1,000, which would be read as two items.
func items(text string) ([]string, error) {
	list := strings.Split(text, ",")
	if len(list) > itemsMax {
		return nil, fmt.Errorf("the list has %d items, more than the limit of %d", len(list), itemsMax)
	}
	for i, item := range list {
		list[i] = strings.TrimSpace(item)
		if list[i] == "" {
			return nil, fmt.Errorf("item %d of the list is empty", i+1)
		}
		looksLikeThousands := len(list[i]) == 3 && list[i][0] == '0' && list[i][1] != '.'
		if i > 0 && looksLikeThousands {
			return nil, fmt.Errorf("%s,%s: a comma separates items, so write numbers without commas", list[i-1],
				list[i])
		}
	}
	return list, nil
}

// number parses a number that is not negative. It accepts underscores between digits.
func number(text string) (float64, bool) {
	v, err := strconv.ParseFloat(strings.ReplaceAll(strings.TrimSpace(text), "_", ""), 64)
	return v, err == nil && v >= 0 && v <= 1e15
}

// weight parses a weight, which may be written as a percentage.
func weight(text string) (float64, error) {
	v, ok := number(strings.TrimSuffix(strings.TrimSpace(text), "%"))
	if !ok {
		return 0, fmt.Errorf("weight %q: want a number of at least 0", text)
	}
	return v, nil
}

// Spaced returns the nth element of a sequence in [0, 1). Any run of consecutive elements covers that range evenly, so
// even a short load has the shares that its weights ask for.
func Spaced(n uint64) float64 { return float64(n*0x9e3779b97f4a7c15>>11) / (1 << 53) }
