package loadgen

import (
	"cmp"
	"math"
	"slices"
	"time"

	"dyno/internal/timeseries"
)

// Validate returns ErrUsage if Run would reject the configuration.
func (c Config) Validate() error {
	c.setDefaults()
	return c.validate()
}

// validate returns an error for the first invalid setting. It must be called after setDefaults.
func (c *Config) validate() error {
	lacksProducers := c.Producers < 1 && !c.ConsumeOnly
	switch {
	case len(c.Brokers) == 0:
		return usage("no brokers: give --brokers host:port,…")
	case c.Rate < 0 || math.IsNaN(c.Rate) || math.IsInf(c.Rate, 0):
		return usage("rate %v: want a positive number of records per second", c.Rate)
	case c.ClosedLoop < 0 || c.ClosedLoop > closedLoopMax*max(len(c.Agents), 1):
		return usage("closed-loop %d: want 1 to %d clients", c.ClosedLoop, closedLoopMax)
	case c.Rate > 0 && c.ClosedLoop > 0:
		return usage("the settings rate and closed-loop exclude each other")
	case c.ClosedLoop == 0 && (lacksProducers || c.producersEach() > producersMax):
		return usage("producers %d: want 1 to %d per process; for more, add --agents, or scale a workload down with "+
			"--topics or --producers", c.Producers, producersMax)
	case c.Consumers < 0 || c.Consumers > consumersMax:
		return usage("consumers %d: want 0 to %d", c.Consumers, consumersMax)
	case c.VerifyLive && c.System != nil:
		return usage("live verification needs the Kafka protocol: use Verify for a non-Kafka system")
	case c.Partitions < 1 || c.RF < 1:
		return usage("the number of partitions (%d) and the replication factor (%d) must both be at least 1",
			c.Partitions, c.RF)
	case c.Delete && !c.Create:
		return usage("--delete applies only to a topic that the run creates: add --create")
	case c.Pending < 0 || c.Pending > slotsMax:
		return usage("pending %d: want 1 to %d records", c.Pending, slotsMax)
	case c.Records < 0:
		return usage("records %d: want a positive number", c.Records)
	case c.Records > 0 && c.Duration != 0:
		return usage("the settings duration and records exclude each other")
	case c.Spread < 1:
		return usage("invalid spread %d: want at least 1 byte per partition", c.Spread)
	case c.RetryEvery != 0 && (c.RetryEvery < retryEveryMin || c.RetryEvery > time.Minute):
		return usage("retry interval %v: want %v to 1m", c.RetryEvery, retryEveryMin)
	case min(c.Duration, c.Warmup, c.Linger, c.ConnectTimeout) < 0:
		return usage("duration, warmup, linger and connect timeout must not be negative")
	case c.Duration > 0 && c.Duration < 10*time.Millisecond:
		return usage("duration %v is too short to measure: want at least 10ms", c.Duration)
	case c.DeliveryTimeout < time.Second:
		return usage("delivery timeout %v: want at least 1s", c.DeliveryTimeout)
	case c.Linger > time.Minute:
		return usage("linger %v: want at most 1m", c.Linger)
	case c.Inflight < 1 || c.Inflight > 1000:
		return usage("inflight %d: want 1 to 1000", c.Inflight)
	case c.Acks == AcksAll && c.Inflight != 5:
		return usage("inflight %d: an idempotent producer (acks all) always has 5 requests in flight", c.Inflight)
	}
	return c.validateParts()
}

// validateParts checks the nested settings, and the constraints that involve several settings.
func (c *Config) validateParts() error {
	if err := cmp.Or(c.Workload.validate(), c.Profile.validate(), checkLogin(&c.TLS, &c.SASL), c.validateTopics(),
		c.validateConsumers(), c.validateTransactions(), c.validateCompaction(), c.validateClient(),
		c.validatePipeline(), c.validateShapes(), c.validateFaults(), c.validateConsumeOnly()); err != nil {
		return err
	}
	_, compresses := codecs[c.Compression]
	arrivals := c.Profile.Arrivals
	total := c.producersEach() * c.slots() * (c.sizes.buffer + slotBytes)
	switch {
	case !compresses:
		return usage("compression %q: want none, gzip, snappy, lz4 or zstd", c.Compression)
	case c.BufferedBytesMax < c.sizes.most:
		return usage("a buffer of %d bytes cannot hold one record of %d bytes", c.BufferedBytesMax, c.sizes.most)
	case c.BatchBytes != 0 && (c.BatchBytes < batchBytesMin || c.BatchBytes > 2*recordBytesMax):
		return usage("batch size %d: want %d to %d bytes", c.BatchBytes, batchBytesMin, 2*recordBytesMax)
	case len(c.ClientID) > nameBytesMax:
		return usage("the client id has %d bytes, more than the limit of %d", len(c.ClientID), nameBytesMax)
	case c.Producers < len(c.Agents) && !c.ConsumeOnly:
		return usage("%d producers cannot be split among %d agents: use at least one producer per agent", c.Producers,
			len(c.Agents))
	case len(c.Agents) > 0 && (c.System != nil || c.Acked != nil):
		return usage("agents support neither a non-Kafka system nor a callback for each record")
	case len(c.Agents) > 0 && c.ProducerOpts != nil:
		return usage("agents do not support a callback for the options of the producers")
	case arrivals != Uniform && c.Rate == 0:
		return usage("the arrival pattern %s requires a rate", arrivals)
	case arrivals == Step && c.Records > 0:
		return usage("the arrival pattern step requires a duration: give --duration instead of --records")
	case total > bufferedMax:
		return usage("%d producers x %d records of %d bytes would buffer %d MiB, more than the limit of %d MiB: use "+
			"fewer producers or smaller records",
			c.producersEach(), c.slots(), c.sizes.buffer, total>>20, bufferedMax>>20)
	}
	return c.validateUntilSteady()
}

