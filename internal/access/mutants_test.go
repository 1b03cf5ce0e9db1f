//go:build mutants

package access

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"dyno/internal/mutant"
)

// mutantEnv names the mutant of a process that TestSecurityMutants starts.
const mutantEnv = "DYNO_ACCESS_MUTANT"

func init() {
	if err := mutant.Set(os.Getenv(mutantEnv)); err != nil {
		panic(err)
	}
}

// TestSecurityMutants runs one test for each mutant. The test must pass without the mutant, and must fail with the
// given message if the mutant is active.
func TestSecurityMutants(t *testing.T) {
	for _, c := range []struct {
		mutant, test, message string
	}{
		{"ignore-deny", "TestBothNamesApply", "the ACL that denies"},
		{"any-host", "TestHostsAsInJava", "applies to another host"},
		{"keep-removed", "TestRemovedACLHasNoEffect", "after the removal: true"},
		{"only-audit", "TestModes", "mode:enforce"},
		{"keep-session", "TestApply", "but not the deletion"},
		{"any-password", "TestLogin", "PLAIN: a bad login ends"},
		{"any-proof", "TestFinalMessage", "before:x"},
		{"first-returns", "TestApply", "the first user has come back"},
		{"go-subject", "TestSubjectsAsInJava", `but Java's is "UID=app"`},
		{"later-rule", "TestRulesForEitherForm", `yield the names "app" and "guest"`},
		{"silent-change", "TestLogChange", "the log lacks"},
		{"no-throttle", "TestThrottle", "an excess: pause 0s"},
	} {
		t.Run(c.mutant, func(t *testing.T) {
			for m, want := range map[string]string{"": "--- PASS: " + c.test, c.mutant: c.message} {
				cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+c.test+"$")
				cmd.Env = append(os.Environ(), mutantEnv+"="+m)
				out, err := cmd.CombinedOutput()
				if (err != nil) != (m != "") || !strings.Contains(string(out), want) {
					t.Errorf("%s with the mutant %q: %v; want %q in:\n%s", c.test, m, err, want, out)
				}
			}
		})
	}
}
