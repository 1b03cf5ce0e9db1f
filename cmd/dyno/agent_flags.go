package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"strconv"
	"time"

	"dyno/cmd/internal/fleet"
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

const agentExamples = `

  # Load from several machines: over ssh, or on Kubernetes
  dyno load --brokers a:9092 --topic t --rate 500000 --agents-ssh lab-1,lab-2
  dyno load --brokers a:9092 --topic t --rate 500000 --agents 3 --kubernetes | kubectl apply -f -`

// agentFlags holds the flags of `dyno load`, `dyno compare` and `dyno maxrate` that spread the load over several
// machines.
type agentFlags struct {
	count                   int
	listen, key, program    string
	timeout                 time.Duration
	hosts                   []string
	local, kubernetes, pack bool
	name, image, account    string
	limits                  map[string]string
}

// add registers the flags with cmd, and wraps cmd.RunE, which must already be set.
func (fl *agentFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.IntVar(&fl.count, "agents", 0, "split the load among this many agents; see: dyno agent --help")
	f.StringVar(&fl.key, "agents-key", "", "wait for agents that hold the shared key in this file, or in env:NAME")
	f.StringVar(&fl.listen, "agents-listen", net.JoinHostPort("127.0.0.1", strconv.Itoa(fleet.Port)),
		"with --agents-key: address that the agents connect to")
	f.DurationVar(&fl.timeout, "agents-timeout", joinTimeout, "how long to wait until all agents have joined")
	f.BoolVar(&fl.local, "agents-local", false, "start the agents on this machine")
	f.StringSliceVar(&fl.hosts, "agents-ssh", nil, "start one agent on each of these hosts with ssh, [user@]host,…")
	f.StringVar(&fl.program, "agents-dyno", "dyno", "with --agents-ssh: path of dyno on the hosts")
	f.BoolVar(&fl.kubernetes, "kubernetes", false,
		"send no load, but print a manifest that runs the load on --agents pods; pass it to kubectl apply -f -")
	f.StringVar(&fl.image, "kubernetes-image", "dyno", "with --kubernetes: container image that contains dyno")
	f.StringVar(&fl.name, "kubernetes-name", "dyno-"+cmd.Name(),
		"with --kubernetes: name of the Job, Service and Secret")
	f.StringVar(&fl.account, "kubernetes-account", "",
		"with --kubernetes: service account of the pods, for a pull secret or for kubectl in commands")
	f.StringToStringVar(&fl.limits, "kubernetes-limits", nil,
		"with --kubernetes: `resources` of the coordinator and of each agent, such as cpu=2,memory=2Gi")
	f.Lookup("kubernetes-limits").DefValue = ""
	f.BoolVar(&fl.pack, "pack", false, "print the result directory after the run, for dyno unpack")
	f.Lookup("pack").Hidden = true
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := fl.check(cmd)
		if err == nil {
			err = run(cmd, args)
		}
		if fl.pack {
			return packResult(cmd, err)
		}
		return err
	}
}

// check rejects combinations of flags in which a flag would have no effect.
func (fl *agentFlags) check(cmd *cobra.Command) error {
	given, ways := cmd.Flags().Changed, 0
	for _, chosen := range []bool{given("agents-key"), fl.local, given("agents-ssh"), fl.kubernetes} {
		if chosen {
			ways++
		}
	}
	for _, pair := range [][2]string{{"agents-listen", "agents-key"}, {"agents-dyno", "agents-ssh"},
		{"kubernetes-image", "kubernetes"}, {"kubernetes-name", "kubernetes"}, {"kubernetes-account", "kubernetes"},
		{"kubernetes-limits", "kubernetes"}} {
		if given(pair[0]) && !given(pair[1]) {
			return usageError("--%s has no effect without --%s", pair[0], pair[1])
		}
	}
	if !given("agents") {
		fl.count = len(fl.hosts)
	}
	switch {
	case ways == 0 && !given("agents") && !given("agents-timeout"):
		return nil
	case flagValue(cmd, "read") == "true":
		return usageError("--read runs in one process: omit --agents and the flags that start agents")
	case ways != 1:
		return usageError("agents need one of --agents-key, --agents-local, --agents-ssh and --kubernetes")
	case given("agents-ssh") && (fl.count != len(fl.hosts) || fl.count == 0):
		return usageError("--agents-ssh lists %d hosts: want one host for each agent", len(fl.hosts))
	case fl.count < 1 || fl.count > fleet.AgentsMax:
		return usageError("want --agents N, with N from 1 to %d", fleet.AgentsMax)
	case fl.timeout <= 0:
		return usageError("--agents-timeout %v: want more than 0", fl.timeout)
	}
	return nil
}

// validate checks the load before any agent is started or awaited.
func (fl *agentFlags) validate(cfg loadgen.Config) error {
	cfg.Agents = make([]loadgen.Agent, fl.count)
	return cfg.Validate()
}

// flagValue returns the value of a flag, or "" if the command has no such flag.
func flagValue(cmd *cobra.Command, name string) string {
	if f := cmd.Flag(name); f != nil {
		return f.Value.String()
	}
	return ""
}

// generator returns the function that runs the load.
func (fl *agentFlags) generator(cmd *cobra.Command) generator {
	if fl.count == 0 {
		return loadgen.Run
	}
	return func(ctx context.Context, cfg loadgen.Config) (*loadgen.Result, error) {
		if _, err := loadgen.LoginOpts(ctx, cfg.TLS, cfg.SASL); err != nil {
			return nil, err
		}
		pool, err := fl.pool(cmd)
		if err != nil {
			return nil, err
		}
		defer pool.Close()
		return pool.Run(ctx, cfg)
	}
}

// pool returns the agents that the flags describe. The caller must close the pool. Error: loadgen.ErrUsage.
func (fl *agentFlags) pool(cmd *cobra.Command) (_ *fleet.Pool, err error) {
	c := fleet.Coordinator{Agents: fl.count, Listen: fl.listen, Build: buildID(), Timeout: fl.timeout,
		Log: log.New(cmd.ErrOrStderr(), "", 0)}
	flag, self := "agents-key", ""
	switch {
	case fl.local:
		flag = "agents-local"
		self, err = os.Executable()
		c.Commands = fleet.Local(self, fl.count)
	case len(fl.hosts) > 0:
		flag = "agents-ssh"
		c.Commands, err = fleet.SSH(fl.program, fl.hosts)
	default:
		c.Key, err = fleet.ReadKey(fl.key)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: --%s: %w", loadgen.ErrUsage, flag, err)
	}
	return fleet.NewPool(c), nil
}
