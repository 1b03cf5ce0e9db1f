package draw

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

func TestShort(t *testing.T) {
	for v, want := range map[float64]string{
		0: "0", 1: "1", -1.5: "-1.5", 0.05: "0.05", 1.2345: "1.23", 999.4: "999", 999.6: "1000", 1234: "1234",
		12345: "12.3k", 99_960: "100k",
		999_499: "999k", 999_600: "1M", 1_500_000: "1.5M", 2.5e9: "2.5G", 1e-7: "0.0000001", -12345: "-12.3k",
	} {
		if got := Short(v); got != want {
			t.Errorf("%v: %q, want %q", v, got, want)
		}
	}
}

// For any range, an axis covers its values and has a few ordered ticks within its bounds, all with distinct labels.
func TestAxesHoldTheirValues(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	check := func(name string, a Axis, low, high float64) {
		t.Helper()
		for _, v := range []float64{low, high} {
			if s, ok := a.position(v); !ok || s < -1e-9 || s > 1+1e-9 {
				t.Errorf("%s %v to %v: %v is at position %v of %v to %v", name, low, high, v, s, a.From, a.To)
			}
		}
		if len(a.Ticks) < 2 || len(a.Ticks) > 11 {
			t.Errorf("%s %v to %v: %d ticks", name, low, high, len(a.Ticks))
		}
		seen := map[string]bool{}
		for _, tick := range a.Ticks {
			if s, ok := a.position(tick.At); !ok || s < -1e-9 || s > 1+1e-9 || seen[tick.Label] {
				t.Errorf("%s %v to %v: tick %+v at %v", name, low, high, tick, s)
			}
			seen[tick.Label] = true
		}
	}
	for range 2000 {
		low := math.Pow(10, -3+9*r.Float64())
		high := low * (1 + math.Pow(10, -2+5*r.Float64()))
		check("Log", Log("", low, high), low, high)
		check("Linear", Linear("", 0, high), 0, high)
		check("Linear", Linear("", -low, high), -low, high)
	}
	check("Linear", Linear("", 0, 0), 0, 0)
	check("Log", Log("", 5, 5), 5, 5)
	check("Powers", Powers("", 1, 512, 4), 1, 512)
	for _, v := range []float64{0, -1, math.NaN(), math.Inf(1)} {
		if s, ok := Log("", 1, 10).position(v); ok {
			t.Errorf("%v is at position %v of a logarithmic axis", v, s)
		}
	}
}

// parsed checks that an SVG is valid XML, and counts its elements by class.
func parsed(t *testing.T, svg string) map[string]int {
	t.Helper()
	counts := map[string]int{}
	d := xml.NewDecoder(strings.NewReader(svg))
	for {
		tok, err := d.Token()
		if errors.Is(err, io.EOF) {
			return counts
		}
		if err != nil {
			t.Fatalf("%v in\n%s", err, svg)
		}
		if e, ok := tok.(xml.StartElement); ok {
			counts[e.Name.Local]++
			for _, a := range e.Attr {
				if a.Name.Local == "class" {
					for c := range strings.FieldsSeq(a.Value) {
						counts["."+c]++
					}
				}
			}
		}
	}
}

func TestPlot(t *testing.T) {
	p := Plot{Title: "a <b> & c", Text: `say "it"`, X: Linear("s", 0, 3), Y: Log("ms", 1, 100),
		Rules: []Rule{{At: 10, Label: "<wanted>"}}, Series: []Series{
			// 0 cannot be plotted on a log axis
			{Name: "one", Line: true, Dots: true, Points: []Point{{0, 1}, {1, 10}, {2, 0}, {3, 100}}},
			{Hue: 1, Line: true, Points: []Point{{0, 2}, {3, 3}}},
			{Name: "two", Hue: 8, Dots: true, Points: []Point{{1, 5}, {1, 6.126}}},
			{Hue: 2, Line: true, Points: []Point{{1, 5}}},
		}}
	f := p.Figure()
	got := parsed(t, string(f.SVG))
	if got[".mark"] != 3+2+2 || got[".line"] != 2 || // a single point draws no line
		got[".rule"] != 1 || got["title"] != 1 || got["desc"] != 1 {
		t.Errorf("drawn %v", got)
	}
	if strings.Contains(string(f.SVG), "<b>") || strings.Contains(string(f.SVG), "<wanted>") {
		t.Errorf("text was not escaped:\n%s", f.SVG)
	}
	if len(f.Keys) != 2 || f.Keys[0].Name != "one" || f.Keys[1].Name != "two" {
		t.Errorf("legend %v", f.Keys)
	}
	var rows []string
	for _, r := range f.Data.Rows {
		rows = append(rows, strings.Join(r, "|"))
	}
	if want := "0|1|;1|10|5, 6.13;2|0|;3|100|"; strings.Join(rows, ";") != want ||
		strings.Join(f.Data.Head, "|") != "s|one|two" {
		t.Errorf("table %v, want %s", f.Data, want)
	}
}

