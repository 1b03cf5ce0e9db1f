//go:build mutants

package access

import "os"

// active is the mutant of this process. TestSecurityMutants sets the variable for the tests that it starts.
var active = mutant(os.Getenv("DYNO_ACCESS_MUTANT"))

func mutated(m mutant) bool { return m == active }
