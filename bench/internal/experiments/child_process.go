package experiments

import (
	"context"
	"io"
	"os"

	"dyno/bench/cell"
	"dyno/bench/internal/floor"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/limiteddisk"
	"dyno/bench/internal/scenario"
	"dyno/bench/micro"
	"dyno/bench/raftcell"
)

// ServeChild is the main function of a child process that takes a measurement. It reads one request from stdin, writes
// events to out, and returns when the work is done or the parent has exited.
func ServeChild(ctx context.Context, out io.Writer) error {
	if limiteddisk.IsKeeper() {
		return limiteddisk.Keep(os.Stdin, out)
	}
	if floor.IsChild() {
		return floor.Serve(ctx, out)
	}
	in, err := cell.Stdin()
	if err != nil {
		return err
	}
	return cell.Serve(ctx, in, out, map[string]cell.Work{
		lab.WorkLoad:        cell.Load(nil),
		lab.WorkSteady:      lab.RunSteady,
		scenario.WorkLookup: scenario.RunLookups,
		scenario.WorkPower:  scenario.RunPower,
		raftcell.Work:       raftcell.Measure,
		lab.WorkRaw:         cell.Raw,
		lab.WorkAppend:      cell.Appending(Systems),
		lab.WorkMicro:       micro.Work,
	})
}
