package admin

import (
	"context"
	"errors"
	"net"
	"testing"

	"go.uber.org/goleak"
	"google.golang.org/grpc"

	"dyno/engine/ids"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fake is a Node that returns configured responses.
type fake struct {
	hello  func(Hello) (Welcome, error)
	change func(context.Context, Change) (Changed, error)
}

func (f fake) Elect(_ context.Context, e Elect) error {
	if e == (Elect{Topic: "t", Partition: 3}) {
		return nil
	}
	return &Error{Kind: Unknown, Text: "no topic " + e.Topic}
}

func (f fake) Rejoin(_ context.Context, r Rejoin) (Rejoined, error) {
	if r.Old == "" {
		return Rejoined{}, &Error{Kind: Refused, Code: 14, Text: "not fenced"}
	}
	return Rejoined{Index: 9, Members: []Member{{Node: r.Node, Replica: 4}},
		Initial: []Member{{Node: r.Node, Replica: 3}}}, nil
}

func (f fake) Rebalance(_ context.Context, r Rebalance) (Plan, error) {
	return Plan{Count: len(r.Empty)}, nil
}

func (f fake) Sizes(context.Context) (Sizes, error) {
	return Sizes{Topics: []TopicSizes{{Topic: ids.TopicID{7}, Bytes: []int64{0, 5}}}}, nil
}

func (f fake) Lose(_ context.Context, r Lost) (Loss, error) {
	loss := Loss{Nodes: r.Nodes}
	for range 12 {
		loss.Gone.Add("t-0")
	}
	return loss, nil
}

func (f fake) Outline(_ context.Context, r Outline) (Outlined, error) {
	return Outlined{After: Position{Index: 1, Term: 2, End: r.From},
		Others: []Entry{{Index: 2, Type: 3, Data: []byte("x")}}, State: make([]byte, 5<<20)}, nil
}

func (f fake) Hello(_ context.Context, h Hello) (Welcome, error)     { return f.hello(h) }
func (f fake) Change(ctx context.Context, c Change) (Changed, error) { return f.change(ctx, c) }

// pair serves f as node 7 and returns a client that knows its address.
func pair(t *testing.T, f fake) *Client {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	Register(s, f)
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	c := NewClient(ClientConfig{Addr: func(n ids.NodeID) (string, bool) { return l.Addr().String(), n == 7 }})
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		s.Stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return c
}

func TestCalls(t *testing.T) {
	c := pair(t, fake{
		hello: func(h Hello) (Welcome, error) {
			if h != (Hello{Cluster: "lab", Node: 3, Directory: "d"}) {
				t.Errorf("the server received %+v", h)
			}
			return Welcome{Node: 7, State: Met, Directory: "other"}, nil
		},
		change: func(_ context.Context, c Change) (Changed, error) {
			switch string(c.Record) {
			case "led elsewhere":
				return Changed{}, &Error{Kind: NotLeader, Leader: 2, Text: "node 7 does not lead"}
			case "broken":
				return Changed{}, errors.New("broken")
			}
			return Changed{Index: 41, First: 1000}, nil
		},
	})
	ctx := t.Context()
	if w, err := c.Hello(ctx, 7, Hello{Cluster: "lab", Node: 3, Directory: "d"}); err != nil ||
		w != (Welcome{Node: 7, State: Met, Directory: "other"}) {
		t.Errorf("%+v, %v", w, err)
	}
	if res, err := c.Change(ctx, 7, Change{Record: []byte("x")}); err != nil ||
		res != (Changed{Index: 41, First: 1000}) {
		t.Errorf("%+v, %v", res, err)
	}
	var told *Error
	if _, err := c.Change(ctx, 7, Change{Record: []byte("led elsewhere")}); !errors.As(err, &told) ||
		told.Kind != NotLeader || told.Leader != 2 {
		t.Errorf("%v", err)
	}
	if _, err := c.Change(ctx, 7, Change{Record: []byte("broken")}); !errors.As(err, &told) || told.Kind != Failed ||
		told.Text != "broken" {
		t.Errorf("%v", err)
	}
	if err := c.Elect(ctx, 7, Elect{Topic: "t", Partition: 3}); err != nil {
		t.Error(err)
	}
	if err := c.Elect(ctx, 7, Elect{Topic: "u"}); !errors.As(err, &told) || told.Kind != Unknown {
		t.Errorf("%v", err)
	}
	if r, err := c.Rejoin(ctx, 7, Rejoin{Node: 3, Old: "d"}); err != nil || r.Index != 9 ||
		r.Members[0] != (Member{3, 4}) || r.Initial[0] != (Member{3, 3}) {
		t.Errorf("%+v, %v", r, err)
	}
	if _, err := c.Rejoin(ctx, 7, Rejoin{Node: 3}); !errors.As(err, &told) || told.Kind != Refused || told.Code != 14 {
		t.Errorf("%v", err)
	}
	if p, err := c.Rebalance(ctx, 7, Rebalance{Empty: []ids.NodeID{3}}); err != nil || p.Count != 1 {
		t.Errorf("%+v, %v", p, err)
	}
	if l, err := c.Lose(ctx, 7, Lost{Nodes: []ids.NodeID{3}}); err != nil || len(l.Nodes) != 1 || l.Gone.Count != 12 ||
		len(l.Gone.First) != namesMax {
		t.Errorf("loss %+v, %v", l, err)
	}
	if s, err := c.Sizes(ctx, 7); err != nil || s.Topics[0].Topic != (ids.TopicID{7}) || s.Topics[0].Bytes[1] != 5 {
		t.Errorf("%+v, %v", s, err)
	}
	if o, err := c.Outline(ctx, 7, Outline{Group: 3, From: 4}); err != nil || o.After != (Position{1, 2, 4}) ||
		string(o.Others[0].Data) != "x" || len(o.State) != 5<<20 {
		t.Errorf("%+v, %v", o.After, err)
	}
	if _, err := c.Hello(ctx, 8, Hello{}); !errors.Is(err, ErrUnreachable) {
		t.Errorf("an unknown node: %v", err)
	}
}

// TestPatience checks that a call to an unresponsive node ends at the caller's deadline, with an unknown outcome.
func TestPatience(t *testing.T) {
	asked := make(chan struct{})
	c := pair(t, fake{change: func(ctx context.Context, _ Change) (Changed, error) {
		close(asked)
		<-ctx.Done()
		return Changed{}, ctx.Err()
	}})
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-asked; cancel() }()
	if _, err := c.Change(ctx, 7, Change{}); !errors.Is(err, ErrUnreachable) {
		t.Errorf("%v", err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Change(t.Context(), 7, Change{}); !errors.Is(err, ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

// The caller must be able to tell a node without the Report call from a node that is down.
func TestReportOfAnOlderNode(t *testing.T) {
	c := pair(t, fake{})
	if _, err := c.Report(t.Context(), 7); !errors.Is(err, ErrNoReport) {
		t.Errorf("an older node: %v", err)
	}
	if _, err := c.Report(t.Context(), 8); !errors.Is(err, ErrUnreachable) || errors.Is(err, ErrNoReport) {
		t.Errorf("an unknown node: %v", err)
	}
}
