# Configuration of the node that dyno.service runs. `man dyno-serve` lists all keys.
# To apply a change, run: systemctl restart dyno

data: /var/lib/dyno/node

# These addresses accept local connections only. To accept remote clients and other nodes, use a network address of
# this machine. Keep the ports on a private network, or add TLS and logins as docs/security.md describes.
kafka: 127.0.0.1:9092
raft: 127.0.0.1:9192
admin: 127.0.0.1:9292

# All nodes of the cluster. Use the same list on every node. Without peers, the node is a single-node cluster.
# peers:
#   - {node: 1, raft: 10.0.0.1:9192}
#   - {node: 2, raft: 10.0.0.2:9192}
#   - {node: 3, raft: 10.0.0.3:9192}
