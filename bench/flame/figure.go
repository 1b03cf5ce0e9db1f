// Package flame renders CPU profiles as icicle graphs: flame graphs with the root at the top, in which the width of a
// function is its cumulative time.
//
// Figure renders one profile, and Difference renders two profiles as a differential graph. Only Read does I/O. The size
// of a graph is bounded, because frames that are too narrow to see are merged. The text alternative of a graph is a
// table of the functions with the highest flat time.
package flame

import (
	"cmp"
	"fmt"
	"html"
	"html/template"
	"maps"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/google/pprof/profile"

	"dyno/bench/draw"
)

// Side is a CPU profile of one commit, together with the total cost that the profile represents.
type Side struct {
	Name    string
	Profile *profile.Profile
	Cost    float64 // cost of the whole profile in the graph's unit; if 0, the graph shows percentages
}

// Figure renders one profile as a flame graph. The parameter unit names the unit of head.Cost. Error: ErrEmpty.
func Figure(title, unit string, head Side) (draw.Figure, error) {
	if head.Cost <= 0 {
		head.Cost, unit = 100, "%"
	}
	t := draw.Table{Title: "Functions with the highest flat time",
		Head: []string{"function", "flat, " + unit, "cumulative, " + unit}}
	return figure(title, "The width of a function is its time including callees. Highest flat time: ", unit, t,
		packageColours, head)
}

// Difference renders two profiles in one graph. The width of a function is its mean cost in the two profiles. A
// function is red with a plus sign if it costs more in the head profile, and blue with a minus sign if it costs less.
// Costs should be per unit of work, because otherwise every function differs if the amounts of work differ. If either
// cost is missing, the profiles are compared as percentages. Error: ErrEmpty.
func Difference(title, unit string, base, head Side) (draw.Figure, error) {
	if base.Cost <= 0 || head.Cost <= 0 {
		base.Cost = 100
		head.Cost = 100
		unit = "%"
	}
	t := draw.Table{Title: "Functions with the largest change in flat time",
		Head: []string{"function", base.Name + ", flat, " + unit, head.Name, "change", "cumulative change"}}
	text := fmt.Sprintf("The total went from %s to %s %s. Red with a plus: %s costs more. "+
		"Largest changes in flat time: ", draw.Short(base.Cost), draw.Short(head.Cost), unit, head.Name)
	return figure(title, text, unit, t, changeColours, base, head)
}

// figure renders one or two profiles. It adds the functions with the highest flat time to the table, and also names the
// top three in the text description.
func figure(title, text, unit string, t draw.Table, colours []colour, sides ...Side) (draw.Figure, error) {
	p := painter{graph: newGraph(), unit: unit, both: len(sides) > 1}
	for i, s := range sides {
		if err := p.add(s.Profile, i+2-len(sides), s.Cost); err != nil { // a single profile is stored as head
			return draw.Figure{}, fmt.Errorf("%s: %w", s.Name, err)
		}
		p.whole += s.Cost / float64(len(sides))
	}
	var words []string
	for i, f := range p.top() {
		row := []string{f.name}
		if p.both {
			row = append(row, draw.Short(f.self[0]), draw.Short(f.self[1]))
		}
		t.Rows = append(t.Rows, append(row, p.text(f.self), p.text(f.all)))
		if i < 3 {
			words = append(words, fmt.Sprintf("%s %s %s", short(f.name), p.text(f.self), unit))
		}
	}
	f := draw.Figure{Title: title, Wide: true, Data: t, Text: text + strings.Join(words, ", ") + ".",
		Keys: keys(colours)}
	f.SVG = p.paint(f.Title, f.Text)
	return f, nil
}

const (
	topMost   = 25
	framesMax = 1200 // maximum number of frames in a graph
	depthMax  = 60
	// shareMin is the width of the narrowest frame that is drawn, as a fraction of the total. Such a frame is less than
	// two pixels wide on a wide screen.
	shareMin = 0.0015

	width     = 1000 // in SVG units
	rowHeight = 17
)

// frame is one rectangle of the flame graph.
type frame struct {
	name        string
	all         sides
	depth       int
	from, width float64 // fractions of the total width
}

// painter lays out a graph as frames and renders them.
type painter struct {
	*graph
	unit   string
	whole  float64 // mean total cost of the profiles
	both   bool    // true if two profiles are compared
	least  float64 // current minimum frame width, as a fraction of the total
	frames []frame
}

// value returns the number to display: the change if there are two profiles, and the cost otherwise.
func (p *painter) value(v sides) float64 {
	if p.both {
		return v[1] - v[0]
	}
	return v[1]
}

// text formats the value, with a sign if it is a change.
func (p *painter) text(v sides) string {
	sign := ""
	if p.both && p.value(v) > 0 {
		sign = "+"
	}
	return sign + draw.Short(p.value(v))
}

// top returns the functions with the highest flat time, in descending order. If there are two profiles, it ranks the
// functions by their change in flat time.
func (p *painter) top() []*function {
	most := func(f *function) float64 { return math.Abs(p.value(f.self)) }
	out := slices.SortedFunc(maps.Values(p.functions), func(a, b *function) int {
		return cmp.Or(cmp.Compare(most(b), most(a)), cmp.Compare(a.name, b.name))
	})
	out = slices.DeleteFunc(out, func(f *function) bool { return most(f) <= 0 })
	return out[:min(len(out), topMost)]
}

