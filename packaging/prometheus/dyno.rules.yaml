# Prometheus alerts for dyno. Add this file to rule_files, and scrape the admin addresses of the nodes in a job named
# dyno. docs/runbook.md explains how to respond to each alert. The rules need Prometheus 2.42 or newer.
groups:
  - name: dyno
    rules:
      - alert: DynoDown
        expr: up{job="dyno"} == 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is not responding"}
      # On Kubernetes, a pod that does not exist is not a target, so DynoDown does not fire for it.
      - alert: DynoNodeUnreachable
        expr: max by (job, peer) (dyno_node_down) == 1 unless on (job) up == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "node {{ $labels.peer }} does not answer the other nodes"}
      # A node exits if its start takes too long. The range bridges the gap until it runs again.
      - alert: DynoNotServing
        expr: max_over_time(dyno_serving[2m]) == 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is running, but has not finished starting"}
      - alert: DynoDiskFilling
        expr: >-
          dyno_disk_free_bytes / dyno_disk_size_bytes < 0.15
          or dyno_disk_free_bytes / dyno_disk_size_bytes < 0.4 and predict_linear(dyno_disk_free_bytes[30m], 7200) < 0
        for: 2m
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations: {summary: "only {{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free"}
      - alert: DynoDiskFull
        expr: dyno_wal_full == 1
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} is rejecting writes because its disk is full"}
      - alert: DynoNoMajority
        expr: dyno_raft_leaderless > 0
        for: 1m
        keep_firing_for: 3m # while the node restarts and reads its WAL
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} replicas on {{ $labels.instance }} have no leader: their partitions have no quorum"}
      - alert: DynoReplicasBehind
        expr: sum by (peer) (dyno_replicas_out_of_sync) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} replicas on node {{ $labels.peer }} are out of sync"}
      - alert: DynoReplicaDamaged
        expr: >-
          max by (job, instance) (min_over_time(dyno_raft_groups{role="damaged"}[1m]) > 0
          or min_over_time(dyno_damaged_ranges{state!="lost"}[5m]) > 0)
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} has damaged replicas that it has not been able to repair"}
      - alert: DynoRecordsLost
        expr: dyno_damaged_ranges{state="lost"} > 0
        keep_firing_for: 3m # while the node restarts
        labels: {severity: critical}
        annotations: {summary: "no replica has a good copy of some records on {{ $labels.instance }}"}
      # A repair at startup comes before the first scrape, so the counters of a new process count in full.
      - alert: DynoDiskDamagesData
        expr: >-
          increase(dyno_repair_entries_total[1h]) + increase(dyno_repair_rebuilds_total[1h]) > 0
          or dyno_repair_entries_total + dyno_repair_rebuilds_total > 0 and time() - process_start_time_seconds < 3600
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has repaired damaged data: test its disk"}
      - alert: DynoLogLost
        expr: dyno_logs_lost > 0 unless dyno_logs_lost_on_disk == 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} found its WAL corrupt and rejoined with an empty WAL"}
      # The series moves to another node when the group's coordinator changes.
      - alert: DynoConsumerStuck
        expr: max by (job, group, topic) (max_over_time(dyno_group_stuck_partitions[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "group {{ $labels.group }} has stopped reading topic {{ $labels.topic }}"}
      # Every node reports the problems of the whole cluster.
      - alert: DynoTransactionHanging
        expr: max by (job) (dyno_health_problems{kind="transaction_hanging"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "hanging transactions block read_committed consumers in {{ $value }} partitions"}
      - alert: DynoCompactionFailing
        expr: max by (job) (dyno_health_problems{kind="compaction_failing"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "log compaction keeps failing in {{ $value }} partitions"}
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
      # A person who mistypes a password stays below this limit. A client that retries in a loop does not.
      - alert: DynoLoginsFailing
        expr: sum by (job) (rate(dyno_logins_failed_total[5m])) * 60 > 10
        for: 10m
        labels: {severity: warning}
        annotations: {summary: '{{ $value | printf "%.0f" }} logins fail per minute'}
      # The next three alerts cover every kind of problem that a node finds in itself.
      - alert: DynoCriticalProblem
        expr: dyno_node_problems{critical="true"} > 0
        for: 1m
        keep_firing_for: 3m # while the node restarts
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} reports {{ $labels.kind }}: see its status page"}
      - alert: DynoProblem
        # A node shows a deleted file for only two minutes.
        expr: >-
          dyno_node_problems{critical="false", kind!="certificate_expiring"} > 0
          or max_over_time(dyno_node_problems{kind=~"files_lost|data_repaired"}[30m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} reports {{ $labels.kind }}: see its status page"}
      - alert: DynoCertificateExpiring
        expr: >-
          min by (job, instance) (dyno_certificate_expiry_timestamp_seconds) - time()
          and on (job, instance) dyno_node_problems{kind="certificate_expiring"} > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "a certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"}
      - alert: DynoRestoreUnfinished
        expr: max by (job) (dyno_health_problems{kind="restore_unfinished"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} topics are closed to clients until their restore is complete"}
      # Settings differ during each rolling restart that changes them.
      - alert: DynoSettingsDiffer
        expr: max by (job) (dyno_health_problems{kind="settings_differ"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} settings differ between the nodes"}
      - alert: DynoWritesRefused
        expr: max by (job, kind) (dyno_health_problems{kind=~"no_leader|too_few_replicas"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} topics refuse writes: {{ $labels.kind }}"}
