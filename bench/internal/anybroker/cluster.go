package anybroker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"dyno/bench/internal/process"
	"dyno/internal/dialer"
	"dyno/internal/proc"
	"dyno/internal/textfile"
	"dyno/loadgen"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Endpoint says how to reach a running cluster.
type Endpoint struct {
	Brokers []string // bootstrap brokers, as host:port
	TLS     loadgen.TLSConfig
	SASL    loadgen.SASLConfig
}

// Cluster is a connection to running brokers. It is not safe for concurrent use.
type Cluster struct {
	ID string // the cluster id that the brokers report; may be empty
	// Config is the workload, directed at this cluster and its topics. It is set by CreateTopics.
	Config loadgen.Config
	// TopicIDs holds the ids of the topics that CreateTopics has created, by name. Older brokers report no ids.
	TopicIDs map[string]string

	endpoint Endpoint
	client   *kgo.Client
	admin    *kadm.Client
	brokers  kadm.BrokerDetails // the brokers at the time of Connect
	created  []string           // the topics that this Cluster has created
}

// retryInterval is the pause between two attempts of a step that waits for a cluster.
const retryInterval = 50 * time.Millisecond

// Connect connects to a cluster and lists its brokers. The caller must call Close.
func Connect(ctx context.Context, e Endpoint) (*Cluster, error) {
	// The client must be able to log in after ctx has ended, in order to delete the topics.
	login, err := loadgen.LoginOpts(context.WithoutCancel(ctx), e.TLS, e.SASL)
	if err != nil {
		return nil, asUsage(err)
	}
	if dialer.Replaced(ctx) {
		login = append(login, kgo.Dialer(dialer.From(ctx)))
	}
	c := &Cluster{endpoint: e, TopicIDs: map[string]string{}}
	c.client, err = kgo.NewClient(append(login, kgo.SeedBrokers(e.Brokers...), kgo.ClientID("dyno-compare"),
		kgo.DisableClientMetrics(), kgo.MetadataMinAge(10*time.Millisecond), kgo.RequestRetries(len(e.Brokers)+1),
		kgo.RetryBackoffFn(func(int) time.Duration { return retryInterval }))...)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", process.ErrUsage, err)
	}
	c.admin = kadm.NewClient(c.client)
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	m, err := c.admin.BrokerMetadata(ctx)
	if err == nil && len(m.Brokers) == 0 {
		err = errors.New("the cluster lists no brokers")
	}
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("connect to %s: %w", strings.Join(e.Brokers, ","), err)
	}
	c.ID, c.brokers = m.Cluster, m.Brokers
	return c, nil
}

// ConnectToAll is one short attempt of Connect that also fails unless the cluster lists as many brokers as the
// endpoint, and all of them answer.
func ConnectToAll(ctx context.Context, e Endpoint) (*Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	c, err := Connect(ctx, e)
	if err != nil {
		return nil, err
	}
	err = c.Lost(ctx)
	if len(c.brokers) < len(e.Brokers) {
		err = fmt.Errorf("the cluster lists %d brokers, want %d", len(c.brokers), len(e.Brokers))
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// attemptTimeout limits an attempt to reach a starting node, which may accept a request and never answer it.
const attemptTimeout = 5 * time.Second

// Close closes the connection. It does not delete the topics.
func (c *Cluster) Close() { c.client.Close() }

// retry calls the attempt callback until it succeeds, returns a Kafka error that is not retriable, or the timeout
// expires. If ctx ends first, retry returns the cause.
func retry(ctx context.Context, timeout time.Duration, attempt func(context.Context) error) (last error) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		err := attempt(limited)
		if refusal := new(kerr.Error); err == nil || errors.As(err, &refusal) && !refusal.Retriable {
			return err
		}
		if last == nil || limited.Err() == nil { // an earlier error says more than the timeout
			last = err
		}
		if proc.Sleep(limited, retryInterval) != nil {
			return cmp.Or(context.Cause(ctx), last)
		}
	}
}

// replicasDefault is the replication factor of the topics, unless the cluster has fewer brokers.
const replicasDefault = 3

// CreateTopics creates the topics of a workload, and waits until all their partitions have leaders. It returns ErrUsage
// if one of the topics exists. The caller must call DeleteTopics even after an error.
func (c *Cluster) CreateTopics(ctx context.Context, cfg loadgen.Config) error {
	if err := c.RequestTopics(ctx, cfg); err != nil {
		return err
	}
	return c.AwaitWhole(ctx, requestTimeout)
}

// RequestTopics is like CreateTopics, but does not wait for the partitions.
func (c *Cluster) RequestTopics(ctx context.Context, cfg loadgen.Config) error {
	configs, names := map[string]*string{}, cfg.TopicNames()
	for key, value := range cfg.TopicConfigs {
		configs[key] = &value
	}
	cfg.Brokers = c.endpoint.Brokers
	cfg.TLS = c.endpoint.TLS
	cfg.SASL = c.endpoint.SASL
	cfg.TopicConfigs = nil
	cfg.RF = cmp.Or(cfg.RF, min(replicasDefault, len(c.brokers)))
	c.Config = cfg
	if err := c.requireAbsent(ctx, names); err != nil {
		return err
	}
	// The request is not cancelled with ctx, because its response says which topics must be deleted.
	request, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	resps, err := c.admin.CreateTopics(request, int32(cfg.Partitions), int16(cfg.RF), configs, names...)
	if err != nil {
		return fmt.Errorf("create topic %s, which may be left behind: %w", cfg.Topic, err)
	}
	for _, name := range names {
		switch resp, answered := resps[name]; {
		case !answered:
			err = fmt.Errorf("create topic %s, which may be left behind: the response omits it", name)
		case resp.Err == nil, errors.Is(resp.Err, kerr.RequestTimedOut): // after a timeout, the creation continues
			c.created = append(c.created, name)
			if resp.ID != (kadm.TopicID{}) {
				c.TopicIDs[name] = resp.ID.String()
			}
		case errors.Is(resp.Err, kerr.TopicAlreadyExists):
			err = existsError(name)
		default:
			err = fmt.Errorf("create topic %s (%d partitions, %d replicas): %w %s", name, cfg.Partitions, cfg.RF,
				resp.Err, textfile.PrintableLine(resp.ErrMessage))
		}
	}
	return err
}

