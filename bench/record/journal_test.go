package record

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

type journalHead struct{ Whose string }

type journalLine struct{ N int }

// startJournal starts a journal with the given lines in a directory that does not exist yet.
func startJournal(t *testing.T, lines ...journalLine) *Journal {
	t.Helper()
	j, err := StartJournal(filepath.Join(t.TempDir(), "new", "j"), journalHead{"mine"}, lines)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = j.End(true) })
	return j
}

// wantJournal checks the header and the lines of a file that startJournal has created.
func wantJournal(t *testing.T, path string, want ...journalLine) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	head, lines, err := ReadJournal[journalHead, journalLine](text, nil)
	if err != nil || head.Whose != "mine" || !slices.Equal(lines, want) {
		t.Fatalf("read %q: got %v and %v with the error %v, want {mine} and %v", text, head, lines, err, want)
	}
}

func TestResumedJournalDropsIncompleteLine(t *testing.T) {
	j := startJournal(t, journalLine{0})
	if _, err := j.WriteString(`{"N":`); err != nil {
		t.Fatal(err)
	}
	if err := j.End(true); err != nil {
		t.Fatal(err)
	}
	wantJournal(t, j.Name(), journalLine{0})

	j, err := StartJournal(j.Name(), journalHead{"mine"}, []journalLine{{0}})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(j.Add(journalLine{1}), j.End(true)); err != nil {
		t.Fatal(err)
	}
	wantJournal(t, j.Name(), journalLine{0}, journalLine{1})
}

func TestFailedRewriteKeepsJournal(t *testing.T) {
	path := startJournal(t, journalLine{0}).Name()
	if err := os.Mkdir(path+".new", 0o755); err != nil { // blocks the temporary file
		t.Fatal(err)
	}
	if _, err := StartJournal(path, journalHead{"other"}, []journalLine{}); err == nil {
		t.Error("StartJournal succeeded although the file cannot be rewritten")
	}
	wantJournal(t, path, journalLine{0})
}

func TestOnlyFirstEndOfJournalCounts(t *testing.T) {
	for keep, want := range map[bool]int{true: 1, false: 0} {
		j := startJournal(t)
		if err := errors.Join(j.End(keep), j.End(false)); err != nil {
			t.Fatal(err)
		}
		if left, err := os.ReadDir(filepath.Dir(j.Name())); err != nil || len(left) != want {
			t.Errorf("End(%v) left %v with the error %v, want %d files", keep, left, err, want)
		}
	}
}

func TestInvalidJournalIsRejected(t *testing.T) {
	for _, c := range []struct {
		text, want string
		lines      int
	}{
		{"", "the ledger file is empty", 0},
		{"{}\n{\"N\":1}\n{\"M\":2}\n", "line 3 of the ledger: ", 1},
	} {
		_, lines, err := ReadJournal[journalHead, journalLine]([]byte(c.text), nil)
		if err == nil || !strings.HasPrefix(err.Error(), c.want) || len(lines) != c.lines {
			t.Errorf("read %q: got %v with the error %v, want %d lines and %q", c.text, lines, err, c.lines, c.want)
		}
	}
}