// Fitted axes cover everything that is drawn, and an empty series is removed.
func TestFit(t *testing.T) {
	p := Plot{Rules: []Rule{{At: -5}},
		Series: []Series{{Name: "none"}, {Points: []Point{{1, 2}, {9, 20}}, Band: []Span{{1, 1, 30}}}}}
	p.Fit("x", Linear, "y", Linear)
	if len(p.Series) != 1 || p.X.From > 1 || p.X.To < 9 || p.Y.From > -5 || p.Y.To < 30 {
		t.Errorf("%d series, %+v, %+v", len(p.Series), p.X, p.Y)
	}
	s := Strip{Rules: []Rule{{At: 1}}, Rows: []Row{{Low: 0, Mid: 3, High: 4, Dots: []float64{5}, Wanted: 400}}}
	if s.Fit("x", Log); s.X.From > 1 || s.X.From <= 0 || s.X.To < 400 {
		t.Errorf("%+v", s.X)
	}
}

// Larger X values are drawn further right, and larger Y values higher. The outline of a band follows its lower ends and
// returns along its upper ends, skipping spans that cannot be plotted. A single span draws no band. Bands are behind
// all lines.
func TestBand(t *testing.T) {
	p := Plot{X: Linear("", 0, 10), Y: Log("", 1, 100), Series: []Series{
		{Line: true, Points: []Point{{1, 1}, {9, 10}}}, // along the lower ends
		{Hue: 1, Band: []Span{{1, 1, 10}, {5, 0, 10}, {9, 10, 100}}},
		{Hue: 2, Band: []Span{{1, 1, 10}}},
	}}
	svg := string(p.Figure().SVG)
	if got := parsed(t, svg); got[".band"] != 1 {
		t.Fatalf("%d bands", got[".band"])
	}
	if strings.Index(svg, "band") > strings.Index(svg, "mark line") {
		t.Error("the band hides a line")
	}
	d := regexp.MustCompile(`class="mark band f1" d="M([\d.]+) ([\d.]+)L([\d.]+) ([\d.]+)` +
		`L([\d.]+) ([\d.]+)L([\d.]+) ([\d.]+)z"`).FindStringSubmatch(svg)
	if d == nil {
		t.Fatalf("no band of four corners in\n%s", svg)
	}
	n := func(i int) float64 { v, _ := strconv.ParseFloat(d[i], 64); return v }
	if n(1) != n(7) || n(3) != n(5) || n(1) >= n(3) || n(2) <= n(8) || n(4) <= n(6) || n(2) <= n(4) {
		t.Errorf("corners %v", d[1:])
	}
	line := fmt.Sprintf(`class="mark line c0" d="M%s %sL%s %s"`, d[1], d[2], d[3], d[4])
	if !strings.Contains(svg, line) {
		t.Errorf("no %s in\n%s", line, svg)
	}
}

func TestStrip(t *testing.T) {
	p := Strip{Title: "t", Text: "w", X: Linear("", 0, 100), Rules: []Rule{{At: 50, Label: "half"}}, Wanted: "claimed",
		Rows: []Row{
			{Name: "a", Dots: []float64{10, 20, 30}, Low: 10, Mid: 20, High: 30, Note: "20 (10 to 30)", Wanted: 70},
			{Name: "b", Hue: 9, Dots: []float64{40}, Low: 40, Mid: 40, High: 40},
		}}
	f := p.Figure()
	got := parsed(t, string(f.SVG))
	if got[".ring"] != 4 || got[".span"] != 1 || got[".mark"] != 4+1+2 || got[".rule"] != 1+2+1 {
		t.Errorf("drawn %v", got)
	}
	if len(f.Keys) != 3 || f.Keys[2].Name != "claimed" {
		t.Errorf("legend %v", f.Keys)
	}
	if r := strings.Join(f.Data.Rows[0], "|"); r != "a|20|10|30|10, 20, 30" {
		t.Errorf("table %s", r)
	}
	if got := shorten("a long name", 6); got != "a lon…" {
		t.Errorf("shortened %q", got)
	}
}

// The side that meets the target is shaded, and both the target and the measured value are inside the chart.
func TestSmall(t *testing.T) {
	side := regexp.MustCompile(`class="side" d="M([\d.]+) 0H([\d.]+)V`)
	for _, least := range []bool{true, false} {
		svg := string(Small("t", 2, 3, 4, 1, least))
		parsed(t, svg)
		found := side.FindStringSubmatch(svg)
		if found == nil || least && (found[1] != "8.0" || found[2] != "150") ||
			!least && (found[1] != "0" || found[2] != "8.0") {
			t.Errorf("least %v: %v in\n%s", least, found, svg)
		}
	}
	if svg := string(Small("t", 5, 5, 5, 5, true)); strings.Contains(svg, "NaN") {
		t.Errorf("one value:\n%s", svg)
	}
}
