package peers

import (
	"context"
	"fmt"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/dialtarget"
	"dyno/internal/problem"
)

// TrialInterval is the time between two calls of TryCertificate, and also the timeout of each trial connection.
const TrialInterval = 10 * time.Second

// TryCertificate opens a trial connection to each other node if this node's certificate has been renewed. The open
// connections have presented the previous certificate, so only the next restart would otherwise reveal a refusal.
func (p *Peers) TryCertificate(ctx context.Context) {
	if !p.cfg.Trust.Renewed() {
		return
	}
	for _, b := range p.cfg.Image().Brokers() {
		addr, known := p.Addr(b.Node)
		if !known || b.Node == p.cfg.Dir.Node {
			continue
		}
		trial, cancel := context.WithTimeout(dialtarget.With(ctx, b.Node), TrialInterval)
		if c, err := p.Dial(trial, addr); err == nil { // Dial reports a refusal.
			_ = c.Close()
		}
		cancel()
	}
}

// reportTrust takes the result of a dial. If either node has refused a certificate, it logs and returns that refusal,
// and the status shows the refusal until a dial of the same node succeeds. It returns any other result unchanged.
func (c *Config) reportTrust(to ids.NodeID, addr string, err error) error {
	if c.TLS == nil {
		return err
	}
	if refusal := c.Trust.LogRefusal(addr, err); refusal != nil {
		err = refusal
	} else if err != nil {
		return err
	}
	if to != anyNode {
		problem.Note(c.Log, problem.CertificateUntrusted, fmt.Sprint("connect to node ", to), err)
	}
	return err
}
