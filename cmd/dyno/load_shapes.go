package main

import (
	"slices"
	"strings"

	"dyno/loadgen"

	"github.com/spf13/cobra"
)

const rateHelp = "records per second such as 10k, bytes such as 5MB/s, or a multiple of the workload's rate such as 3x"

// shapeFlags lists the flags that loadgen.Config.SetShape parses, apart from --rate.
var shapeFlags = []string{"rate-curve", "topic-weights", "partition-weights", "header-bytes"}

func addShapeFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.String("rate-curve", "", "the rate over time: equal steps such as 100,500,0, or points such as 0s=100,1m=5k")
	f.String("topic-weights", "", "shares of the topics, such as 8,1,1; also sets the number of topics")
	f.String("partition-weights", "", "shares of a topic's partitions, such as 5,1,1,1; a semicolon separates topics")
	f.String("header-bytes", "", "size of a generated record header")
}

// readShapes reads the workload file at path, unless path is empty, and applies --rate and the shape flags that cmd
// has. The callback says whether a flag overrides a key of the file.
func readShapes(cmd *cobra.Command, path string, cfg *loadgen.Config, given func(flag string) bool) error {
	apply := func(names ...string) error {
		for _, name := range names {
			if f := cmd.Flag(name); f != nil && f.Changed {
				if err := cfg.SetShape(name, f.Value.String()); err != nil {
					return err
				}
			}
		}
		return nil
	}
	rate := cmd.Flag("rate")
	multiple := strings.HasSuffix(strings.ToLower(rate.Value.String()), "x")
	if rate.Changed && !multiple {
		cfg.Rate = 1 // The file is checked against the kind of pace. The value may depend on the file's sizes.
	}
	if err := apply(shapeFlags...); err != nil {
		return err
	}
	if path != "" {
		notes, err := loadgen.ReadWorkload(path, cfg, func(flag string) bool {
			return given(flag) && !(flag == "rate" && multiple)
		})
		if printWorkloadNotes(cmd, path, notes); err != nil {
			return err
		}
		cfg.Notes = slices.Concat(cfg.Notes, notes)
	}
	if err := apply("rate"); err != nil {
		return err
	} else if rate.Changed && cfg.Rate == 0 {
		return usageError("--rate %s: want more than 0", rate.Value)
	}
	return nil
}
