package partition

import (
	"flag"
	"os"
	"testing"
)

// TestMain raises rapid's number of checks above its default of 100, unless the command line sets it.
func TestMain(m *testing.M) {
	flag.Parse()
	set := false
	flag.Visit(func(f *flag.Flag) { set = set || f.Name == "rapid.checks" })
	checks := "200"
	if os.Getenv("DYNO_LONG") != "" {
		checks = "50000"
	}
	if !set {
		if err := flag.Set("rapid.checks", checks); err != nil {
			panic(err)
		}
	}
	os.Exit(m.Run())
}
