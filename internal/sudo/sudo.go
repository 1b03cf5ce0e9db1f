// Package sudo keeps a run with sudo from leaving files that block the user's later runs.
package sudo

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// timestampSlack covers a file system whose timestamps are coarser than the clock.
const timestampSlack = 2 * time.Second

var started = time.Now().Add(-timestampSlack)

// user is the user who has called sudo.
type user struct{ uid, gid int }

func caller() (u user, ok bool) {
	uid, uidErr := strconv.Atoi(os.Getenv("SUDO_UID"))
	gid, gidErr := strconv.Atoi(os.Getenv("SUDO_GID"))
	parsed := uidErr == nil && gidErr == nil
	return user{uid, gid}, parsed && uid > 0 && os.Geteuid() == 0
}

// Active reports whether another user has started this process as root with sudo.
func Active() bool {
	_, ok := caller()
	return ok
}

// HandBack gives the caller of sudo the files that root has written at or below the given paths since this process
// started, and the new directories that lead to them. It changes files only inside a directory of that user, follows no
// symbolic link out of that directory, and skips files that have a second name. Without sudo, it does nothing.
func HandBack(paths ...string) (err error) {
	u, ok := caller()
	if !ok {
		return nil
	}
	for _, p := range paths {
		if failure := u.receive(p); failure != nil {
			err = errors.Join(err, fmt.Errorf("give %s to user %d: %w", p, u.uid, failure))
		}
	}
	return err
}

func (u user) receive(target string) error {
	target, err := filepath.Abs(target)
	if err != nil {
		return err
	}
	root, below := u.openOwnDir(target)
	if root == nil {
		return nil
	}
	defer func() { _ = root.Close() }()
	for dir := path.Dir(below); dir != "."; dir = path.Dir(dir) {
		err = errors.Join(err, u.receiveFile(root, dir))
	}
	return errors.Join(err, fs.WalkDir(root.FS(), below, func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return unlessMissing(err)
		}
		return u.receiveFile(root, name)
	}))
}

// openOwnDir opens the user's nearest directory at or above an absolute path, and returns the rest of the path. The
// root is nil if there is no such directory.
func (u user) openOwnDir(dir string) (_ *os.Root, below string) {
	for below = "."; dir != "/"; dir, below = path.Dir(dir), path.Join(path.Base(dir), below) {
		root, err := os.OpenRoot(dir)
		if err != nil {
			continue
		}
		if info, err := root.Stat("."); err == nil && int(info.Sys().(*syscall.Stat_t).Uid) == u.uid {
			return root, below
		}
		_ = root.Close()
	}
	return nil, ""
}

func (u user) receiveFile(root *os.Root, name string) error {
	info, err := root.Lstat(name)
	if err != nil {
		return unlessMissing(err)
	}
	st := info.Sys().(*syscall.Stat_t)
	hardLinked := st.Nlink > 1 && !info.IsDir()
	if st.Uid != 0 || info.ModTime().Before(started) || hardLinked {
		return nil
	}
	return unlessMissing(root.Lchown(name, u.uid, u.gid))
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
