package main

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"reflect"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"dyno/bench"
	"dyno/check/compat"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// TestPromisedCommands checks that every promised command, experiment and flag still exists, and that each flag keeps
// its type, its default and its implicit value. Hidden commands and flags are included.
func TestPromisedCommands(t *testing.T) {
	list := commands(newRootCommand())
	for _, name := range bench.Experiments() {
		list = append(list, "dyno experiment "+name)
	}
	compat.Keeps(t, "promises/commands.txt", list)
}

func commands(cmd *cobra.Command) (list []string) {
	list = append(list, cmd.CommandPath())
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		line := fmt.Sprintf("%s --%s %s=%s", cmd.CommandPath(), f.Name, f.Value.Type(), f.DefValue)
		if f.NoOptDefVal != "" {
			line += " alone=" + f.NoOptDefVal
		}
		list = append(list, strings.ReplaceAll(line, "\n", `\n`))
		if f.Shorthand != "" {
			list = append(list, fmt.Sprintf("%s -%s is --%s", cmd.CommandPath(), f.Shorthand, f.Name))
		}
	})
	for _, c := range cmd.Commands() {
		list = append(list, commands(c)...)
	}
	return list
}

// TestPromisedKeys checks that every promised key of node.yaml and cluster.yaml still exists with the same type.
func TestPromisedKeys(t *testing.T) {
	compat.Keeps(t, "promises/node-yaml.txt", keys("", reflect.TypeFor[nodeFile]()))
	compat.Keeps(t, "promises/cluster-yaml.txt", keys("", reflect.TypeFor[clusterFile]()))
}

func keys(above string, of reflect.Type) (list []string) {
	for of.Kind() == reflect.Slice || of.Kind() == reflect.Pointer {
		of = of.Elem()
	}
	if of.Kind() != reflect.Struct {
		return []string{above + " " + of.String()}
	}
	for i := range of.NumField() {
		key, _, _ := strings.Cut(of.Field(i).Tag.Get("yaml"), ",")
		list = append(list, keys(strings.TrimPrefix(above+"."+key, "."), of.Field(i).Type)...)
	}
	return list
}

// TestPromisedUp checks the fields that `dyno up --json` prints.
func TestPromisedUp(t *testing.T) {
	up := exec.Command("dyno", "up", "--data", t.TempDir(), "--kafka-port", strconv.Itoa(freePorts(t)), "--json")
	out, err := up.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := up.Start(); err != nil {
		t.Fatal(err)
	}
	var told any
	if err := json.NewDecoder(out).Decode(&told); err != nil {
		t.Error(err)
	}
	if err := up.Process.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	if err := up.Wait(); err != nil {
		t.Error(err)
	}
	compat.Keeps(t, "promises/up-json.txt", compat.Fields("dyno up --json", told))
}
