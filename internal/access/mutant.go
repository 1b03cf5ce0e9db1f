package access

// mutant names a deliberate security bug. Only a build with the tag mutants can enable it; see mutants_on.go.
type mutant string

const (
	mutIgnoreDeny   mutant = "ignore-deny"   // an ACL that allows overrides an ACL that denies
	mutAnyHost      mutant = "any-host"      // an ACL for one host applies to all hosts
	mutKeepRemoved  mutant = "keep-removed"  // a removed ACL still applies
	mutOnlyAudit    mutant = "only-audit"    // a denied request is logged, but served
	mutKeepSession  mutant = "keep-session"  // the session of a deleted user stays valid
	mutAnyPassword  mutant = "any-password"  // PLAIN and the admin port accept a wrong password
	mutAnyProof     mutant = "any-proof"     // SCRAM accepts a wrong proof
	mutFirstReturns mutant = "first-returns" // the user from dyno format comes back after its deletion
	mutGoSubject    mutant = "go-subject"    // a certificate lacks the name that Kafka gives it
	mutLaterRule    mutant = "later-rule"    // a certificate also gets the name from a later principal rule
	mutSilentChange mutant = "silent-change" // changes of users, ACLs and quotas are not logged
	mutNoThrottle   mutant = "no-throttle"   // bytes do not count against a quota
)
