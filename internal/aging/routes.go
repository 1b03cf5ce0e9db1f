package aging

import (
	"context"
	"fmt"
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// broker sends requests to the broker with this address, over the load's connection to it.
type broker struct {
	load *Load
	addr string
}

// Request implements kmsg.Requestor.
func (b broker) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	c, err := b.load.connect(ctx, b.addr)
	if err != nil {
		return nil, err
	}
	return c.Request(ctx, req)
}

// connect returns the load's connection to an address, and opens it if necessary.
func (l *Load) connect(ctx context.Context, addr string) (c *conn, err error) {
	if c = l.conns[addr]; c == nil {
		if c, err = l.dial(ctx, addr, "aging"); err == nil {
			l.conns[addr] = c
		}
	}
	return c, err
}

func (l *Load) anyBroker() broker {
	return broker{l, l.cluster.Addrs[l.rng.IntN(len(l.cluster.Addrs))]}
}

// leader returns the leader of a partition, and asks for it if it is unknown.
func (l *Load) leader(ctx context.Context, p *partition) (broker, error) {
	if p.leader != "" {
		return broker{l, p.leader}, nil
	}
	req := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &p.topic.Name}}}
	resp, err := req.RequestWith(ctx, l.anyBroker())
	if err != nil {
		return broker{}, err
	}
	addrs := map[int32]string{}
	for _, b := range resp.Brokers {
		addrs[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	for _, described := range resp.Topics[0].Partitions {
		p.topic.partitions[described.Partition].leader = addrs[described.Leader]
	}
	if p.leader == "" {
		return broker{}, fmt.Errorf("find the leader of %v: %w", p, kerr.LeaderNotAvailable)
	}
	return broker{l, p.leader}, nil
}

// The types of coordinators.
const groupCoordinator, transactionCoordinator int8 = 0, 1

func (l *Load) coordinator(ctx context.Context, kind int8, key string) (broker, error) {
	req := kmsg.FindCoordinatorRequest{CoordinatorKey: key, CoordinatorType: kind}
	resp, err := req.RequestWith(ctx, l.anyBroker())
	if err != nil {
		return broker{}, err
	}
	return broker{l, net.JoinHostPort(resp.Host, strconv.Itoa(int(resp.Port)))}, refusal(&req, resp.ErrorCode)
}

// refusal returns the error for an error code in the response to a request. Codes that are listed as harmless, and the
// code 0, return nil.
func refusal(req kmsg.Request, code int16, harmless ...*kerr.Error) error {
	for _, e := range harmless {
		if code == e.Code {
			return nil
		}
	}
	if code == 0 {
		return nil
	}
	return fmt.Errorf("%s was refused: %w", kmsg.NameForKey(req.Key()), kerr.ErrorForCode(code))
}