// size returns the width of a node as a fraction of the total.
func (p *painter) size(v sides) float64 {
	if p.both {
		return (v[0] + v[1]) / 2 / p.whole
	}
	return v[1] / p.whole
}

// paint renders the graph as SVG. It doubles the minimum frame width until there are at most framesMax frames.
func (p *painter) paint(title, words string) template.HTML {
	for p.least = shareMin; ; p.least *= 2 {
		p.frames = p.frames[:0]
		p.layOut(p.root, 0, 0)
		if len(p.frames) <= framesMax {
			break
		}
	}
	deepest := 0
	for i := range p.frames {
		deepest = max(deepest, p.frames[i].depth)
	}
	var b strings.Builder
	height := (deepest + 1) * rowHeight
	fmt.Fprintf(&b, `<svg class="chart flame" viewBox="0 0 %d %d" role="img" tabindex="0">`+
		`<title>%s</title><desc>%s</desc><rect class="plot" width="%d" height="%d"/>`,
		width, height, html.EscapeString(title), html.EscapeString(words), width, height)
	for i := range p.frames {
		p.draw(&b, &p.frames[i])
	}
	b.WriteString("</svg>")
	return template.HTML(b.String()) // safe: all text was escaped
}

// layOut adds the frames of a node and its callees. Callees that are too narrow to draw are merged into one frame. The
// merged frame is dropped if it is still too narrow.
func (p *painter) layOut(n *node, depth int, from float64) {
	p.frames = append(p.frames, frame{n.name, n.all, depth, from, p.size(n.all)})
	if depth+1 >= depthMax {
		return
	}
	var rest sides
	count := 0
	for _, name := range slices.Sorted(maps.Keys(n.children)) { // sorted, so that the output is deterministic
		c := n.children[name]
		w := p.size(c.all)
		if w < p.least {
			rest.add(c.all)
			count++
			continue
		}
		p.layOut(c, depth+1, from)
		from += w
	}
	if w := p.size(rest); w >= p.least {
		p.frames = append(p.frames, frame{fmt.Sprintf("(%d small functions)", count), rest, depth + 1, from, w})
	}
}

func (p *painter) draw(b *strings.Builder, f *frame) {
	x := f.from * width
	y := f.depth * rowHeight
	w := f.width * width
	tooltip := fmt.Sprintf("%s: %s %s, %.1f %%", f.name, p.text(f.all), p.unit, 100*f.width)
	label := short(f.name)
	class := packageColour(f.name)
	if p.both {
		tooltip = fmt.Sprintf("%s: from %s to %s %s, %s", f.name, draw.Short(f.all[0]), draw.Short(f.all[1]), p.unit,
			p.text(f.all))
		switch class = changeColour(p.value(f.all) / p.whole); {
		case strings.HasPrefix(class, "more"):
			label = "+ " + label
		case strings.HasPrefix(class, "less"):
			label = "− " + label
		}
	}
	fmt.Fprintf(b, `<g><title>%s</title><rect class="mark frame %s" x="%.1f" y="%d" width="%.1f" height="%d"/>`,
		html.EscapeString(tooltip), class, x, y, max(w-0.4, 0.4), rowHeight-1)
	const letter = 6.4 // approximate width of a letter
	if room := int((w - 4) / letter); room >= 3 {
		if r := []rune(label); len(r) > room {
			label = string(r[:room-1]) + "…"
		}
		fmt.Fprintf(b, `<text x="%.1f" y="%d">%s</text>`, x+3, y+rowHeight-5, html.EscapeString(label))
	}
	b.WriteString("</g>\n")
}

// short returns a function's name without the directory part of its package path.
func short(name string) string {
	if i := strings.IndexAny(name, "[("); i > 0 { // ignore slashes in type arguments
		return path.Base(name[:i]) + name[i:]
	}
	return path.Base(name)
}

type colour struct{ class, name string }

var (
	packageColours = []colour{{"own", "dyno"}, {"disk", "system calls"}, {"go", "Go's runtime"}, {"lib", "libraries"}}
	changeColours  = []colour{{"more3", "+ costs more"}, {"same", "unchanged"}, {"less3", "− costs less"}}
)

// packageColour returns the CSS class for a function's origin: dyno, system calls, the runtime or a library.
func packageColour(name string) string {
	switch root, _, _ := strings.Cut(name, "/"); {
	case root == "dyno" || strings.HasPrefix(name, "main."):
		return "own"
	case strings.Contains(name, "syscall."), strings.HasPrefix(name, "golang.org/x/sys/"):
		return "disk"
	case strings.HasPrefix(name, "runtime."), strings.HasPrefix(name, "internal/runtime"),
		strings.HasPrefix(name, "gc"):
		return "go"
	}
	return "lib"
}

// changeColour returns the CSS class for a change in cost. Increases and decreases each have three shades, for changes
// of at least 0.2 %, 1 % and 4 % of the total.
func changeColour(change float64) string {
	word := "more"
	if change < 0 {
		word = "less"
	}
	for i, least := range []float64{0.04, 0.01, 0.002} {
		if math.Abs(change) >= least {
			return fmt.Sprintf("%s%d", word, 3-i)
		}
	}
	return "same"
}

func keys(colours []colour) []draw.Key {
	var out []draw.Key
	for _, c := range colours {
		out = append(out, draw.NewKey(c.name, `<rect class="frame `+c.class+`" x="4" width="22" height="12"/>`))
	}
	return out
}