// Created returns the topics that DeleteTopics would delete.
func (c *Cluster) Created() []string { return slices.Clone(c.created) }

// Adopt treats a topic that an earlier process created as if this Cluster had created it.
func (c *Cluster) Adopt(name string) { c.created = append(c.created, name) }

// ListTopics describes the named topics. A missing topic has the error kerr.UnknownTopicOrPartition.
func (c *Cluster) ListTopics(ctx context.Context, names ...string) (kadm.TopicDetails, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	topics, err := c.admin.ListTopics(ctx, names...)
	if err != nil {
		return nil, fmt.Errorf("look for topic %s: %w", names[0], err)
	}
	return topics, nil
}

// requireAbsent checks that none of the topics exists. CreateTopics alone cannot tell, because an overloaded controller
// can time out before it looks for the topic.
func (c *Cluster) requireAbsent(ctx context.Context, names []string) error {
	topics, err := c.ListTopics(ctx, names...)
	if err != nil {
		return err
	}
	for name, topic := range topics {
		if !errors.Is(topic.Err, kerr.UnknownTopicOrPartition) {
			return existsError(name)
		}
	}
	return nil
}

func existsError(name string) error {
	return fmt.Errorf("%w: topic %s already exists and may hold records, but dyno loads only topics that it has "+
		"created: choose another --topic, or omit it", process.ErrUsage, name)
}

// DeleteTopics deletes the topics that CreateTopics created, even if ctx has ended. The error names the topics that are
// left behind.
func (c *Cluster) DeleteTopics(ctx context.Context) error {
	err := retry(context.WithoutCancel(ctx), requestTimeout, func(ctx context.Context) error {
		resps, err := c.admin.DeleteTopics(ctx, c.created...)
		for name, resp := range resps {
			if resp.Err == nil || errors.Is(resp.Err, kerr.UnknownTopicOrPartition) {
				c.created = slices.DeleteFunc(c.created, func(made string) bool { return made == name })
			} else {
				err = resp.Err
			}
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("could not delete topic %s, so please delete it yourself: %s", strings.Join(c.created, ", "),
			textfile.PrintableLine(err.Error()))
	}
	return nil
}

// Lost returns an error that names a broker which was part of the cluster at the time of Connect, but is missing
// from the metadata or does not answer.
func (c *Cluster) Lost(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	refresh := kmsg.NewPtrMetadataRequest() // package kadm would use the client's cached list of brokers
	refresh.Topics = []kmsg.MetadataRequestTopic{}
	if _, err := refresh.RequestWith(ctx, c.client); err != nil {
		return fmt.Errorf("no broker answers: %s", textfile.PrintableLine(err.Error()))
	}
	answers, _ := c.admin.ApiVersions(ctx) // after an error, no broker is listed
	for _, b := range c.brokers {
		if answer, listed := answers[b.NodeID]; !listed {
			return fmt.Errorf("broker %d is missing from the metadata", b.NodeID)
		} else if answer.Err != nil {
			return fmt.Errorf("broker %d does not answer: %s", b.NodeID, textfile.PrintableLine(answer.Err.Error()))
		}
	}
	return nil
}

// AwaitWhole waits until all brokers answer, and every partition has a leader and all its replicas in sync.
func (c *Cluster) AwaitWhole(ctx context.Context, timeout time.Duration) error {
	return retry(ctx, timeout, func(ctx context.Context) error {
		topics, err := c.admin.ListTopics(ctx, c.created...)
		err = cmp.Or(err, topics.Error())
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if p.Leader < 0 || len(p.ISR) < len(p.Replicas) {
				err = fmt.Errorf("partition %d of topic %s has no leader, or replicas out of sync", p.Partition,
					p.Topic)
			}
		})
		return cmp.Or(c.Lost(ctx), err)
	})
}

// ThisMachine stands for the machine that runs dyno in the result of Machines.
const ThisMachine = "this machine"

// Machines returns the IP addresses of the brokers. The addresses of this machine are replaced with ThisMachine.
func (c *Cluster) Machines(ctx context.Context) (found []string) {
	own, _ := net.InterfaceAddrs() // without the list, only loopback addresses are recognized
	for _, b := range c.brokers {
		ips, _ := net.DefaultResolver.LookupIP(ctx, "ip", b.Host) // the load reports a name that does not resolve
		for _, ip := range ips {
			found = append(found, ip.String())
			isOwn := func(a net.Addr) bool { return strings.HasPrefix(a.String(), ip.String()+"/") }
			if ip.IsLoopback() || slices.ContainsFunc(own, isOwn) {
				found[len(found)-1] = ThisMachine
			}
		}
	}
	return found
}
