package peers

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/dialtarget"
	"dyno/internal/problem"
	"dyno/internal/sleep"
	"dyno/internal/tlsconn"
)

// TrialInterval is the time between two calls of TryCertificate, and also the timeout of each trial connection.
const TrialInterval = 10 * time.Second

// reconnectPause lets one node hear from its leaders again before the connections to the next node are replaced.
const reconnectPause = time.Second

// TryCertificate opens a trial connection to each other node if a certificate may have been renewed. The open
// connections have presented the previous certificate, so only the next restart would otherwise reveal a refusal.
//
// If a trial succeeds with other CAs, the earlier connections to that node are replaced. The removal of the previous
// CA would otherwise close the connections to all nodes at once, and those nodes would elect new leaders.
func (p *Peers) TryCertificate(ctx context.Context) {
	if !p.cfg.Trust.MayHaveChanged() {
		return
	}
	for _, b := range p.cfg.Image().Brokers() {
		addr, known := p.Addr(b.Node)
		if !known || b.Node == p.cfg.Dir.Node {
			continue
		}
		trial, cancel := context.WithTimeout(dialtarget.With(ctx, b.Node), TrialInterval)
		c, err := p.Dial(trial, addr)
		cancel()
		if err != nil {
			continue // Dial has reported a refusal.
		}
		_ = c.Close()
		greeted, ok := c.(*dialledConn)
		if ok && p.gate.dialled.closeWithOtherIssuers(greeted) && !sleep.For(ctx, reconnectPause) {
			return
		}
	}
}

// closeWithOtherIssuers closes the connections to the trial's node that were opened with other CAs than the trial. It
// reports whether there were any.
func (d *dialledConns) closeWithOtherIssuers(trial *dialledConn) (closed bool) {
	current, ok := trial.Conn.(*tlsconn.Conn)
	if !ok {
		return false
	}
	d.mu.Lock()
	open := slices.Clone(d.open)
	d.mu.Unlock()
	for _, c := range open {
		secured, ok := c.Conn.(*tlsconn.Conn)
		if ok && c.peer.Node == trial.peer.Node && secured.Issuers() != current.Issuers() {
			_ = c.Close()
			closed = true
		}
	}
	return closed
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
