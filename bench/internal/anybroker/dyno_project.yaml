# How dyno compare --base REV --workload FILE builds and starts the commits of dyno.
build: GOWORK=off go build -trimpath -buildvcs=false -ldflags=-w -o bin/dyno ./cmd/dyno
start: |
  config="$DYNO_DIR.yaml" node=0
  echo peers: >"$config"
  for port in $DYNO_PORTS2; do
    node=$((node + 1))
    echo "  - {node: $node, raft: '127.0.0.1:$port'}" >>"$config"
  done
  bin/dyno format --data "$DYNO_DIR/data" --cluster-id compare --node-id "$DYNO_NODE"
  exec bin/dyno serve --config "$config" --data "$DYNO_DIR/data" --kafka "127.0.0.1:$DYNO_PORT" \
    --raft "127.0.0.1:$DYNO_PORT2" --admin "127.0.0.1:$DYNO_PORT3"
nodes: 3
workload: given with --workload
