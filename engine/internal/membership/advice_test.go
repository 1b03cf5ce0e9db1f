package membership

import (
	"strings"
	"testing"

	"dyno/engine/admin"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/metastore/metatest"
)

// A node cannot know that its directory is worthless, because a wrong address or option leads to the same errors.
func TestNoErrorAdvisesDeletingADirectory(t *testing.T) {
	n := metatest.Start(t, "")
	disk, meta := n.Dir.FS, *n.Dir.Meta()
	_, known := newManager(n, 2).admitted([]answer{{Welcome: admin.Welcome{State: admin.Met}}})
	errs := []error{known, givenUpError(2), n.Meta.ReplacedError("other"), n.Meta.NotMemberError(),
		datadir.Format(disk, "d", meta)}
	_ = disk.RemoveAll("d/" + datadir.WALDir)
	_, withoutWAL := datadir.Open(disk, "d", "", 0)
	_ = disk.MkdirAll("e/" + datadir.PartitionsDir + "/p")
	for i, err := range append(errs, withoutWAL, datadir.Format(disk, "e", meta)) {
		if err == nil || strings.Contains(err.Error(), "delete") {
			t.Errorf("error %d: %v", i, err)
		}
	}
}
