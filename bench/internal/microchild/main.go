// Command microchild is `dyno bench child` for the microbenchmarks only. A comparison with --micro relinks both commits
// for every block, and this program links in two thirds of the time that dyno takes.
package main

import (
	"context"
	"log"
	"os"

	"dyno/bench/cell"
	"dyno/bench/internal/lab"
	"dyno/bench/micro"
)

func main() {
	in, err := cell.Stdin()
	if err == nil {
		err = cell.Serve(context.Background(), in, os.Stdout, map[string]cell.Work{lab.WorkMicro: micro.Work})
	}
	if err != nil {
		log.Fatal("microchild: ", err)
	}
}
