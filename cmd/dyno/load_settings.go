package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dyno/cmd/internal/exitcode"
	"dyno/internal/setting"
	"dyno/loadgen"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// settingFlags holds the flags that a command derives from loadgen.Settings.
type settingFlags struct {
	table setting.Table
	given setting.Flags
}

// settingFlag is the pflag.Value of a setting. It only collects the texts, because the settings depend on each other.
type settingFlag struct {
	*setting.Setting
	given setting.Flags
}

// zeroTexts holds the defaults that pflag shows for the zero values of its types.
var zeroTexts = map[string]string{"bool": "false", "int": "0", "int64": "0", "uint64": "0", "float64": "0",
	"duration": "0s", "stringSlice": "[]", "stringArray": "[]"}

func (f settingFlag) Type() string { return f.Value.Type }

func (f settingFlag) Set(text string) error {
	f.given[f.Name] = append(f.given[f.Name], text)
	return nil
}

func (f settingFlag) String() string {
	texts := f.given[f.Name]
	if len(texts) == 0 {
		return cmp.Or(f.Default, zeroTexts[f.Type()])
	}
	if f.Value.Repeats == setting.Last {
		return texts[len(texts)-1]
	}
	return strings.Join(texts, ",")
}

// addSettings adds a flag for each setting that can be a flag.
func addSettings(flags *pflag.FlagSet, table setting.Table) settingFlags {
	fl := settingFlags{table, setting.Flags{}}
	for _, s := range table {
		if !s.In(setting.Flag) {
			continue
		}
		f := flags.VarPF(settingFlag{s, fl.given}, s.Name, "", s.Doc()+s.Details)
		if s.Value.Type == "bool" {
			f.NoOptDefVal = "true"
		}
		addAliases(f, s.Aliases...)
	}
	return fl
}

// apply applies the flags that do not depend on a workload file. It prints a note for each value that a repeated flag
// has replaced.
func (fl settingFlags) apply(cmd *cobra.Command) error {
	for _, note := range fl.table.Repeated(fl.given) {
		fmt.Fprintln(cmd.ErrOrStderr(), "note:", note)
	}
	return exitcode.Wrap(exitcode.Usage, fl.table.ApplyFlags(fl.given))
}

// isOn reports whether a setting has another value than zero.
func (fl settingFlags) isOn(name string) bool { return !fl.table.Find(name).Value.IsZero() }

// readWorkload reads the workload file at path, unless path is empty, and then applies --rate. The callback says
// whether a flag overrides a key of the file.
func (fl settingFlags) readWorkload(cmd *cobra.Command, path string, cfg *loadgen.Config,
	given func(flag string) bool) error {
	multiple := strings.HasSuffix(strings.ToLower(flagValue(cmd, "rate")), "x")
	if fl.given.Has("rate") && !multiple {
		cfg.Rate = 1 // The file is checked against the kind of pace. The value may depend on the file's sizes.
	}
	if path != "" {
		notes, err := loadgen.ReadWorkload(path, cfg, func(flag string) bool {
			return given(flag) && !(flag == "rate" && multiple)
		})
		printWorkloadNotes(cmd, path, notes)
		if err != nil {
			return err
		}
		cfg.Notes = slices.Concat(cfg.Notes, notes)
	}
	return exitcode.Wrap(exitcode.Usage, fl.table.ApplyLateFlags(fl.given))
}

func printWorkloadNotes(cmd *cobra.Command, path string, notes []string) {
	for _, note := range notes {
		fmt.Fprintf(cmd.ErrOrStderr(), "workload %s: %s\n", path, note)
	}
}

// refuse rejects the flags that need more than a load has, because the load would ignore them in silence. The last
// arguments name further flags, which are no settings.
func (fl settingFlags) refuse(cmd *cobra.Command, load string, lacks setting.Need, more ...string) error {
	var names []string
	for _, s := range fl.table {
		if s.Needs >= lacks {
			names = append(names, s.Name)
		}
	}
	for _, name := range append(names, more...) {
		if !cmd.Flags().Changed(name) {
			continue
		}
		if name == "rate" {
			name += "; to slow the consumers down, give --processing-time"
		}
		return usageError("%s sends nothing: omit --%s", load, name)
	}
	return nil
}
