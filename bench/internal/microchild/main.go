// Command microchild is `dyno bench child` for the microbenchmarks only. A comparison with --micro relinks both commits
// for every block, and this program links in two thirds of the time that dyno takes.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"dyno/bench/cell"
	"dyno/bench/internal/lab"
	"dyno/bench/micro"
)

func main() {
	if err := serve(); err != nil {
		fmt.Fprintln(os.Stderr, "microchild:", err)
		os.Exit(1)
	}
}

func serve() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	in, err := cell.Stdin()
	if err != nil {
		return err
	}
	return cell.Serve(ctx, in, os.Stdout, map[string]cell.Work{lab.WorkMicro: micro.Work})
}