func (c *Config) validateTopics() error {
	if c.Topics < 0 || c.topicCount() > topicsMax {
		return usage("topics %d: want 1 to %d", c.Topics, topicsMax)
	}
	names := slices.Sorted(slices.Values(c.TopicNames()))
	needsKafka := len(names) > 1 || c.Groups > 0 || c.Workload.Samples != nil
	switch {
	case names[0] == "" || len(slices.Compact(names)) < c.topicCount():
		return usage("topics %q: a name is empty or appears twice", c.Topic)
	case len(c.TopicConfigs) > 0 && !c.Create:
		return usage("topic configs apply only to a new topic: add --create")
	case c.System != nil && needsKafka:
		return usage("several topics, groups and samples need the Kafka protocol")
	}
	return nil
}

func (c *Config) validateConsumers() error {
	otherSettingEndsWindow := c.Records > 0 || c.UntilSteady || c.Profile.Arrivals == Step
	switch {
	case c.Groups < 0 || c.Groups > consumersMax || c.members() > consumersMax*max(len(c.Agents), 1):
		return usage("groups %d: want 0 or more, and at most %d group members per process", c.Groups,
			consumersMax)
	case c.Groups == 0 && (c.RebalanceEvery != 0 || c.GroupPrefix != ""):
		return usage("a group prefix or a rebalance interval needs consumer groups: add --groups")
	case len(c.GroupPrefix) > nameBytesMax:
		return usage("the group prefix has %d bytes, more than the limit of %d", len(c.GroupPrefix), nameBytesMax)
	case c.RebalanceEvery != 0 && c.RebalanceEvery < time.Second:
		return usage("rebalance interval %v: want at least 1s", c.RebalanceEvery)
	case c.Backlog < 0 || !(c.BacklogDrain >= 0 && c.BacklogDrain <= 1):
		return usage("backlog of %d bytes, drained by %v: want a positive size and a share of 0 to 1", c.Backlog,
			c.BacklogDrain)
	case c.Backlog == 0 && c.BacklogDrain != 0:
		return usage("--backlog-drain has no effect without --backlog")
	case c.Backlog > 0 && c.Consumers == 0:
		return usage("a backlog needs consumers that drain it: add --groups or --consumers")
	case c.Backlog > 0 && otherSettingEndsWindow:
		return usage("a backlog sets the length of the window, so it excludes records, until-steady and step arrivals")
	}
	return nil
}

func (c *Config) validateUntilSteady() error {
	endsItself := c.UntilSteady || c.Backlog > 0 || c.Profile.Arrivals == Step
	switch {
	case c.UntilStopped && (c.Duration != forever || endsItself):
		return usage("until-stopped excludes duration, records, until-steady, a backlog and step arrivals")
	case c.UntilStopped && c.Verify && !c.VerifyLive:
		return usage("a load without an end must verify as it goes: use --verify-live instead of --verify")
	case !c.UntilSteady && c.SteadyFor != 0:
		return usage("--steady-for has no effect without --until-steady")
	case !c.UntilSteady:
		return nil
	case c.Records > 0:
		return usage("until-steady and records exclude each other: give --duration as the limit")
	case c.SteadyFor < timeseries.SteadyMin:
		return usage("steady-for %v is too short to judge steadiness: want at least %v", c.SteadyFor,
			timeseries.SteadyMin)
	case c.Duration < c.SteadyFor+2*collectEvery:
		return usage("duration %v is too short for a steady period of %v: want a duration of at least %v",
			c.Duration, c.SteadyFor, c.SteadyFor+2*collectEvery)
	case !c.levelSchedule():
		return usage("until-steady needs the same rate in every second, but the arrival pattern %s varies the rate",
			c.Profile.Arrivals)
	}
	return nil
}
