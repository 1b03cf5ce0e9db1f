package localcluster

import (
	"cmp"
	"crypto/rand"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dyno/cmd/internal/nodeconfig"
	"dyno/internal/access"
	"dyno/internal/textfile"
	"dyno/internal/tlsconn"

	"github.com/magiconair/properties"
)

const (
	// AdminUser is the superuser of a secure cluster.
	AdminUser = "admin"
	// ClientProperties is the file in a secure cluster's directory with which a client logs in as AdminUser.
	ClientProperties = "client.properties"

	secureListener = "secure"
	validYears     = 10
)

// secrets is the directory that holds the certificates and the password of a secure cluster.
type secrets string

func secretsOf(clusterDir string) secrets { return secrets(filepath.Join(clusterDir, "security")) }
func (s secrets) path(name string) string { return filepath.Join(string(s), name) }

// create generates the files unless they exist, and returns the password of AdminUser. The nodes get a CA of their
// own, so that a client's certificate does not open the peer port.
func (s secrets) create() (password string, err error) {
	const passwordFile = AdminUser + ".password"
	if _, err := os.Stat(s.path(passwordFile)); err == nil {
		return textfile.Secret(s.path(passwordFile))
	}
	until := time.Now().AddDate(validYears, 0, 0)
	ca := tlsconn.NewAuthority("dyno up", until)
	peerCA := tlsconn.NewAuthority("dyno up, nodes only", until)
	password = rand.Text()
	err = errors.Join(os.MkdirAll(string(s), 0o700),
		ca.Write(s.path("ca")), ca.Issue(pkix.Name{CommonName: "localhost"}, until).Write(s.path("server")),
		peerCA.Write(s.path("peer-ca")), peerCA.Issue(pkix.Name{CommonName: "node"}, until).Write(s.path("peer")))
	if err == nil { // The password comes last, because its file marks the directory as complete.
		err = os.WriteFile(s.path(passwordFile), []byte(password+"\n"), 0o600)
	}
	if err != nil {
		return "", fmt.Errorf("failed to create the certificates: %w", err)
	}
	return password, nil
}

// apply makes a node serve SASL_SSL instead of plaintext on its Kafka port, and enforce ACLs.
func (s secrets) apply(f *nodeconfig.File) {
	cert, key := s.path("server.pem"), s.path("server.key")
	others := slices.DeleteFunc(slices.Clone(f.Listeners), func(l nodeconfig.Listener) bool {
		return l.Name == secureListener
	})
	f.Listeners = append([]nodeconfig.Listener{
		{Name: secureListener, Protocol: "SASL_SSL", Listen: f.Kafka, Cert: cert, Key: key}}, others...)
	f.Kafka, f.AdminTLS = "", nodeconfig.AdminTLS{Cert: cert, Key: key}
	f.PeerTLS = nodeconfig.TLS{CA: s.path("peer-ca.pem"), Cert: s.path("peer.pem"), Key: s.path("peer.key")}
	f.Security.Authorization = cmp.Or(f.Security.Authorization, string(access.Enforce))
	if principal := "User:" + AdminUser; !slices.Contains(f.Security.SuperUsers, principal) {
		f.Security.SuperUsers = append(slices.Clip(f.Security.SuperUsers), principal)
	}
}

// writeClientFiles writes the settings for Java clients and for librdkafka into the cluster's directory.
func (s secrets) writeClientFiles(bootstrap []string, password string) error {
	common := "bootstrap.servers=" + strings.Join(bootstrap, ",") + "\nsecurity.protocol=SASL_SSL\nsasl.mechanism=" +
		access.SCRAM512 + "\n"
	java, paths := &strings.Builder{}, properties.NewProperties()
	fmt.Fprintf(java, "%ssasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required "+
		"username=\"%s\" password=\"%s\";\nssl.truststore.type=PEM\n", common, AdminUser, password)
	paths.DisableExpansion, paths.WriteSeparator = true, "="
	paths.MustSet("ssl.truststore.location", s.path("ca.pem"))
	_, _ = paths.Write(java, properties.ISO_8859_1) // escapes the path; writing to a builder cannot fail
	kcat := fmt.Sprintf("%ssasl.username=%s\nsasl.password=%s\nssl.ca.location=%s\n", common, AdminUser, password,
		s.path("ca.pem"))
	return errors.Join(os.WriteFile(s.path("../"+ClientProperties), []byte(java.String()), 0o600),
		os.WriteFile(s.path("../kcat.conf"), []byte(kcat), 0o600))
}
