package sudo

import (
	"errors"
	"os"
	"syscall"
	"testing"
	"time"
)

func TestHandBack(t *testing.T) {
	const uid = 65534
	t.Chdir(t.TempDir())
	if err := errors.Join(os.Mkdir("home", 0o755), os.Chown("home", uid, uid)); err != nil || os.Geteuid() != 0 {
		t.Skip("the test needs root:", err)
	}
	t.Setenv("SUDO_UID", "65534")
	t.Setenv("SUDO_GID", "65534")
	const local = "home/results/local/"
	write := func(name string) error { return os.WriteFile(name, nil, 0o600) }
	if err := errors.Join(os.MkdirAll(local+"run", 0o755), os.Mkdir("system", 0o755),
		write(local+"run/new"), write(local+"old"), write("home/other"), write("system/file"), write("system/linked"),
		os.Chtimes(local+"old", time.Time{}, started.Add(-time.Hour)),
		os.Symlink("../../../system", local+"symlink"), os.Link("system/linked", local+"link"),
		HandBack(local, "system", "home/missing/too")); err != nil {
		t.Fatal(err)
	}
	if HandBack(local+"symlink") == nil {
		t.Error("a path that leaves the user's directory was accepted")
	}
	for name, want := range map[string]uint32{
		"home/results": uid, local: uid, local + "run": uid, local + "run/new": uid,
		local + "old": 0, "home/other": 0, "system": 0, "system/file": 0, "system/linked": 0,
	} {
		var st syscall.Stat_t
		if err := syscall.Stat(name, &st); err != nil || st.Uid != want {
			t.Errorf("%s belongs to user %d, want %d: %v", name, st.Uid, want, err)
		}
	}
}
