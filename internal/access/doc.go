// Package access decides who a client is, what the client may do, and how fast. It does no I/O except logging, and
// knows nothing about Kafka's requests or about HTTP.
//
// A Policy holds the cluster's users, ACLs and quotas. It is immutable, and is part of the metadata image. A Guard
// combines the current Policy with the settings of one node:
//
//   - Guard.Login and Guard.CheckPassword authenticate a client (sasl_scram_plain.go). The result is an Identity.
//   - PrincipalRules.Identify returns the Identity of a certificate (principalmapping.go, certsubject.go).
//   - Guard.Rights tells what an Identity may do (authorizer.go, aclindex.go).
//   - Guard.Throttle counts a client's bytes against its quota (throttletime.go).
//
// As in Kafka, a certificate's subject spells attributes other than CN, OU, O, L, ST, C, STREET, DC and UID as an OID.
// If Go spells the subject differently, the client has both names. Only the first principal rule that matches either
// spelling applies, but a later DEFAULT still applies to the other spelling.
//
// # Invariants
//
//   - A Policy holds no password. It holds only the SCRAM keys that verify a password.
//   - A login of an unknown user takes the same steps, and fails with the same error, as a wrong password.
//   - A Rights value uses one Policy, so all checks of a request agree with each other.
//   - No error and no log line contains a password, a key or a SASL message.
//   - A change of one entry takes logarithmic time and memory, because policies share their unchanged parts.
//   - Policy.Apply is deterministic, because every replica of the metadata runs it. Its rules and the rules of
//     Change.Check belong to cluster level 7.
//
// The package starts no goroutines.
package access
