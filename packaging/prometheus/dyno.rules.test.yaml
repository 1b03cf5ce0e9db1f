# Outages for `promtool test rules`; make test-monitoring runs them. That target also checks that a real cluster exports
# every input series with these labels. There is one sample per minute. "stale" and "_" are failed scrapes.
rule_files: [dyno.rules.yaml]
tests:
  - name: the last node restarts without a majority
    interval: 1m
    input_series:
      - {series: 'up{job="dyno", instance="a"}', values: '1x5 0 1x14'}
      # The node serves without a leader, is restarted, reads its WAL, and waits for a majority until minute 15.
      - {series: 'dyno_raft_leaderless{job="dyno", instance="a"}', values: '0 0 7x3 stale 0 1x6 0x5'}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="DynoNoMajority", alertstate="firing"}[11m30s])
        eval_time: 14m
        exp_samples:
          - labels: '{alertname="DynoNoMajority", alertstate="firing", severity="critical", job="dyno", instance="a"}'
            value: 12
      - {expr: ALERTS, eval_time: 20m}

  - name: a short election
    interval: 1m
    input_series:
      - {series: 'dyno_raft_leaderless{job="dyno", instance="a"}', values: '0 7 0 0'}
    alert_rule_test:
      - {alertname: DynoNoMajority, eval_time: 1m}
      - {alertname: DynoNoMajority, eval_time: 2m}

  - name: a new pod finds the WAL damaged, and the old files are deleted after two hours
    interval: 1m
    input_series:
      - {series: 'dyno_logs_lost{job="dyno", instance="old"}', values: '0x4 stale'}
      - {series: 'dyno_logs_lost_on_disk{job="dyno", instance="old"}', values: '0x4 stale'}
      - {series: 'dyno_logs_lost{job="dyno", instance="new"}', values: '_x6 1x130'}
      - {series: 'dyno_logs_lost_on_disk{job="dyno", instance="new"}', values: '_x6 1x120 0x9'}
    alert_rule_test:
      - {alertname: DynoLogLost, eval_time: 4m}
      - alertname: DynoLogLost
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: dyno, instance: new}
            exp_annotations: {summary: new found its WAL corrupt and rejoined with an empty WAL}
      - {alertname: DynoLogLost, eval_time: 130m}

  - name: a node dies, and its pod is deleted in minute 6
    interval: 1m
    input_series:
      - {series: 'up{job="dyno", instance="a"}', values: '1x20'}
      - {series: 'up{job="dyno", instance="c"}', values: '1 0x4 stale'}
      - {series: 'dyno_node_down{job="dyno", instance="a", peer="3"}', values: '0 1x19'}
      - {series: 'dyno_replicas_out_of_sync{job="dyno", instance="a", peer="3", reason="silence"}', values: '0 4x19'}
    promql_expr_test:
      - expr: &firing count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="DynoDown"}', value: 1}]
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="DynoNodeUnreachable"}', value: 1}
          - {labels: '{alertname="DynoReplicasBehind"}', value: 1}

  - name: a node never finishes starting, and exits every five minutes
    interval: 1m
    input_series:
      - {series: 'dyno_serving{job="dyno", instance="a"}', values: '0x4 stale 0x4 stale 0x2 1'}
      - {series: 'dyno_serving{job="dyno", instance="slow"}', values: '0x4 1x11'}
    promql_expr_test:
      - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="DynoNotServing"}', value: 1}]}
      - {expr: *firing, eval_time: 15m}

  - name: one disk fills in 100 minutes, one is steady at 30 %, and one is steady at 10 %
    interval: 1m
    input_series:
      - {series: 'dyno_disk_size_bytes{job="dyno", instance="fills"}', values: '1000x100'}
      - {series: 'dyno_disk_free_bytes{job="dyno", instance="fills"}', values: '1000-10x100'}
      - {series: 'dyno_wal_full{job="dyno", instance="fills"}', values: '0x98 1 1'}
      - {series: 'dyno_disk_size_bytes{job="dyno", instance="steady"}', values: '1000x100'}
      - {series: 'dyno_disk_free_bytes{job="dyno", instance="steady"}', values: '300x100'}
      - {series: 'dyno_disk_size_bytes{job="dyno", instance="low"}', values: '1000x10 stale'}
      - {series: 'dyno_disk_free_bytes{job="dyno", instance="low"}', values: '100x10 stale'}
    alert_rule_test:
      - alertname: DynoDiskFilling
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: dyno, instance: low}
            exp_annotations: {summary: only 10% of the disk of low is free}
      - {alertname: DynoDiskFilling, eval_time: 55m}
      - alertname: DynoDiskFilling
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: warning, job: dyno, instance: fills}
            exp_annotations: {summary: only 35% of the disk of fills is free}
      - {alertname: DynoDiskFull, eval_time: 98m}
      - alertname: DynoDiskFull
        eval_time: 99m
        exp_alerts:
          - exp_labels: {severity: critical, job: dyno, instance: fills}
            exp_annotations: {summary: fills is rejecting writes because its disk is full}

  - name: a consumer stays stuck while its coordinator changes, and another consumer only pauses
    interval: 1m
    input_series:
      - {series: 'dyno_group_stuck_partitions{job="dyno", instance="a", group="g", topic="t"}', values: '0 2x2 stale'}
      - {series: 'dyno_group_stuck_partitions{job="dyno", instance="b", group="g", topic="t"}', values: '_x4 0 2x4 0x5'}
      - {series: 'dyno_group_stuck_partitions{job="dyno", instance="a", group="h", topic="t"}', values: '0x2 1 1 0x10'}
    alert_rule_test:
      - alertname: DynoConsumerStuck
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: dyno, group: g, topic: t}
            exp_annotations: {summary: group g has stopped reading topic t}
      - {alertname: DynoConsumerStuck, eval_time: 13m}

  - name: a slow disk, a wrong clock, constant elections and a damaged replica, beside a healthy node
    interval: 1m
    input_series:
      - {series: 'dyno_wal_fdatasync_seconds_total{job="dyno", instance="bad"}', values: '0+50x20'}
      - {series: 'dyno_wal_fdatasyncs_total{job="dyno", instance="bad"}', values: '0+100x20'}
      - {series: 'dyno_clock_ahead_seconds{job="dyno", instance="bad"}', values: '-60x20'}
      - {series: 'dyno_raft_elected_total{job="dyno", instance="bad"}', values: '0+10x20'}
      - {series: 'dyno_raft_groups{job="dyno", instance="bad", role="follower"}', values: '9x20'}
      - {series: 'dyno_raft_groups{job="dyno", instance="bad", role="damaged"}', values: '1x20'}
      - {series: 'dyno_wal_fdatasync_seconds_total{job="dyno", instance="good"}', values: '0+1x20'}
      - {series: 'dyno_wal_fdatasyncs_total{job="dyno", instance="good"}', values: '0+1000x20'}
      - {series: 'dyno_clock_ahead_seconds{job="dyno", instance="good"}', values: '0x20'}
      - {series: 'dyno_raft_elected_total{job="dyno", instance="good"}', values: '0x14 9x5'}
      - {series: 'dyno_raft_groups{job="dyno", instance="good", role="follower"}', values: '9x20'}
      - {series: 'dyno_raft_groups{job="dyno", instance="good", role="damaged"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="DynoSlowDisk", instance="bad"}', value: 1}
          - {labels: '{alertname="DynoClock", instance="bad"}', value: 1}
          - {labels: '{alertname="DynoElections", instance="bad"}', value: 1}
          - {labels: '{alertname="DynoReplicaDamaged", instance="bad"}', value: 1}

  - name: node a repairs a batch at once, node b starts with damage that waits, and node c has lost records
    interval: 1m
    input_series:
      - {series: 'dyno_repair_entries_total{job="dyno", instance="a"}', values: '0 0 1x80'}
      - {series: 'dyno_repair_rebuilds_total{job="dyno", instance="a"}', values: '0x82'}
      - {series: 'dyno_damaged_ranges{job="dyno", instance="a", state="repairing"}', values: '0 1 0x80'}
      - {series: 'dyno_raft_groups{job="dyno", instance="b", role="damaged"}', values: '_x3 1x6 0x70'}
      - {series: 'dyno_damaged_ranges{job="dyno", instance="b", state="waiting"}', values: '_x3 1x6 0x70'}
      - {series: 'dyno_damaged_ranges{job="dyno", instance="c", state="lost"}', values: '0x4 1x3 stale _ 1x9 0x60'}
    promql_expr_test:
      - expr: &where count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{alertname="DynoDiskDamagesData", instance="a"}', value: 1}]
      - expr: *where
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="DynoDiskDamagesData", instance="a"}', value: 1}
          - {labels: '{alertname="DynoReplicaDamaged", instance="b"}', value: 1}
          - {labels: '{alertname="DynoRecordsLost", instance="c"}', value: 1}
      - {expr: *where, eval_time: 70m}

  - name: a short burst of failed logins, and later a client that retries a wrong password on two nodes
    interval: 1m
    input_series:
      - {series: 'dyno_logins_failed_total{job="dyno", instance="a"}', values: '0 0 100x18 100+8x20 260x20'}
      - {series: 'dyno_logins_failed_total{job="dyno", instance="b"}', values: '0x20 0+8x20 160x20'}
    alert_rule_test:
      - {alertname: DynoLoginsFailing, eval_time: 6m}
      - {alertname: DynoLoginsFailing, eval_time: 14m}
      - alertname: DynoLoginsFailing
        eval_time: 38m
        exp_alerts:
          - exp_labels: {severity: warning, job: dyno}
            exp_annotations: {summary: 16 logins fail per minute}
      - {alertname: DynoLoginsFailing, eval_time: 48m}

  - name: two nodes see a hanging transaction that is then aborted, and compaction that keeps failing
    interval: 1m
    input_series:
      - {series: 'dyno_health_problems{job="dyno", instance="a", kind="transaction_hanging"}', values: '1x5 0x15'}
      - {series: 'dyno_health_problems{job="dyno", instance="b", kind="transaction_hanging"}', values: '1x5 0x15'}
      - {series: 'dyno_health_problems{job="dyno", instance="a", kind="compaction_failing"}', values: '2x20'}
      - {series: 'dyno_health_problems{job="dyno", instance="b", kind="compaction_failing"}', values: '2x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{alertname="DynoTransactionHanging"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples: [{labels: '{alertname="DynoCompactionFailing"}', value: 1}]

  - name: a frozen disk, a short and a lasting failure of a task, a forgotten setting, and too few replicas
    interval: 1m
    input_series:
      - {series: 'dyno_node_problems{job="dyno", instance="a", kind="disk_stalled", critical="true"}', values: '1x3 0x40'}
      - {series: 'dyno_node_problems{job="dyno", instance="b", kind="task_failing", critical="false"}', values: '1x3 0x40'}
      - {series: 'dyno_node_problems{job="dyno", instance="c", kind="task_failing", critical="false"}', values: '1x20 0x20'}
      - {series: 'dyno_health_problems{job="dyno", instance="a", kind="settings_differ"}', values: '1x40'}
      - {series: 'dyno_health_problems{job="dyno", instance="a", kind="too_few_replicas"}', values: '1x20 0x20'}
    promql_expr_test:
      - expr: *where
        eval_time: 2m
        exp_samples: [{labels: '{alertname="DynoCriticalProblem", instance="a"}', value: 1}]
      - expr: *where
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="DynoProblem", instance="c"}', value: 1}
          - {labels: '{alertname="DynoWritesRefused"}', value: 1}
      - expr: *where
        eval_time: 35m
        exp_samples: [{labels: '{alertname="DynoSettingsDiffer"}', value: 1}]

  - name: a restore is abandoned
    interval: 1m
    input_series:
      - {series: 'dyno_health_problems{job="dyno", instance="a", kind="restore_unfinished"}', values: '1x40'}
    promql_expr_test:
      - {expr: *where, eval_time: 20m}
      - {expr: *where, eval_time: 35m, exp_samples: [{labels: '{alertname="DynoRestoreUnfinished"}', value: 1}]}

  - name: a CA expires in 20 days, and the short-lived certificate of another node is not due yet
    interval: 1m
    input_series:
      - {series: 'dyno_certificate_expiry_timestamp_seconds{job="dyno", instance="a", port="peer_tls", file="ca"}', values: '1728600x20'}
      - {series: 'dyno_certificate_expiry_timestamp_seconds{job="dyno", instance="a", port="peer_tls", file="cert"}', values: '9000000x20'}
      - {series: 'dyno_certificate_expiry_timestamp_seconds{job="dyno", instance="b", port="peer_tls", file="cert"}', values: '80000x20'}
      - {series: 'dyno_node_problems{job="dyno", instance="a", kind="certificate_expiring", critical="false"}', values: '1x20'}
      - {series: 'dyno_node_problems{job="dyno", instance="b", kind="certificate_expiring", critical="false"}', values: '0x20'}
    alert_rule_test:
      - {alertname: DynoProblem, eval_time: 10m}
      - alertname: DynoCertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: dyno, instance: a}
            exp_annotations: {summary: a certificate of a expires in 20d 0h 0m 0s}

  - name: a file is deleted once
    interval: 1m
    input_series:
      - {series: 'dyno_node_problems{job="dyno", instance="a", kind="files_lost", critical="false"}', values: '1 1 0x40'}
    promql_expr_test:
      - expr: *where
        eval_time: 10m
        exp_samples: [{labels: '{alertname="DynoProblem", instance="a"}', value: 1}]
      - {expr: *where, eval_time: 35m}
