// Command overlay writes the patched Go runtime of package seeded to the directory that its argument names.
package main

import (
	"log"
	"os"
	"os/exec"
	"strings"

	"dyno/internal/seeded"
)

func main() {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err == nil {
		err = seeded.Write(strings.TrimSpace(string(root)), os.Args[1])
	}
	if err != nil {
		log.Fatal("overlay: ", err)
	}
}
