package main

import (
	"fmt"
	"io"
	"os"
	"strings"

	"dyno/cmd/internal/exitcode"
	"dyno/internal/textfile"
	"dyno/loadgen"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// clusterFlags holds the flags for connecting and authenticating to a running cluster. Secrets are read from files or
// the environment, because other users of the machine can see command-line arguments.
type clusterFlags struct {
	config, sasl           string
	url, scope, extensions string
	tls                    loadgen.TLSConfig
}

// loginFlags lists the names of the flags in clusterFlags.
var loginFlags = []string{"command-config", "tls", "tls-ca", "tls-cert", "tls-key", "tls-server-name",
	"sasl", "oauth-url", "oauth-scope", "oauth-extensions"}

// add registers the flags with cmd.
func (fl *clusterFlags) add(cmd *cobra.Command) { fl.register(cmd.Flags()) }

func (fl *clusterFlags) register(f *pflag.FlagSet) {
	f.StringVar(&fl.config, "command-config", "",
		"client.properties file as for Kafka's tools, with brokers, TLS and SASL; flags override it")
	addAliases(f.Lookup("command-config"), "producer.config", "consumer.config")
	f.BoolVar(&fl.tls.Enable, "tls", false,
		"use TLS and trust the system's CAs; the other --tls-* flags also enable TLS")
	f.StringVar(&fl.tls.CA, "tls-ca", "",
		"PEM file, trust store or directory with the CA that signed the brokers' certificates; enables TLS")
	f.StringVar(&fl.tls.Cert, "tls-cert", "", "PEM file of the client's certificate")
	f.StringVar(&fl.tls.Key, "tls-key", "", "PEM file of the client's private key")
	f.StringVar(&fl.tls.ServerName, "tls-server-name", "",
		"name to expect in the brokers' certificates, if it differs from the address, as with a tunnel")
	f.StringVar(&fl.sasl, "sasl", "", `SASL credentials; SECRET is a file or env:NAME:
plain:USER:SECRET, scram-256:…, scram-512:…,
oauthbearer::TOKEN, oauthbearer:CLIENT_ID:SECRET with --oauth-url,
aws-msk-iam[:PROFILE]`)
	f.StringVar(&fl.url, "oauth-url", "", "OAuth token endpoint for the client ID and secret, https://…")
	f.StringVar(&fl.scope, "oauth-scope", "", "OAuth scope to request")
	f.StringVar(&fl.extensions, "oauth-extensions", "", "SASL extensions to send with the token, key=value,…")
}

const passwordHelp = "file that holds the user's password, or env:NAME for an environment variable"

// readPassword reads the password that --password-from names. An error does not quote the flag's value, because it may
// be the password itself.
func readPassword(from string, warnings io.Writer) (password string, err error) {
	var trimmed bool
	if from == "" {
		return "", usageError("want --password-from with a file or env:NAME")
	} else if name, ok := strings.CutPrefix(from, "env:"); ok {
		password = os.Getenv(name)
	} else if password, trimmed, err = textfile.TrimmedSecret(from); err != nil {
		return "", usageError("--password-from: %w", err)
	}
	if password == "" || strings.Contains(password, "\x00") {
		return "", usageError("--password-from: the password is empty or contains a NUL character")
	}
	if trimmed {
		fmt.Fprintln(warnings, "warning: the blanks at the end of the line are not part of the password; to keep "+
			"them, write the file without a line ending, or use env:NAME")
	}
	return password, nil
}

// apply reads --command-config, if given, and overrides that file's values with the other flags.
func (fl *clusterFlags) apply(brokers *[]string, t *loadgen.TLSConfig, s *loadgen.SASLConfig) (err error) {
	if fl.config != "" {
		var found []string
		found, *t, *s, err = loadgen.ReadClientProperties(fl.config)
		// After an error, the SASL settings are set only if they caused the error. --sasl replaces them.
		if err != nil && (fl.sasl == "" || *s == loadgen.SASLConfig{}) {
			return exitcode.Wrap(exitcode.Usage, err)
		}
		if len(*brokers) == 0 {
			*brokers = found
		}
	}
	if parsed := loadgen.ParseBrokers(strings.Join(*brokers, ",")); len(parsed) > 0 {
		*brokers = parsed
	}
	t.Enable = t.Enable || fl.tls.Enable
	if fl.tls.Cert != "" || fl.tls.Key != "" {
		t.Cert, t.Key = fl.tls.Cert, fl.tls.Key
	}
	if fl.sasl != "" {
		if *s, err = loadgen.ParseSASL(fl.sasl); err != nil {
			return exitcode.Wrap(exitcode.Usage, err)
		}
	}
	for to, from := range map[*string]string{&t.CA: fl.tls.CA, &t.ServerName: fl.tls.ServerName,
		&s.TokenURL: fl.url, &s.Scope: fl.scope, &s.Extensions: fl.extensions} {
		if from != "" {
			*to = from
		}
	}
	return nil
}

// noteUnused names the settings in --command-config that concern neither the brokers nor the login.
func (fl *clusterFlags) noteUnused(cmd *cobra.Command) {
	if fl.config != "" {
		noteUnapplied(cmd, fl.config, withFlags(cmd, loadgen.UnusedClientProperties(fl.config)))
	}
}
