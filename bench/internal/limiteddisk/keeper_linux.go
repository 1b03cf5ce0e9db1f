package limiteddisk

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"dyno/internal/proc"

	"golang.org/x/sys/unix"
)

const (
	// keeperVariable is set in the environment of a keeper.
	keeperVariable = "DYNO_DISK_KEEPER"
	// keeperNice lets a queue answer on time while the brokers and the load generator keep the CPUs busy.
	keeperNice = -15
	// A keeper inherits these file descriptors.
	claimFD, imageFD = 3, 4
)

// assignment is the lab's first message to a keeper. Each further message is a Limits for the queue. The keeper answers
// each message with the text of an error, or with "".
type assignment struct {
	Device int
	Queue  bool
}

// IsKeeper reports whether this process was started as the keeper of a disk, and must call Keep.
func IsKeeper() bool { return os.Getenv(keeperVariable) != "" }

// Keep is the main function of a keeper. It removes the disk and returns when its input ends. It takes no context,
// because the brokers need their disks until they have exited. The caller must catch SIGPIPE.
func Keep(in io.Reader, out io.Writer) error {
	syscall.CloseOnExec(claimFD)
	syscall.CloseOnExec(imageFD)
	messages, answers := json.NewDecoder(in), json.NewEncoder(out)
	var a assignment
	if err := messages.Decode(&a); err != nil {
		return fmt.Errorf("read the keeper's assignment: %w", err)
	}
	c := &claim{a.Device, os.NewFile(claimFD, "claim")}
	q := &queue{}
	answer := ""
	if a.Queue {
		_ = unix.Setpriority(unix.PRIO_PGRP, 0, keeperNice) // The queue also works at the normal priority.
		if err := serveQueue(c.mountPoint(), os.NewFile(imageFD, "image"), q); err != nil {
			answer = err.Error()
		}
	}
	for l := (Limits{}); answers.Encode(answer) == nil && messages.Decode(&l) == nil; {
		q.set(l)
	}
	q.set(Limits{})
	return c.release(releaseTimeout)
}

// keeper is the lab's connection to a keeper process.
type keeper struct {
	*proc.Process
	in      io.WriteCloser
	out     *os.File
	answers *json.Decoder
}

func startKeeper(argv []string, c *claim, image *os.File) (_ *keeper, err error) {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env, cmd.ExtraFiles = append(os.Environ(), keeperVariable+"=1"), []*os.File{c.file, image}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // The keeper must outlive the lab.
	k := &keeper{}
	out, childOut, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer childOut.Close()
	cmd.Stdout = childOut
	k.out = out
	k.answers = json.NewDecoder(out)
	if k.in, err = cmd.StdinPipe(); err == nil {
		k.Process, err = proc.Launch("the keeper of the disk", cmd)
	}
	if err != nil {
		return nil, errors.Join(err, out.Close())
	}
	return k, nil
}

// tell sends a message and waits for the answer.
func (k *keeper) tell(message any) error {
	var answer string
	err := errors.Join(k.out.SetReadDeadline(time.Now().Add(releaseTimeout)), json.NewEncoder(k.in).Encode(message))
	if err == nil {
		err = k.answers.Decode(&answer)
	}
	switch {
	case err != nil:
		return fmt.Errorf("%s does not answer: %w; %s", k.Name, err, k.LastWords())
	case answer != "":
		return errors.New(answer)
	}
	return nil
}

// stop makes the keeper remove the disk, and waits until the keeper has exited.
func (k *keeper) stop() {
	_ = k.in.Close()
	<-k.Exited
	_ = k.out.Close()
}
