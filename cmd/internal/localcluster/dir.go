package localcluster

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strconv"

	"dyno/cmd/internal/exitcode"
	"dyno/cmd/internal/nodeconfig"
	"dyno/engine"
	"dyno/engine/ids"
	"dyno/internal/textfile"
	"dyno/wal/vfs"

	"github.com/goccy/go-yaml"
)

const (
	// manifestName is the file that marks a directory as created by `dyno up`.
	manifestName = "cluster.yaml"

	// `dyno up` sets the broker config named replicationKey to defaultReplicas, because a user who starts several nodes
	// expects records to survive the loss of a node.
	replicationKey  = "default.replication.factor"
	defaultReplicas = 3
)

// Manifest is the content of cluster.yaml, the file that describes a cluster directory.
type Manifest struct {
	ClusterID string `yaml:"cluster_id"`
	Nodes     int    `yaml:"nodes"`
	Leases    bool   `yaml:"leases,omitempty"` // see engine.Leases
	Secure    bool   `yaml:"secure,omitempty"` // see secure.go
}

// nodeDir is the subdirectory of one node.
type nodeDir struct {
	dir, config string          // the paths of the subdirectory and of its node.yaml
	file        nodeconfig.File // the content of node.yaml
}

// NewClusterID returns a random cluster ID.
func NewClusterID() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails; see crypto/rand
	return hex.EncodeToString(b[:])
}

// prepare creates the cluster directory, or checks that an existing directory matches c, and updates the configuration
// of every node. It validates the settings before it writes anything, except for the certificates of a secure cluster.
func (c *Config) prepare() (clusterID string, nodes []nodeDir, err error) {
	var common nodeconfig.File
	if c.ConfigFile != "" {
		if common, err = nodeconfig.Read(c.ConfigFile); err != nil {
			return "", nil, err
		}
	}
	c.applyFlags(&common)
	early := common
	if c.Secure { // These settings may name the certificates that are created below.
		early.Listeners = nil
		early.AdminTLS = nodeconfig.AdminTLS{}
		early.PeerTLS = nodeconfig.TLS{}
	}
	if err := early.Validate(); err != nil {
		return "", nil, err
	}
	dir, err := filepath.Abs(c.Dir)
	if err != nil {
		return "", nil, err
	}
	m, err := c.openManifest(dir)
	if err != nil {
		return "", nil, err
	}
	var password string
	if c.Secure = m.Secure; c.Secure {
		if password, err = secretsOf(dir).create(); err == nil {
			err = secretsOf(dir).writeClientFiles(c.bootstrap(), password)
		}
		if err = cmp.Or(err, common.Validate()); err != nil {
			return "", nil, err
		}
	}
	nodes = make([]nodeDir, c.Nodes)
	for i := range nodes {
		if nodes[i], err = c.prepareNode(dir, m, i+1, common, password); err != nil {
			return "", nil, err
		}
	}
	return m.ClusterID, nodes, nil
}

// applyFlags overrides the Raft transport in f, and sets the default replication factor unless f already has one.
func (c *Config) applyFlags(f *nodeconfig.File) {
	f.Transport = cmp.Or(c.Transport, f.Transport)
	if c.Nodes > 1 {
		broker := map[string]string{replicationKey: strconv.Itoa(min(defaultReplicas, c.Nodes))}
		maps.Copy(broker, f.Broker)
		f.Broker = broker
	}
}

