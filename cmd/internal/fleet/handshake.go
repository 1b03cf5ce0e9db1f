package fleet

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"time"
	"unicode/utf8"
)

const (
	pingEvery = time.Second
	// answerTimeout limits a handshake, and the wait for the answer to a ping.
	answerTimeout = 20 * time.Second
	// messagePrefix starts each message. Other lines are skipped, because a remote login shell may print a greeting.
	messagePrefix = "dyno-agent "
)

// message is one line of the exchange before a run. A ping and its answer are empty messages. All builds must be able
// to read the fields Build and Refusal, so that a mismatch can be reported.
type message struct {
	Name    string `json:"name,omitempty"`    // from the agent, in its first message
	Build   string `json:"build,omitempty"`   // from the agent, in its first message
	Refusal string `json:"refusal,omitempty"` // from the coordinator: why the agent must exit
	Start   bool   `json:"start,omitempty"`   // from the coordinator: the connection now carries runs; see channel
}

// stream is a TLS connection or a pair of pipes.
type stream interface {
	io.ReadWriteCloser
	SetDeadline(time.Time) error
}

// peer is the other end of a connection between an agent and the coordinator.
type peer struct {
	stream
	in   *bufio.Reader
	name string
}

func newPeer(s stream, name string) *peer { return &peer{s, bufio.NewReader(s), name} }

func (p *peer) Read(b []byte) (int, error) { return p.in.Read(b) }

// send writes a message. The timeout also applies to all later reads and writes; 0 means no timeout.
func (p *peer) send(m message, timeout time.Duration) error {
	var deadline time.Time
	if timeout > 0 {
		deadline = time.Now().Add(timeout)
	}
	line, err := json.Marshal(m)
	if err = errors.Join(err, p.SetDeadline(deadline)); err == nil {
		_, err = fmt.Fprintf(p, "%s%s\n", messagePrefix, line)
	}
	return err
}

func (p *peer) receive() (m message, err error) {
	for {
		line, err := p.in.ReadSlice('\n')
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return m, err
		}
		if _, body, ok := bytes.Cut(line, []byte(messagePrefix)); ok {
			return m, json.Unmarshal(body, &m)
		}
	}
}

// refuse tells the agent why it must exit, if the agent is still reachable, and closes the connection.
func (p *peer) refuse(reason error) {
	_ = p.send(message{Refusal: reason.Error()}, answerTimeout)
	_ = p.Close()
}

// agentName leaves the length to CheckName. A counted repetition of Unicode classes would allocate 10 MB whenever dyno
// starts.
var agentName = regexp.MustCompile(`^[\pL\pN_][\pL\pN_.:@-]*$`)

// nameRunesMax is the length of the longest host name.
const nameRunesMax = 253

// CheckName returns an error if name cannot be the name of an agent.
func CheckName(name string) error {
	if utf8.RuneCountInString(name) > nameRunesMax || !agentName.MatchString(name) {
		return fmt.Errorf("invalid agent name %q: want letters, digits and the characters _ . : @ -", name)
	}
	return nil
}

// pipes is a stream that consists of two pipes.
type pipes struct{ r, w *os.File }

func (p pipes) Read(b []byte) (int, error)  { return p.r.Read(b) }
func (p pipes) Write(b []byte) (int, error) { return p.w.Write(b) }
func (p pipes) Close() error                { return errors.Join(p.r.Close(), p.w.Close()) }

func (p pipes) SetDeadline(t time.Time) error {
	return errors.Join(p.r.SetDeadline(t), p.w.SetDeadline(t))
}
