package loadgen

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"

	"dyno/internal/setting"
	"dyno/internal/textfile"
	"dyno/loadgen/internal/login"
)

// This file applies Kafka's own settings from files that other programs also read. Such a file must not make a valid
// load invalid, so a setting that the load cannot use is only listed.

// ApplyClientProperties applies the timeouts, the retries and the age of the metadata from a client.properties file,
// unless cfg has its own values. It returns the names of the settings that concern neither these nor the login, or
// that the load cannot use. Call it after all other settings are in cfg.
func ApplyClientProperties(path string, cfg *Config) (unused []string) {
	values, _ := login.OtherProperties(path) // ReadClientProperties reports the error
	for _, name := range slices.Sorted(maps.Keys(values)) {
		s := Settings(cfg).FindProperty(name)
		if s == nil || !s.InLoginFile {
			unused = append(unused, name)
		} else if s.Value.IsZero() && !cfg.try(s.Name, values[name]) {
			unused = append(unused, name)
		}
	}
	return unused
}

// try applies a setting unless that would make the configuration invalid, and reports whether it did.
func (c *Config) try(name, text string) bool {
	trial := *c
	trial.TopicConfigs = maps.Clone(c.TopicConfigs)
	if Settings(&trial).Find(name).Set(setting.Key, text) != nil || trial.Validate() != nil {
		return false
	}
	*c = trial
	return true
}

// driverFile is a driver file of OpenMessaging Benchmark, for Kafka or for Redpanda. Each text holds Java properties.
type driverFile struct {
	Class    string `yaml:"driverClass"`
	RF       string `yaml:"replicationFactor"`
	Topic    string `yaml:"topicConfig"`
	Common   string `yaml:"commonConfig"`
	Producer string `yaml:"producerConfig"`
	Consumer string `yaml:"consumerConfig"`
}

// ApplyDriverFile applies a driver file of OpenMessaging Benchmark: the brokers, the replication factor, the topic
// configs and the clients' settings. The callback reports whether a flag overrides a setting. The function returns the
// names of the settings that it has not applied. Call it after the workload is in cfg. Errors wrap ErrUsage.
func ApplyDriverFile(path string, cfg *Config, given func(flag string) bool) (unused []string, err error) {
	d, err := readDriver(path)
	if err != nil {
		return nil, usage("driver %w", err)
	}
	topic, topicErr := login.ParseProperties(path, d.Topic)
	// The producers' value counts if a setting is in several texts.
	clients, err := login.ParseProperties(path, d.Common+"\n"+d.Consumer+"\n"+d.Producer)
	if err = cmp.Or(err, topicErr); err != nil {
		return nil, usage("driver %w", err)
	}
	if len(cfg.Brokers) == 0 {
		cfg.Brokers = ParseBrokers(clients["bootstrap.servers"])
	}
	delete(clients, "bootstrap.servers")
	if d.RF != "" && !given("rf") {
		applied := cfg.Create && cfg.try("rf", d.RF)
		if !applied {
			unused = append(unused, "replicationFactor")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(topic)) {
		if _, has := cfg.TopicConfigs[name]; !has && !cfg.try("topic-config", name+"="+topic[name]) {
			unused = append(unused, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(clients)) { // acks comes before the settings that depend on it
		s := Settings(cfg).FindProperty(name)
		if s == nil || !Settings(cfg).Overridden(s.Name, given) && !cfg.try(s.Name, clients[name]) {
			unused = append(unused, name)
		}
	}
	return unused, nil
}

func readDriver(path string) (d driverFile, err error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return d, err
	}
	doc, err := textfile.Parse(path, raw)
	if err != nil {
		return d, err
	}
	known := keyNames(textfile.Keys(d))
	for _, key := range doc.Keys() { // OpenMessaging ignores unknown keys, and its forks have added several
		if !slices.Contains(known, key) {
			doc.Drop(key)
		}
	}
	if err := doc.Decode(&d); err != nil {
		return d, err
	}
	class := strings.ToLower(d.Class)
	switch {
	case class == "":
		return d, doc.Errorf("driverClass", "want a driver file, which has the key driverClass")
	case !strings.Contains(class, "kafka") && !strings.Contains(class, "redpanda") || strings.Contains(class, "kop"):
		return d, doc.Errorf("driverClass", "want the driver for Kafka or for Redpanda")
	}
	return d, nil
}
