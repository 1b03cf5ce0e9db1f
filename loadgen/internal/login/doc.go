// Package login builds the TLS configuration and the SASL mechanism that all clients of the load generator share. It
// reads them from files, environment variables or a Java or librdkafka client.properties file.
//
// It does not connect to brokers. The only address that it contacts is the OAuth token endpoint that the user
// configured, which must use HTTPS or be on this machine. It never queries a cloud metadata service for instance or
// container credentials.
//
// A client.properties file may be in UTF-8, UTF-16 or ISO 8859-1. Backslashes follow Java's rules, but are literal in
// librdkafka's user name, password and client secret. Settings that security.protocol does not enable are ignored, and
// so are their unresolved placeholders. A placeholder with another name than env, file or dir works if
// config.providers.NAME.class is one of these three providers, whose parameters are ignored.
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
