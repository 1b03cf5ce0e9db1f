package proc

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestReservedAndBoundPortsAreSkipped(t *testing.T) {
	const first = 3000 // other tests use ports from 11,000
	port, release, err := ReservePorts(first, 3)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	other, releaseOther, err := ReservePorts(first, 3)
	if releaseOther(); err != nil || other == port {
		t.Errorf("got port %d with the error %v, want another port than the reserved one", other, err)
	}
	if _, err := FreePorts(first, PortStep+1); !errors.Is(err, ErrStart) {
		t.Errorf("got the error %v for more nodes than a range has ports, want ErrStart", err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if admin := l.Addr().(*net.TCPAddr).Port; PortsFree(admin-2*RaftOffset-2, 3) {
		t.Errorf("the ports count as free, although the last admin port, %d, is bound", admin)
	}
}

func TestAnotherProcessSkipsReservedPorts(t *testing.T) {
	const first, childEnv = 4000, "DYNO_TEST_PRINT_PORT"
	port, release, err := ReservePorts(first, 3)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	line := fmt.Sprintln("port", port)
	if os.Getenv(childEnv) != "" {
		fmt.Print(line)
		return
	}
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), childEnv+"=1")
	if out, err := child.Output(); err != nil || !strings.HasPrefix(string(out), "port ") ||
		strings.HasPrefix(string(out), line) {
		t.Errorf("the child printed %q with the error %v, want another port than %d", out, err, port)
	}
}
