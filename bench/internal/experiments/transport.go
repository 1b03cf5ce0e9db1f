package experiments

import (
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/internal/tlsconn"
)

var transport = definition{
	purpose: "Raft messages over dyno's own TCP framing vs. gRPC, with and without TLS",
	question: "What does it cost to send Raft messages over gRPC instead of dyno's own TCP framing? gRPC is " +
		"measured with a codec that passes entries without copying, with the stock codec, and with TLS.",
	expectation: "dyno's framing uses less CPU per record, because gRPC copies each byte once more on each side and " +
		"switches goroutines for each write. The stock codec adds two more copies. TLS adds the same cost to every " +
		"transport and hides part of the difference. Three brokers and a client share this machine's cores, so CPU " +
		"savings raise the pipelined throughput. With 64 clients that each send one record at a time, the syncs " +
		"dominate and the transports are close.",
	build: buildTransport,
}

// transports lists the Raft transports that are compared. The field transport is the value for `dyno up --transport`.
var transports = []struct {
	name, transport string
	secure          bool
	target          bool // whether a performance target refers to this configuration
}{
	{"tcp", "tcp", false, true}, {"tcp-tls", "tcp", true, true},
	{"grpc", "grpc", false, true}, {"grpc-tls", "grpc", true, true},
	{"grpc-stock", "grpc-stock", false, false},
}

func buildTransport(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewPlan(cfg)
	p.E.Config["closed_loop_clients"] = process.DefaultClients
	for _, load := range []struct {
		family, words string
		clients       int
	}{{"pipelined", "pipelined", 0},
		{"closed", fmt.Sprintf("%d clients with one record each", process.DefaultClients), process.DefaultClients}} {
		s := scenario.Shape{SizeBytes: conclusion.Kib, Partitions: process.DefaultPartitions, Clients: load.clients}
		for _, t := range transports {
			reps := cfg.Plain()
			if t.target {
				reps = p.Headline()
			}
			params := p.Dyno(load.family+"/"+t.name, load.family, s, reps, func(b *lab.CellEnv) ([]string, error) {
				return transportArgs(b.Dir, t.transport, t.secure)
			}).Params
			params["transport"], params["peer-tls"] = t.transport, fmt.Sprint(t.secure)
		}
		for _, tls := range []string{"", "-tls"} {
			tcp, grpc := load.family+"/tcp"+tls, load.family+"/grpc"+tls
			p.AtLeast("throughput, "+load.words+", tcp"+tls+" vs. grpc"+tls, "throughput", tcp, grpc, 1)
			if load.clients == 0 {
				p.AtMost("broker CPU per record, "+load.words+", tcp"+tls+" vs. grpc"+tls, "broker_cpu", tcp, grpc, 1)
			}
		}
	}
	return p.E
}

// transportArgs returns the arguments of `dyno up` for one configuration. If secure is set, it writes certificates and
// a settings file to dir.
func transportArgs(dir, transport string, secure bool) ([]string, error) {
	args := []string{"--transport", transport}
	if !secure {
		return args, nil
	}
	dir, err := filepath.Abs(dir) // A node may have a different working directory.
	if err != nil {
		return nil, err
	}
	ca := filepath.Join(dir, "ca")
	node := filepath.Join(dir, "node")
	until := time.Now().Add(24 * time.Hour)
	authority := tlsconn.NewAuthority("nodes", until)
	err = errors.Join(authority.Write(ca), authority.Issue(pkix.Name{CommonName: "node"}, until).Write(node))
	if err != nil {
		return nil, err
	}
	more, err := process.SettingsArgs(dir,
		fmt.Sprintf("peer_tls:\n  ca: %q\n  cert: %q\n  key: %q\n", ca+".pem", node+".pem", node+".key"))
	return append(args, more...), err
}
