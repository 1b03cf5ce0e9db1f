// Package login builds the TLS configuration and the SASL mechanism that all clients of the load generator share. It
// reads them from files, environment variables or a Java or librdkafka client.properties file.
//
// It does not connect to brokers. The only address that it contacts is the OAuth token endpoint that the user
// configured, which must use HTTPS or be on this machine. It never queries a cloud metadata service for instance or
// container credentials.
//
// # Invariants
//
//   - The types TLS and SASL contain only the locations of secrets, so their values can be printed, compared and passed
//     to another process on this machine. For another machine, Pack reads the secrets, and Unpack keeps them in memory.
//   - Errors never contain a secret. They also omit the path of a secret file, in case the user gave the secret itself
//     instead of a path.
//   - Tokens and AWS keys are reloaded for later logins, so they can be replaced during a run. Packed tokens and keys
//     cannot be replaced.
//
// Read next: sasl.go, then oauthbearer.go, aws_msk_iam.go, tls.go, keystore.go, properties.go and pack_for_agents.go.
package login
