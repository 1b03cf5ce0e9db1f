package draw

import (
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

func TestTimelineLegendsFitAPhone(t *testing.T) {
	entry := regexp.MustCompile(`<text x="([\d.]+)" y="[\d.]+" text-anchor="start" class="">(w+)</text>`)
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		var panel Plot
		for range 1 + random.IntN(6) {
			name := strings.Repeat("w", 1+random.IntN(30))
			panel.Series = append(panel.Series, Series{Name: name, Line: true, Points: []Point{{Y: 1}, {X: 1, Y: 2}}})
		}
		panel.Fit("", nil, "rate", Linear)
		timeline := Timeline{X: panel.X, Panels: []Plot{panel}}
		narrow, _, _ := strings.Cut(string(timeline.Figure().SVG), "</div>")
		entries := entry.FindAllStringSubmatch(narrow, -1)
		if len(entries) != len(panel.Series) {
			t.Fatalf("seed %d: the legend has %d entries, want %d", seed, len(entries), len(panel.Series))
		}
		for _, match := range entries {
			x, _ := strconv.ParseFloat(match[1], 64)
			if right := x + letterWidth*float64(len(match[2])); right > Width {
				t.Errorf("seed %d: an entry ends at %v, and the chart at %v", seed, right, Width)
			}
		}
	}
}
