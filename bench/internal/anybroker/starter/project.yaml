# dyno reads this file to compare commits of this repository: dyno compare --base main, dyno gate, dyno bisect.
# `dyno init --help` lists all keys and variables. Commands run under sh -e, in a fresh checkout of each commit.

# Build the commit.
build: |
  make

# Run one node in the foreground. Clients connect to 127.0.0.1:$DYNO_PORT, and $DYNO_DIR is an empty directory.
start: |
  exec ./broker --id "$DYNO_NODE" --listen "127.0.0.1:$DYNO_PORT" --data "$DYNO_DIR"
# A proxy can start its broker in the background first, on the spare ports $DYNO_PORT2 to $DYNO_PORT4.
nodes: 1

# The nodes restart about once a minute. A JVM needs a longer warm-up.
workload: dyno-workload.yaml
warmup: 3s
# window: 500ms
