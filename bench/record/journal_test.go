package record

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

type journalHead struct{ Whose string }

type journalLine struct{ N int }

// A journal that cannot be rewritten stays unchanged. Resuming a journal drops an incomplete last line and keeps all
// other lines.
func TestJournalGoesOn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "new", "j")
	for n := range 4 {
		if inTheWay := path + ".new"; n == 2 {
			was, _ := os.ReadFile(path)
			if err := os.Mkdir(inTheWay, 0o755); err != nil {
				t.Fatal(err)
			}
			if _, err := StartJournal(path, journalHead{"mine"}, []journalLine{}); err == nil {
				t.Error("StartJournal succeeded although the file cannot be rewritten")
			}
			if is, err := os.ReadFile(path); err != nil || !bytes.Equal(is, was) || os.Remove(inTheWay) != nil {
				t.Errorf("%v, %q, want %q", err, is, was)
			}
		}
		old, _ := os.ReadFile(path)
		head, lines, err := ReadJournal[journalHead, journalLine](old, nil)
		if (err == nil) != (n > 0) || n > 0 && head.Whose != "mine" ||
			!slices.Equal(lines, []journalLine{{0}, {1}, {2}}[:n]) {
			t.Fatalf("%q: %v, %v, %v", old, head, lines, err)
		}
		j, err := StartJournal(path, journalHead{"mine"}, lines)
		if err == nil {
			err = j.Add(journalLine{n})
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := j.WriteString(`{"N":`); err != nil || j.End(n < 3) != nil || j.End(false) != nil {
			t.Fatal(err)
		}
	}
	if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	_, lines, err := ReadJournal[journalHead, journalLine]([]byte("{}\n{\"N\":1}\n{\"M\":2}\n"), nil)
	if err == nil || !strings.HasPrefix(err.Error(), "line 3 of the ledger: ") || len(lines) != 1 {
		t.Errorf("an unknown field: %v, %v", lines, err)
	}
}
