package diagnosis

import (
	"fmt"
	"strings"
	"testing"

	"dyno/engine/internal/usage"
)

func TestOwnFilesAreNotBlamedOnOtherPrograms(t *testing.T) {
	f := healthyFacts(t, 2, nil)()
	f.answers[2].Disk.FreeBytes, f.answers[2].Topics[0].Bytes = 9e9, 1
	f.answers[2].Usage = &usage.Report{Disk: usage.Ledger{{Owner: "wal", Bytes: 1}, {Owner: "indexes", Bytes: 989e9}}}
	const want = "files take 989 GB: indexes 989 GB. The file system and files of other programs take 2.0 GB."
	if got := fmt.Sprint(assess(f).Problems); !strings.Contains(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}
