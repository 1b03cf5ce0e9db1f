package experiments

import (
	"fmt"
	"path/filepath"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
)

var transport = known{
	purpose: "Raft's messages in frames of our own over TCP, or over gRPC, with and without TLS",
	question: "What does it cost to carry Raft's messages over gRPC instead of in frames of our own on TCP: with a codec that passes entries " +
		"as they lie in memory, with the stock codec, and with TLS?",
	expectation: "Frames use less CPU per record: gRPC copies each byte once more on either side and takes a goroutine's turn for each write. The stock codec " +
		"costs two more copies. TLS costs all the same and hides part of the difference. Three brokers and a client share this machine's cores, so what is saved shows in " +
		"throughput when pipelined; with 64 clients of one record each the syncs decide, and the transports are close.",
	build: buildTransport,
}

// transports are the configurations, as `dyno up --transport` names them.
var transports = []struct {
	name, transport string
	secure          bool
	target          bool // it is compared with another one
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
	}{{"pipelined", "pipelined", 0}, {"closed", fmt.Sprintf("%d clients with one record each", process.DefaultClients), process.DefaultClients}} {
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
			p.AtLeast("throughput, "+load.words+", tcp"+tls+" against grpc"+tls, "throughput", tcp, grpc, 1)
			if load.clients == 0 {
				p.AtMost("broker CPU per record, "+load.words+", grpc"+tls+" against tcp"+tls, "broker_cpu", tcp, grpc, 1)
			}
		}
	}
	return p.E
}

// transportArgs are the arguments of `dyno up` for one configuration. Certificates, and the
// settings that name them, are written into dir.
func transportArgs(dir, transport string, secure bool) ([]string, error) {
	args := []string{"--transport", transport}
	if !secure {
		return args, nil
	}
	dir, err := filepath.Abs(dir) // a node may have another working directory
	if err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "node.pem")
	if err := process.WriteCertificate(file); err != nil {
		return nil, err
	}
	more, err := process.SettingsArgs(dir, fmt.Sprintf("peer_tls:\n  ca: %q\n  cert: %q\n  key: %q\n", file, file, file))
	return append(args, more...), err
}
