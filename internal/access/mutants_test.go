//go:build mutants

package access

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestSecurityMutants runs one test for each mutant. The test must pass without the mutant, and must fail with the
// given message if the mutant is active.
func TestSecurityMutants(t *testing.T) {
	for _, c := range []struct {
		mutant        mutant
		test, message string
	}{
		{mutIgnoreDeny, "TestBothNamesApply", "the ACL that denies"},
		{mutAnyHost, "TestHostsAsInJava", "applies to another host"},
		{mutKeepRemoved, "TestRemovedACLHasNoEffect", "after the removal: true"},
		{mutOnlyAudit, "TestModes", "mode:enforce"},
		{mutKeepSession, "TestApply", "but not the deletion"},
		{mutAnyPassword, "TestLogin", "PLAIN: a bad login ends"},
		{mutAnyProof, "TestFinalMessage", "before:x"},
		{mutFirstReturns, "TestApply", "the first user has come back"},
		{mutGoSubject, "TestSubjectsAsInJava", `but Java's is "UID=app"`},
		{mutLaterRule, "TestRulesForEitherForm", `yield the names "app" and "guest"`},
		{mutSilentChange, "TestLogChange", "the log lacks"},
		{mutNoThrottle, "TestThrottle", "an excess: pause 0s"},
	} {
		t.Run(string(c.mutant), func(t *testing.T) {
			for m, want := range map[mutant]string{"": "--- PASS: " + c.test, c.mutant: c.message} {
				cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+c.test+"$")
				cmd.Env = append(os.Environ(), "DYNO_ACCESS_MUTANT="+string(m))
				out, err := cmd.CombinedOutput()
				if (err != nil) != (m != "") || !strings.Contains(string(out), want) {
					t.Errorf("%s with the mutant %q: %v; want %q in:\n%s", c.test, m, err, want, out)
				}
			}
		})
	}
}
