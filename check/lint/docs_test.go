package lint_test

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dyno/bench"
	"dyno/bench/counters"
)

// These tests check that the pages, headings, files, results, experiments and counters that the docs name exist.

const index = "docs/README.md"

// pages returns the Markdown files of the manual.
func pages(t *testing.T) []string {
	t.Helper()
	list, err := filepath.Glob("docs/*.md")
	if err != nil || len(list) == 0 {
		t.Fatalf("no pages in docs: %v", err)
	}
	return append(list, "README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "results/README.md", "results/TRIALS.md")
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

var (
	pageLink = regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`)
	resultID = regexp.MustCompile(`\b20[0-9]{6}\.[0-9]{2}-[a-z][a-z-]*[a-z]\b`)
	pageFile = regexp.MustCompile("`(/?[a-z][a-z0-9_./-]*\\.go)\\b")
	docFile  = regexp.MustCompile(`(^|[\s(:])(/?[a-z0-9][a-z0-9_./-]*\.go)\b`)
)

// Every link, result id and Go file name in the docs refers to something that exists. A file name without a directory
// in a doc.go refers to the same package. The index links to every page of the manual.
func TestDocsNameWhatExists(t *testing.T) {
	atRoot(t)
	tr := load(t)
	results := func(where, text string) {
		for _, id := range resultID.FindAllString(text, -1) {
			if !exists("results/" + id) {
				t.Errorf("%s: no result %s", where, id)
			}
		}
	}
	listed := read(t, index)
	for _, page := range pages(t) {
		if path.Dir(page) == "docs" && page != index && !strings.Contains(listed, "("+path.Base(page)+")") {
			t.Errorf("%s has no link to %s: add a row to one of its tables", index, page)
		}
		text := read(t, page)
		results(page, text)
		for _, m := range pageLink.FindAllStringSubmatch(text, -1) {
			if !exists(path.Join(path.Dir(page), m[1])) {
				t.Errorf("%s: no page %s", page, m[1])
			}
		}
		for _, m := range pageFile.FindAllStringSubmatch(text, -1) {
			if !tr.has(m[1]) {
				t.Errorf("%s: no file %s", page, m[1])
			}
		}
	}
	for _, s := range tr.files {
		if path.Base(s.name) != "doc.go" || below(s.dir, "bench/peers") { // its docs cite files of other projects
			continue
		}
		text := s.file.Doc.Text()
		results(s.name, text)
		for _, m := range docFile.FindAllStringSubmatch(text, -1) {
			if !exists(path.Join(s.dir, m[2])) && !(strings.Contains(m[2], "/") && tr.has(m[2])) {
				t.Errorf("%s: no file %s", s.name, m[2])
			}
		}
	}
}

var (
	codeBlock    = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	heading      = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchors = regexp.MustCompile(`[^\pL\pN _-]`)
)

// anchors returns the anchors that GitHub derives from the headings of a page.
func anchors(text string) []string {
	var list []string
	for _, m := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
		list = append(list, strings.ReplaceAll(notInAnchors.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return list
}

// Every link with an anchor leads to a heading.
func TestDocsAnchorsExist(t *testing.T) {
	atRoot(t)
	for _, page := range pages(t) {
		for _, m := range pageLink.FindAllStringSubmatch(read(t, page), -1) {
			target := page
			if m[1] != "" {
				target = path.Join(path.Dir(page), m[1])
			}
			if m[2] != "" && exists(target) && !slices.Contains(anchors(read(t, target)), m[2]) {
				t.Errorf("%s: %s has no heading for #%s", page, target, m[2])
			}
		}
	}
}

// has reports whether the path of some Go file ends in name.
func (tr *tree) has(name string) bool {
	return slices.ContainsFunc(tr.files, func(s source) bool {
		return strings.HasSuffix("/"+s.name, "/"+strings.TrimPrefix(name, "/"))
	})
}

// A doc.go describes the goroutines of its package. The module bench/peers is exempt.
func TestGoroutinesAreDocumented(t *testing.T) {
	atRoot(t)
	tr := load(t)
	docs := make(map[string]string)
	for _, s := range tr.files {
		if path.Base(s.name) == "doc.go" && !below(s.dir, "bench/peers") {
			docs[s.dir] = s.file.Doc.Text()
		}
	}
	for _, s := range tr.files {
		pos := startsGoroutine(s.file)
		if doc, ok := docs[s.dir]; ok && !s.test && pos.IsValid() &&
			!strings.Contains(strings.ToLower(doc), "goroutine") {
			t.Errorf("%s: %s starts a goroutine, but its doc.go mentions none", tr.at(pos), s.dir)
		}
	}
}

var (
	stepRow = regexp.MustCompile(`(?m)^\| ([1-9]) \|.*\| ([^|]*) \|$`)
	quoted  = regexp.MustCompile("`([a-z-]+)`")
)

// Each step of a produced record in ARCHITECTURE.md names an existing experiment or counter that measures the step.
func TestStepsAreMeasured(t *testing.T) {
	atRoot(t)
	known := bench.Experiments()
	for _, c := range counters.Metrics() {
		known = append(known, c.Name)
	}
	text := read(t, "ARCHITECTURE.md")
	_, table, ok := strings.Cut(text, "\n### What a step costs\n")
	if !ok {
		t.Fatal("ARCHITECTURE.md: no table of what a step costs")
	}
	table, _, _ = strings.Cut(table, "\n## ")
	steps, _, _ := strings.Cut(text, "\n### What a step costs\n")
	rows := stepRow.FindAllStringSubmatch(table, -1)
	if want := len(regexp.MustCompile(`(?m)^[1-9]\. \*\*`).FindAllString(steps, -1)); len(rows) != want || want == 0 {
		t.Fatalf("ARCHITECTURE.md: %d steps, of which %d are measured", want, len(rows))
	}
	for _, row := range rows {
		names := quoted.FindAllStringSubmatch(row[2], -1)
		if len(names) == 0 {
			t.Errorf("ARCHITECTURE.md: nothing measures step %s", row[1])
		}
		for _, name := range names {
			if !slices.Contains(known, name[1]) {
				t.Errorf("ARCHITECTURE.md: step %s is measured by %s, which is neither an experiment nor a counter",
					row[1], name[1])
			}
		}
	}
}
