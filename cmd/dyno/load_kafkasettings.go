package main

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"dyno/internal/textfile"
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

// kafkaSettingFlags holds the flags of `dyno load` that take settings under Kafka's own names.
type kafkaSettingFlags struct {
	properties []string
	driver     string
}

const propertiesFlag = "producer-props"

func (fl *kafkaSettingFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringArrayVar(&fl.properties, propertiesFlag, nil,
		"Kafka's client settings as NAME=VALUE, one after another, as for kafka-producer-perf-test")
	addAliases(f.Lookup(propertiesFlag), "command-property")
	f.StringVar(&fl.driver, "driver", "",
		"driver file of OpenMessaging Benchmark, with brokers, topic configs and client settings; flags override it")
}

// takeArgs accepts the further words of --producer-props, and no other arguments.
func (fl *kafkaSettingFlags) takeArgs(cmd *cobra.Command, args []string) error {
	isWord := func(arg string) bool { return !strings.Contains(arg, "=") }
	if len(fl.properties) == 0 || slices.ContainsFunc(args, isWord) {
		return noArgs(cmd, args)
	}
	fl.properties = append(fl.properties, args...)
	return nil
}

// propertyName matches the name of a setting. Any other text could be a part of a secret.
var propertyName = regexp.MustCompile(`^[a-z]+(\.[a-z]+)*$`)

// setFlags treats each of --producer-props as the flag of that name, unless that flag was given itself. No message
// quotes a value.
func (fl *kafkaSettingFlags) setFlags(cmd *cobra.Command, settings settingFlags) error {
	var unused []string
	explicit := maps.Clone(settings.given)
	for _, property := range fl.properties {
		name, value, found := strings.Cut(property, "=")
		s := settings.table.FindProperty(name)
		if name == "bootstrap.servers" {
			s = settings.table.Find("brokers")
		}
		switch {
		case !found || !propertyName.MatchString(name):
			return usageError("--%s: want NAME=VALUE, such as linger.ms=5", propertiesFlag)
		case concernsLogin(name):
			return usageError("--%s: other users can see a command line, so put %s into a file for --command-config",
				propertiesFlag, name)
		case s == nil || explicit.Has(s.Name):
			unused = append(unused, name)
		default:
			_ = cmd.Flags().Set(s.Name, value) // the flag of a setting takes any text
		}
	}
	noteUnapplied(cmd, "--"+propertiesFlag, unused)
	return nil
}

func concernsLogin(property string) bool {
	kind, _, _ := strings.Cut(property, ".")
	return kind == "sasl" || kind == "ssl" || kind == "security"
}

// applyFiles applies --driver, and then the settings in the given client.properties file, if there is one.
func (fl *kafkaSettingFlags) applyFiles(cmd *cobra.Command, properties string, cfg *loadgen.Config) error {
	if cmd.Flags().Changed("driver") {
		unused, err := loadgen.ApplyDriverFile(fl.driver, cfg, cmd.Flags().Changed)
		if err != nil {
			return err
		}
		noteUnapplied(cmd, fl.driver, unused)
	}
	if properties != "" {
		noteUnapplied(cmd, properties, withFlags(cmd, loadgen.ApplyClientProperties(properties, cfg)))
	}
	return nil
}

// relatedFlags maps a client's settings to the flags that replace them, unless the setting is a name of its flag.
var relatedFlags = map[string]string{"enable.idempotence": "acks", "group.id": "group-prefix",
	"transactional.id": "transactions"}

// withFlags adds the flag to use instead to the name of each setting.
func withFlags(cmd *cobra.Command, names []string) []string {
	for i, name := range names {
		if f := cmd.Flag(cmp.Or(relatedFlags[name], name)); f != nil {
			names[i] += " (use --" + f.Name + ")"
		}
	}
	return names
}

func noteUnapplied(cmd *cobra.Command, source string, names []string) {
	if len(names) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "note: these settings in %s are not applied: %s\n",
			textfile.PrintableLine(source), textfile.PrintableLine(strings.Join(names, ", ")))
	}
}
