package build

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestWithSudo(t *testing.T) {
	const uid = 65534
	r := newToy(t)
	objects := r.Dir + "/.git/objects/"
	if err := os.Chown(objects, uid, uid); err != nil || os.Geteuid() != 0 {
		t.Skip("the test needs root:", err)
	}
	t.Setenv("SUDO_UID", "65534")
	t.Setenv("SUDO_GID", "65534")
	r.Write("new.go", "new\n")
	hash := r.snapshot().Hash
	for _, name := range []string{hash[:2], hash[:2] + "/" + hash[2:]} {
		var st syscall.Stat_t
		if err := syscall.Stat(objects+name, &st); err != nil || st.Uid != uid {
			t.Errorf("%s belongs to user %d: %v", name, st.Uid, err)
		}
	}
	t.Setenv("PATH", t.TempDir())
	_, err := runTool(t.Context(), r.Dir, nil, "go", "version")
	if !errors.Is(err, ErrTool) || !strings.Contains(err.Error(), "sudo env") {
		t.Error("the error does not name the remedy:", err)
	}
}
