# Prometheus alerts for dyno. Add this file to rule_files, and scrape the admin addresses of the nodes in a job named
# dyno. docs/runbook.md explains how to respond to each alert.
groups:
  - name: dyno
    rules:
      - alert: DynoDown
        expr: up{job="dyno"} == 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is not responding"}
      - alert: DynoDiskFull
        expr: dyno_wal_full == 1
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} is rejecting writes because its disk is full"}
      - alert: DynoNoMajority
        expr: dyno_raft_leaderless > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} replicas on {{ $labels.instance }} have no leader: their partitions have no quorum"}
      - alert: DynoReplicasBehind
        expr: sum by (peer) (dyno_replicas_out_of_sync) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} replicas on node {{ $labels.peer }} are out of sync"}
      - alert: DynoReplicaDamaged
        expr: dyno_raft_groups{role="damaged"} > 0
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} replicas on {{ $labels.instance }} are damaged and have stopped"}
      - alert: DynoLogLost
        expr: increase(dyno_logs_lost[1h]) > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} found its WAL corrupt and rejoined with an empty WAL"}
      - alert: DynoSlowDisk
        expr: rate(dyno_wal_fdatasync_seconds_total[5m]) / rate(dyno_wal_fdatasyncs_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "disk syncs on {{ $labels.instance }} take {{ $value }} s on average"}
      - alert: DynoClock
        expr: abs(dyno_clock_ahead_seconds) > 10
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "the clock of {{ $labels.instance }} differs from the cluster median by {{ $value }} s"}
      - alert: DynoElections
        expr: increase(dyno_raft_elected_total[10m]) > 3 * sum without (role) (dyno_raft_groups)
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has frequent leader elections: check its network and CPU"}
