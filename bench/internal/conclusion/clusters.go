package conclusion

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"dyno/bench/record"
)

// Clusters describes the two sides of a comparison of clusters. A takes the place of the base commit, and B takes the
// place of the head commit.
type Clusters struct {
	A        string    `json:"a"` // the bootstrap brokers, and the setting if one cluster was switched
	B        string    `json:"b"`
	Settings []Setting `json:"settings"`
	// Settled describes the load before the first block of runs, for A and then for B. It is shorter if that load was
	// skipped or did not end.
	Settled []Settled `json:"settled,omitempty"`
	// Images is set in a comparison of images, for A and then for B. The fields A and B then name the images.
	Images     []Image     `json:"images,omitempty"`
	Generators *Generators `json:"generators,omitempty"`
}

// Setting is one setting of both clusters. A value that could not be read is Unknown.
type Setting struct {
	Name  string `json:"name"`
	A     string `json:"a"`
	B     string `json:"b"`
	State string `json:"state"` // one of SettingStates
}

// These are the states of a setting. A setting is Unknown if it could not be read on at least one cluster.
const (
	Unequal = "not equal"
	Unknown = "unknown"
	Equal   = "equal"
)

// SettingStates lists the states of a setting in the order in which they are shown.
var SettingStates = []string{Unequal, Unknown, Equal}

// Settled is the outcome of the load that brings a cluster to its steady state.
type Settled struct {
	Steady  bool    `json:"steady"` // false if the time limit ended the load
	Seconds float64 `json:"seconds"`
}

// Kind returns what A and B are: the word cluster or image.
func (c *Clusters) Kind() string {
	if c.Images != nil {
		return "image"
	}
	return "cluster"
}

// With returns the settings that are in the given state.
func (c *Clusters) With(state string) []Setting {
	return slices.DeleteFunc(slices.Clone(c.Settings), func(s Setting) bool { return s.State != state })
}

// Differences returns a line for each setting that is unequal or unknown, and one line that names the equal settings.
func (c *Clusters) Differences() (lines []string) {
	for _, s := range slices.Concat(c.With(Unequal), c.With(Unknown)) {
		lines = append(lines, fmt.Sprintf("%s: %s (A: %s; B: %s)", s.State, s.Name, s.A, s.B))
	}
	if equal := settingNames(c.With(Equal)); equal != "" {
		lines = append(lines, Equal+": "+equal)
	}
	return lines
}

func settingNames(settings []Setting) string {
	var names []string
	for _, s := range settings {
		names = append(names, s.Name)
	}
	return strings.Join(names, ", ")
}

// steadiness says whether both clusters were steady before the first block of runs.
func (c *Clusters) steadiness() (text string, steady bool) {
	if len(c.Settled) < 2 {
		return "the clusters were not loaded until they were steady", false
	}
	var parts []string
	for i, s := range c.Settled {
		word := map[bool]string{true: "steady", false: "still not steady"}[s.Steady]
		parts = append(parts, fmt.Sprintf("%c was %s after %.0f s", 'A'+i, word, s.Seconds))
	}
	return strings.Join(parts, ", and "), c.Settled[0].Steady && c.Settled[1].Steady
}

// control describes how much A differed from itself. The text is empty if the comparison ended before an analysis,
// and for images, whose brokers are restarted instead.
func (v *Verdict) control() (text string, withheld bool) {
	if v.Decision == nil || v.Decision.Look == 0 || v.Clusters.Images != nil {
		return "", false
	}
	var parts []string
	for _, f := range v.Decision.Findings {
		parts = append(parts, fmt.Sprintf("%.1f %% in %s", 100*f.Control, NameOf(f.Metric)))
		withheld = withheld || f.Withheld
	}
	return "A differs from itself by " + strings.Join(parts, ", "), withheld
}

// Conditions returns the lines that qualify a comparison of clusters: the settings, what ran where, the steadiness and
// the control.
func (v *Verdict) Conditions() []string {
	lines := append(v.Clusters.Differences(), v.Clusters.placement()...)
	if v.Clusters.Images == nil {
		steadiness, _ := v.Clusters.steadiness()
		lines = append(lines, "settling: "+steadiness)
	}
	if control, _ := v.control(); control != "" {
		lines = append(lines, "control: "+control)
	}
	return lines
}

// clusterJudgements assesses the settings, the steadiness and the control of a comparison of clusters.
func clusterJudgements(v *Verdict) []Judgement {
	alike := Judgement{record.OK, "Settings equal", settingNames(v.Clusters.Settings)}
	unequal := settingNames(v.Clusters.With(Unequal))
	unknown := settingNames(v.Clusters.With(Unknown))
	switch {
	case len(v.Clusters.Settings) == 0:
		alike = Judgement{record.Unclear, "Settings unknown", "the comparison ended before they were read"}
	case unequal != "":
		alike = Judgement{record.Unclear, "Settings not equal", "A and B differ in " + unequal}
	case unknown != "":
		alike = Judgement{record.Unclear, "Settings partly unknown", "the clusters do not report " + unknown}
	}
	if v.Clusters.Images != nil {
		return append([]Judgement{alike}, v.Clusters.placementJudgements()...)
	}
	text, steady := v.Clusters.steadiness()
	list := []Judgement{alike, {record.Unclear, "Not known to be steady", text}}
	if steady {
		list[1].Result, list[1].Title = record.OK, "Steady before the first block"
	}
	switch text, withheld := v.control(); {
	case withheld:
		list = append(list, Judgement{record.Unclear, "Control too noisy", text})
	case text != "":
		list = append(list, Judgement{record.OK, "Control: A against A", text})
	}
	return append(list, v.Clusters.placementJudgements()...)
}

var sideWord = regexp.MustCompile(`\b(base|head|null-head)\b`)

// Named replaces the words base and head in a text with A and B, if the verdict compares clusters. The arm
// null-head becomes null-A2, because both arms of the control measure A.
func (v *Verdict) Named(text string) string {
	if v.Clusters == nil {
		return text
	}
	return sideWord.ReplaceAllStringFunc(text,
		strings.NewReplacer("base", "A", "head", "B", "null-head", "null-A2").Replace)
}