// openManifest reads cluster.yaml in dir and checks it against c. It creates that file if dir is empty or missing.
func (c *Config) openManifest(dir string) (m Manifest, err error) {
	name := filepath.Join(dir, manifestName)
	b, err := os.ReadFile(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		m = Manifest{ClusterID: NewClusterID(), Nodes: c.Nodes, Leases: c.Leases, Secure: c.Secure}
		return m, m.create(dir)
	case err != nil:
		return m, fmt.Errorf("failed to read %s: %w", name, err)
	}
	doc, err := textfile.Parse(name, b)
	if err == nil {
		err = doc.Decode(&m)
	}
	switch {
	case err != nil:
		return m, err
	case m.ClusterID == "" || m.Nodes != c.Nodes:
		return m, exitcode.Errorf(exitcode.Usage,
			"%s contains a cluster of %d nodes, but --nodes is %d; use --nodes %[2]d or another --data", dir, m.Nodes,
			c.Nodes)
	case c.Leases && !m.Leases:
		return m, exitcode.Errorf(exitcode.Usage,
			"%s contains a cluster without leases, and leases cannot be enabled later; use another --data", dir)
	case c.Secure && !m.Secure:
		return m, exitcode.Errorf(exitcode.Usage, "%s contains a cluster without security; use another --data, or "+
			"follow the steps for a running cluster in docs/security.md", dir)
	}
	return m, nil
}

// create writes m into dir, which must be empty or missing.
func (m Manifest) create(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("failed to create the cluster directory: %w", err)
	}
	if entries, err := os.ReadDir(dir); err != nil {
		return err
	} else if len(entries) > 0 {
		return fmt.Errorf("%s is not empty and was not created by dyno up; choose another --data, "+
			"or start the node in that directory with: dyno serve --data", dir)
	}
	b, err := yaml.Marshal(m)
	if err != nil {
		return err
	}
	return textfile.WriteWhole(filepath.Join(dir, manifestName), b)
}

// prepareNode formats the data directory of a node if necessary, and writes the node's configuration. It keeps the
// settings that the user added to node.yaml. If c.ConfigFile is set, the given common settings replace the user's
// settings. The password is empty unless the cluster is secure.
func (c *Config) prepareNode(clusterDir string, m Manifest, id int, common nodeconfig.File, password string) (
	nodeDir, error) {
	n := nodeDir{dir: filepath.Join(clusterDir, "node-"+strconv.Itoa(id))}
	n.config = filepath.Join(n.dir, "node.yaml")
	data := filepath.Join(n.dir, "data")
	if err := os.MkdirAll(n.dir, 0o755); err != nil {
		return n, fmt.Errorf("failed to create the directory of node %d: %w", id, err)
	}
	_, err := engine.ReadMeta(vfs.OS(), data)
	if errors.Is(err, engine.ErrUnformatted) {
		var options []engine.FormatOption
		if m.Leases {
			options = append(options, engine.Leases)
		}
		if m.Secure {
			err = engine.FormatWithUser(vfs.OS(), data, m.ClusterID, ids.NodeID(id), AdminUser, password, options...)
		} else {
			err = engine.Format(vfs.OS(), data, m.ClusterID, ids.NodeID(id), options...)
		}
	}
	if err != nil {
		return n, err
	}
	if _, err := os.Stat(n.config); err == nil {
		if n.file, err = nodeconfig.Read(n.config); err != nil {
			return n, err
		}
	}
	before := n.file
	if c.ConfigFile != "" {
		n.file = common
		n.file.Listeners = shiftPorts(common.Listeners, id-1)
	}
	c.applyFlags(&n.file)
	n.file.Peers = nil
	for peer := 1; c.Nodes > 1 && peer <= c.Nodes; peer++ { // a single node has no list of peers
		n.file.Peers = append(n.file.Peers, nodeconfig.Peer{Node: int32(peer), Raft: c.addr(peer, RaftPortOffset)})
	}
	n.file.NodeID = int32(id)
	n.file.ClusterID = m.ClusterID
	n.file.Data = data
	n.file.Kafka = c.addr(id, 0)
	n.file.Raft = c.addr(id, RaftPortOffset)
	n.file.Admin = c.addr(id, AdminPortOffset)
	if m.Secure {
		secretsOf(clusterDir).apply(&n.file)
	}
	if reflect.DeepEqual(before, n.file) {
		return n, nil
	}
	return n, n.file.Write(n.config)
}
