package kafkapeer

import (
	"crypto/rand"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"dyno/bench/internal/process"
	"dyno/internal/tlsconn"
)

// peerOffset is added to a broker's client port to get the port on which a secure broker serves the other brokers.
const peerOffset = 200

func (c *Config) secret(name string) string { return filepath.Join(process.SecretsDir(c.Dir), name) }

// createSecrets writes the CA and the superuser's password to the same files as `dyno up --secure` does, and writes the
// nodes' key store. It returns the arguments with which Kafka's format tool creates the superuser.
func (c *Config) createSecrets() (formatArgs []string, err error) {
	until, password := time.Now().AddDate(1, 0, 0), rand.Text()
	ca := tlsconn.NewAuthority("dyno-peers", until)
	err = errors.Join(os.MkdirAll(c.secret(""), 0o700), ca.Write(c.secret("ca")),
		ca.Issue(pkix.Name{CommonName: "node"}, until).Write(c.secret("node")))
	key, keyErr := os.ReadFile(c.secret("node.key"))
	cert, certErr := os.ReadFile(c.secret("node.pem"))
	err = errors.Join(err, keyErr, certErr, os.WriteFile(c.secret("keystore.pem"), append(key, cert...), 0o600),
		os.WriteFile(c.secret(process.Superuser+".password"), []byte(password+"\n"), 0o600))
	if err != nil {
		return nil, fmt.Errorf("create the certificates: %w", err)
	}
	return []string{"--add-scram", fmt.Sprintf("SCRAM-SHA-512=[name=%s,password=%s]", process.Superuser, password)}, nil
}

// secureSettings returns the lines of server.properties that correspond to `dyno up --secure`. Clients use SASL_SSL,
// nodes use mutual TLS, and ACLs deny by default.
func (c *Config) secureSettings(port int) []string {
	return []string{
		fmt.Sprintf("listeners=CLIENT://%[1]s:%[2]d,CONTROLLER://%[1]s:%[3]d,PEER://%[1]s:%[4]d",
			host, port, port+controllerOffset, port+peerOffset),
		"listener.security.protocol.map=CLIENT:SASL_SSL,CONTROLLER:SSL,PEER:SSL",
		"inter.broker.listener.name=PEER",
		"listener.name.peer.ssl.client.auth=required",
		"listener.name.controller.ssl.client.auth=required",
		"sasl.enabled.mechanisms=SCRAM-SHA-512",
		"listener.name.client.scram-sha-512.sasl.jaas.config=" +
			"org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + c.secret("keystore.pem"),
		"ssl.truststore.type=PEM", "ssl.truststore.location=" + c.secret("ca.pem"),
		"ssl.cipher.suites=TLS_AES_128_GCM_SHA256", // dyno's cipher; Java would choose the slower AES-256
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:" + process.Superuser + ";User:CN=node",
	}
}
