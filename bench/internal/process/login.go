package process

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"path/filepath"

	"dyno/internal/textfile"
	"dyno/loadgen"
)

// Superuser is the user that `dyno up --secure` creates.
const Superuser = "admin"

// SecretsDir returns the directory in which `dyno up --secure` keeps the certificates and passwords of a cluster.
func SecretsDir(clusterDir string) string { return filepath.Join(clusterDir, "security") }

// Login returns the settings with which a user logs in to a secure cluster. The user's password is in the file
// USER.password in SecretsDir.
func Login(clusterDir, user string) (loadgen.TLSConfig, loadgen.SASLConfig) {
	dir := SecretsDir(clusterDir)
	return loadgen.TLSConfig{CA: filepath.Join(dir, "ca.pem")},
		loadgen.SASLConfig{Mechanism: "SCRAM-SHA-512", User: user, PassFile: filepath.Join(dir, user+".password")}
}

// AdminClient returns the client for the cluster's admin addresses. If the cluster is secure, the returned client uses
// HTTPS and logs in as Superuser. Otherwise AdminClient returns its argument.
func (c *Cluster) AdminClient(plain *http.Client) *http.Client {
	if c.ClientProperties == "" {
		return plain
	}
	return &http.Client{Transport: adminLogin(filepath.Dir(c.ClientProperties))}
}

// adminLogin is an http.RoundTripper that logs in to the secure cluster in the named directory.
type adminLogin string

func (dir adminLogin) RoundTrip(req *http.Request) (*http.Response, error) {
	files, user := Login(string(dir), Superuser)
	var config *tls.Config
	password, err := textfile.Secret(user.PassFile)
	if err == nil {
		config, err = files.Load()
	}
	if err != nil {
		return nil, fmt.Errorf("log in to the admin port: %w", err)
	}
	req = req.Clone(req.Context())
	req.URL.Scheme = "https"
	req.SetBasicAuth(user.User, password)
	return (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(req)
}
