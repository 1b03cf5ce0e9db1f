package fleet

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"time"
	"unicode"
)

const (
	exitTimeout  = 5 * time.Second // time between SIGTERM and SIGKILL
	tailBytesMax = 2048
)

// Command starts one agent that uses its standard input and output.
type Command struct {
	Name string
	Args []string // the program and its arguments
}

// Local returns the commands that start n agents on this machine.
func Local(program string, n int) (commands []Command) {
	for i := range n {
		commands = append(commands, Command{fmt.Sprintf("local-%d", i+1), []string{program, "agent", "--stdio"}})
	}
	return commands
}

// sshHost excludes ssh options, and shell syntax, which ssh could pass to a ProxyCommand.
var sshHost = regexp.MustCompile(`^(ssh://)?(\w[\w.@-]*@)?[\w:\[][\w.:%\[\]-]*$`)

// SSH returns the commands that start an agent on each host. A host that is listed several times gets several agents.
// The program is the path of dyno on the hosts.
func SSH(program string, hosts []string) (commands []Command, err error) {
	seen := map[string]int{}
	for _, host := range hosts {
		if host = strings.TrimSpace(host); !sshHost.MatchString(host) {
			return nil, fmt.Errorf("invalid host %q: want HOST, USER@HOST or ssh://USER@HOST:PORT", host)
		}
		name := strings.TrimPrefix(host, "ssh://")
		seen[name]++
		if seen[name] > 1 {
			name = fmt.Sprintf("%s#%d", name, seen[name])
		}
		commands = append(commands, Command{name, []string{"ssh", "-T", "-o", "BatchMode=yes", "--", host,
			shellQuote(program) + " agent --stdio"}})
	}
	return commands, nil
}

var shellWord = regexp.MustCompile(`^[\w./-]+$`)

func shellQuote(s string) string {
	if shellWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// runCommand runs an agent's process until it exits or ctx ends. The error is never nil, and explains the exit to a
// caller that is still waiting for agents.
func (l *lobby) runCommand(ctx context.Context, c Command, output *tail) error {
	cmd := exec.CommandContext(ctx, c.Args[0], c.Args[1:]...)
	cmd.Stderr = output
	// In its own session the process does not receive the terminal's Ctrl-C, so it can still deliver its measurements.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = exitTimeout
	conn, err := startPiped(cmd)
	if err != nil {
		return fmt.Errorf("failed to start agent %s: %w", c.Name, err)
	}
	l.wg.Go(func() { <-ctx.Done(); _ = conn.Close() })
	p := newPeer(conn, c.Name)
	if hello, err := p.receive(); err == nil {
		if err := l.admit(p, hello); err != nil {
			p.refuse(err)
			_ = cmd.Wait() // the agent only repeats the refusal
			return fmt.Errorf("refused agent %s: %w", c.Name, err)
		}
	}
	_ = cmd.Wait() // the error is in ProcessState
	return fmt.Errorf("agent %s ended before the run (%v): %s", c.Name, cmd.ProcessState,
		cmp.Or(output.String(), "no message"))
}

// startPiped starts cmd and returns its standard input and output. Unlike the pipes of exec.Cmd, they have deadlines
// and stay readable after Wait.
func startPiped(cmd *exec.Cmd) (p pipes, err error) {
	var child pipes
	defer func() { _ = child.Close() }()
	if child.r, p.w, err = os.Pipe(); err == nil {
		p.r, child.w, err = os.Pipe()
	}
	if err == nil {
		cmd.Stdin, cmd.Stdout = child.r, child.w
		err = cmd.Start()
	}
	if err != nil {
		_ = p.Close()
	}
	return p, err
}

// tail keeps the end of a process's standard error.
type tail struct{ text []byte }

func (t *tail) Write(b []byte) (int, error) {
	t.text = append(t.text, b...)
	t.text = t.text[max(0, len(t.text)-tailBytesMax):]
	return len(b), nil
}

// String returns the text as one line without control characters.
func (t *tail) String() string {
	return strings.Join(strings.FieldsFunc(string(t.text), func(r rune) bool { return !unicode.IsPrint(r) }), " ")
}
