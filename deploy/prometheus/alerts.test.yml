# Tests when each alert fires and when it does not. Run `promtool test rules deploy/prometheus/*.test.yml`.
rule_files:
  - alerts.yml

evaluation_interval: 15s

tests:
  - name: one of everything that goes wrong
    interval: 15s
    input_series:
      - { series: 'up{job="flotilla", node="3"}', values: '1x3 0x200' }
      - { series: 'flotilla_leaderless_partitions{node="1"}', values: '0x3 2x200' }
      - { series: 'flotilla_under_replicated_partitions{node="1"}', values: '0x3 5x200' }
      - { series: 'flotilla_broken_shards{node="2"}', values: '0x3 1x200' }
      - { series: 'flotilla_raft_shards_broken{node="2"}', values: '0x3 1x200' }
      - { series: 'flotilla_quarantined{node="2"}', values: '0x3 1x200' }
      - { series: 'flotilla_store_corrupt_rows_total{node="2"}', values: '0x3 1x200' }
      - { series: 'flotilla_corrupt_reads_total{node="2"}', values: '0x203' }
      - { series: 'flotilla_store_sync_seconds_bucket{node="2", le="0.0512"}', values: '0+1x200' }
      - { series: 'flotilla_store_sync_seconds_bucket{node="2", le="0.1024"}', values: '0+100x200' }
      - { series: 'flotilla_store_sync_seconds_bucket{node="2", le="+Inf"}', values: '0+100x200' }
      - { series: 'flotilla_store_read_errors_total{node="2"}', values: '0+5x200' }
      - { series: 'flotilla_disk_free_bytes{node="2"}', values: '5x200' }
      - { series: 'flotilla_disk_size_bytes{node="2"}', values: '100x200' }
      - { series: 'flotilla_disk_state{node="2"}', values: '0x3 2x200' }
      - { series: 'flotilla_group_lag_records{group="slow"}', values: '200000x200' }
      - { series: 'flotilla_group_lag_seconds{group="slow"}', values: '0+15x200' }
      - { series: 'flotilla_group_lag_unknown_partitions{group="slow"}', values: '1x200' }
      - { series: 'flotilla_queue_oldest_age_seconds{node="1", group="slow", topic="orders", partition="0"}', values: '3000+15x200' }
      - { series: 'flotilla_queue_dead_letters_total{node="1", cause="REJECTED"}', values: '0+1x200' }
      - { series: 'flotilla_queue_dead_letter_failures_total{node="1"}', values: '0+1x200' }
      - { series: 'flotilla_transaction_oldest_age_seconds{node="1"}', values: '0+15x200' }
      - { series: 'flotilla_produce_errors_total{node="1", reason="STORAGE_FAILURE"}', values: '0+10x200' }
      - { series: 'flotilla_produce_requests_total{node="1"}', values: '0+100x200' }
      - { series: 'flotilla_produce_stage_seconds_bucket{node="1", stage="total", le="0.4096"}', values: '0+1x200' }
      - { series: 'flotilla_produce_stage_seconds_bucket{node="1", stage="total", le="0.8192"}', values: '0+100x200' }
      - { series: 'flotilla_produce_stage_seconds_bucket{node="1", stage="total", le="+Inf"}', values: '0+100x200' }
      - { series: 'flotilla_raft_elections_total{node="1", cause="silent"}', values: '0+1x200' }
      - { series: 'flotilla_trace_spans_dropped_total{node="1", reason="export"}', values: '0+5x200' }
      - { series: 'flotilla_metrics_exports_total{node="1", result="failed"}', values: '0+1x200' }
      - { series: 'flotilla_server_certificate_expires_seconds{node="1"}', values: '200000x200' }
    alert_rule_test:
      - eval_time: 30m
        alertname: FlotillaNodeDown
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, node: '3' }
            exp_annotations:
              summary: "A node is not responding to scrapes."
              runbook: docs/operating/alerts.md#flotillanodedown
      - eval_time: 30m
        alertname: FlotillaNoLeader
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "Partitions have no leader and are unavailable for reads and writes."
              runbook: docs/operating/alerts.md#flotillanoleader
      - eval_time: 30m
        alertname: FlotillaUnderReplicated
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "Partitions are under-replicated: some replicas are missing or out of sync."
              runbook: docs/operating/alerts.md#flotillaunderreplicated
      - eval_time: 30m
        alertname: FlotillaShardBroken
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "A shard has stopped permanently on a node because its state or log is inconsistent."
              runbook: docs/operating/alerts.md#flotillashardbroken
      - eval_time: 30m
        alertname: FlotillaQuarantined
        exp_alerts:
          - exp_labels: { severity: critical, node: '2' }
            exp_annotations:
              summary: "A node is quarantined because its store may have lost data."
              runbook: docs/operating/alerts.md#flotillaquarantined
      - eval_time: 2m
        alertname: FlotillaDamage
        exp_alerts:
          - exp_labels: { severity: critical, node: '2' }
            exp_annotations:
              summary: "Corrupt data was read from a disk."
              runbook: docs/operating/alerts.md#flotilladamage
      - eval_time: 30m
        alertname: FlotillaSlowSync
        exp_alerts:
          - exp_labels: { severity: warning, node: '2' }
            exp_annotations:
              summary: "A disk has a high fsync latency."
              runbook: docs/operating/alerts.md#flotillaslowsync
      - eval_time: 30m
        alertname: FlotillaDiskErrors
        exp_alerts:
          - exp_labels: { severity: warning, node: '2' }
            exp_annotations:
              summary: "A node cannot read or measure its disk."
              runbook: docs/operating/alerts.md#flotilladiskerrors
      - eval_time: 30m
        alertname: FlotillaDiskLow
        exp_alerts:
          - exp_labels: { severity: warning, node: '2' }
            exp_annotations:
              summary: "A disk is nearly full."
              runbook: docs/operating/alerts.md#flotilladisklow
      - eval_time: 30m
        alertname: FlotillaDiskFull
        exp_alerts:
          - exp_labels: { severity: critical, node: '2' }
            exp_annotations:
              summary: "A node is rejecting records because its disk is full."
              runbook: docs/operating/alerts.md#flotilladiskfull
      - eval_time: 30m
        alertname: FlotillaGroupBehind
        exp_alerts:
          - exp_labels: { severity: warning, group: slow }
            exp_annotations:
              summary: "A group has high consumer lag."
              runbook: docs/operating/alerts.md#flotillagroupbehind
      - eval_time: 30m
        alertname: FlotillaGroupLate
        exp_alerts:
          - exp_labels: { severity: warning, group: slow }
            exp_annotations:
              summary: "A group's oldest unconsumed record is more than five minutes old."
              runbook: docs/operating/alerts.md#flotillagrouplate
      - eval_time: 30m
        alertname: FlotillaGroupUnknown
        exp_alerts:
          - exp_labels: { severity: warning, group: slow }
            exp_annotations:
              summary: "A group's lag is unknown for some partitions."
              runbook: docs/operating/alerts.md#flotillagroupunknown
      - eval_time: 30m
        alertname: FlotillaQueueLate
        exp_alerts:
          - exp_labels: { severity: warning, group: slow, topic: orders }
            exp_annotations:
              summary: "A queue group's oldest unsettled record is more than an hour old."
              runbook: docs/operating/alerts.md#flotillaqueuelate
      - eval_time: 30m
        alertname: FlotillaDeadLetters
        exp_alerts:
          - exp_labels: { severity: warning, cause: REJECTED }
            exp_annotations:
              summary: "Records have been dead-lettered."
              runbook: docs/operating/alerts.md#flotilladeadletters
      - eval_time: 30m
        alertname: FlotillaDeadLettersNotStored
        exp_alerts:
          - exp_labels: { severity: warning, node: '1' }
            exp_annotations:
              summary: "Dead letters cannot be stored."
              runbook: docs/operating/alerts.md#flotilladeadlettersnotstored
      - eval_time: 30m
        alertname: FlotillaTransactionStuck
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "A transaction has been open for longer than the maximum timeout."
              runbook: docs/operating/alerts.md#flotillatransactionstuck
      - eval_time: 30m
        alertname: FlotillaProduceFailing
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "More than 5% of produced batches are failing."
              runbook: docs/operating/alerts.md#flotillaproducefailing
      - eval_time: 30m
        alertname: FlotillaProduceSlow
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "The p99 produce latency is above 500 ms."
              runbook: docs/operating/alerts.md#flotillaproduceslow
      - eval_time: 30m
        alertname: FlotillaElections
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "Unresponsive leaders are causing repeated elections."
              runbook: docs/operating/alerts.md#flotillaelections
      - eval_time: 30m
        alertname: FlotillaSpansDropped
        exp_alerts:
          - exp_labels: { severity: info, reason: export }
            exp_annotations:
              summary: "Spans are being dropped. Records are not affected."
              runbook: docs/operating/alerts.md#flotillaspansdropped
      - eval_time: 30m
        alertname: FlotillaMetricsNotTaken
        exp_alerts:
          - exp_labels: { severity: info, node: '1' }
            exp_annotations:
              summary: "Metric exports to the collector are failing. Records are not affected."
              runbook: docs/operating/alerts.md#flotillametricsnottaken
      - eval_time: 30m
        alertname: FlotillaCertificateExpires
        exp_alerts:
          - exp_labels: { severity: warning, node: '1' }
            exp_annotations:
              summary: "The certificate of a node expires within a week."
              runbook: docs/operating/alerts.md#flotillacertificateexpires

  - name: invalid files and a dependency on a rack, each once briefly and once lasting
    interval: 1m
    input_series:
      - { series: 'flotilla_restart_blocked{node="1"}', values: '1x30' }
      - { series: 'flotilla_restart_blocked{node="2"}', values: '0x16 1x3 0x9' }
      - { series: 'flotilla_rack_dependent_shards{node="1", rack="a"}', values: '21x30' }
      - { series: 'flotilla_rack_dependent_shards{node="1", rack="b"}', values: '0x6 4x13 0x9' }
    alert_rule_test:
      - eval_time: 20m
        alertname: FlotillaRestartBlocked
        exp_alerts:
          - exp_labels: { severity: warning, node: '1' }
            exp_annotations:
              summary: "A node could not restart with its current files."
              runbook: docs/operating/alerts.md#flotillarestartblocked
      - eval_time: 20m
        alertname: FlotillaRackDependency
        exp_alerts:
          - exp_labels: { severity: warning, node: '1', rack: a }
            exp_annotations:
              summary: "Shards would lose their majority if one rack failed."
              runbook: docs/operating/alerts.md#flotillarackdependency

  - name: damage that was found before a restart
    interval: 15s
    input_series:
      - { series: 'flotilla_corrupt_reads_total{node="2"}', values: '0x200' }
      - { series: 'flotilla_server_damaged_shards{node="1"}', values: '0x200' }
      - { series: 'flotilla_server_damaged_shards{node="2"}', values: '1x200' }
    alert_rule_test:
      - eval_time: 30m
        alertname: FlotillaDamage
        exp_alerts:
          - exp_labels: { severity: critical, node: '2' }
            exp_annotations:
              summary: "Corrupt data was read from a disk."
              runbook: docs/operating/alerts.md#flotilladamage

  - name: a scrub that takes longer than its period
    interval: 1m
    input_series:
      - { series: 'flotilla_scrub_overdue{node="1"}', values: '1x30 0x90' }
      - { series: 'flotilla_scrub_overdue{node="2"}', values: '1x120' }
    alert_rule_test:
      - eval_time: 90m
        alertname: FlotillaScrubOverdue
        exp_alerts:
          - exp_labels: { severity: warning, node: '2' }
            exp_annotations:
              summary: "A scrub has not completed within its period."
              runbook: docs/operating/alerts.md#flotillascruboverdue

  - name: compaction that recovers on one node and keeps failing on another
    interval: 1m
    input_series:
      - { series: 'flotilla_compaction_failing_partitions{node="1"}', values: '1x20 0x40' }
      - { series: 'flotilla_compaction_failing_partitions{node="2"}', values: '2x60' }
    alert_rule_test:
      - eval_time: 20m
        alertname: FlotillaCompactionFailing
        exp_alerts: []
      - eval_time: 35m
        alertname: FlotillaCompactionFailing
        exp_alerts:
          - exp_labels: { severity: warning, node: '2' }
            exp_annotations:
              summary: "Compaction of some partitions keeps failing."
              runbook: docs/operating/alerts.md#flotillacompactionfailing

  - name: a sound cluster, a group that reads late and catches up, and a leader that moved
    interval: 15s
    input_series:
      - { series: 'up{job="flotilla", node="1"}', values: '1x200' }
      - { series: 'flotilla_leaderless_partitions{node="1"}', values: '0x20 1x0 0x180' }
      - { series: 'flotilla_under_replicated_partitions{node="1"}', values: '0x20 1x3 0x180' }
      - { series: 'flotilla_broken_shards{node="1"}', values: '0x200' }
      - { series: 'flotilla_raft_shards_broken{node="1"}', values: '0x200' }
      - { series: 'flotilla_quarantined{node="1"}', values: '0x200' }
      - { series: 'flotilla_store_corrupt_rows_total{node="1"}', values: '0x200' }
      - { series: 'flotilla_corrupt_reads_total{node="1"}', values: '0x200' }
      - { series: 'flotilla_store_sync_seconds_bucket{node="1", le="0.0256"}', values: '0+100x200' }
      - { series: 'flotilla_store_sync_seconds_bucket{node="1", le="+Inf"}', values: '0+100x200' }
      - { series: 'flotilla_disk_free_bytes{node="1"}', values: '50x200' }
      - { series: 'flotilla_disk_size_bytes{node="1"}', values: '100x200' }
      - { series: 'flotilla_disk_state{node="1"}', values: '0x200' }
      - { series: 'flotilla_group_lag_records{group="quick"}', values: '0x100 50000x19 0x80' }
      - { series: 'flotilla_group_lag_seconds{group="quick"}', values: '0x100 400x19 0x80' }
      - { series: 'flotilla_group_lag_unknown_partitions{group="quick"}', values: '0x100 1x3 0x96' }
      - { series: 'flotilla_queue_oldest_age_seconds{node="1", group="quick", topic="orders", partition="0"}', values: '0x100 4000x19 0x80' }
      - { series: 'flotilla_queue_oldest_age_seconds{node="1", group="__dead_letters", topic="orders.quick.dlq", partition="0"}', values: '90000x200' }
      - { series: 'flotilla_queue_dead_letters_total{node="1", cause="REJECTED"}', values: '7x200' }
      - { series: 'flotilla_queue_dead_letter_failures_total{node="1"}', values: '0x20 5x180' }
      - { series: 'flotilla_transaction_oldest_age_seconds{node="1"}', values: '60x200' }
      - { series: 'flotilla_produce_errors_total{node="1", reason="NOT_LEADER"}', values: '0+50x200' }
      - { series: 'flotilla_produce_errors_total{node="1", reason="OVERLOADED"}', values: '0+1x200' }
      - { series: 'flotilla_produce_requests_total{node="1"}', values: '0+100x200' }
      - { series: 'flotilla_produce_stage_seconds_bucket{node="1", stage="total", le="0.4096"}', values: '0+100x200' }
      - { series: 'flotilla_produce_stage_seconds_bucket{node="1", stage="total", le="+Inf"}', values: '0+100x200' }
      - { series: 'flotilla_raft_elections_total{node="1", cause="silent"}', values: '0x20 500x180' }
      - { series: 'flotilla_trace_spans_dropped_total{node="1", reason="export"}', values: '0x20 5x180' }
      - { series: 'flotilla_metrics_exports_total{node="1", result="failed"}', values: '0x20 1x180' }
      - { series: 'flotilla_server_certificate_expires_seconds{node="1"}', values: '1000000x200' }
      - { series: 'flotilla_server_certificate_expires_seconds{node="2"}', values: '0x200' }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 5m15s, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 27m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 29m30s, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 31m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 45m, exp_samples: [] }

  - name: a clock that is wrong for ten minutes, and log time that is reset after twenty
    interval: 1m
    input_series:
      - { series: 'flotilla_clock_in_sync{node="1"}', values: '1x30' }
      - { series: 'flotilla_clock_in_sync{node="2"}', values: '0x10 1x20' }
      - { series: 'flotilla_log_time_ahead_seconds{node="1"}', values: '86400x20 0x10' }
    alert_rule_test:
      - eval_time: 3m
        alertname: FlotillaClockNotInSync
        exp_alerts:
          - exp_labels: { severity: warning, node: "2" }
            exp_annotations:
              summary: "The clock of a node does not agree with the cluster time."
              runbook: docs/operating/alerts.md#flotillaclocknotinsync
      - { eval_time: 3m, alertname: FlotillaLogTimeAhead, exp_alerts: [] }
      - eval_time: 15m
        alertname: FlotillaLogTimeAhead
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "A shard's log time is ahead of the cluster time."
              runbook: docs/operating/alerts.md#flotillalogtimeahead
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 25m, exp_samples: [] }

  - name: FlotillaLimitNearlyReached for ten minutes
    interval: 1m
    input_series:
      - { series: 'flotilla_limit_usage_ratio{node="2", limit="groups"}', values: '0.85x10 0.7x10' }
    alert_rule_test:
      - eval_time: 7m
        alertname: FlotillaLimitNearlyReached
        exp_alerts:
          - exp_labels: { severity: warning, node: "2", limit: groups }
            exp_annotations:
              summary: "A limit is used by 80 % or more."
              runbook: docs/operating/alerts.md#flotillalimitnearlyreached
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 15m, exp_samples: [] }

  - name: one node is isolated, and later the only one in service
    interval: 1m
    input_series:
      - { series: 'flotilla_isolated{node="1"}', values: '1x10' }
      - { series: 'flotilla_isolated{node="2"}', values: '0x4 stale' }
      - { series: 'flotilla_isolated{node="3"}', values: '0x10' }
      - { series: 'flotilla_quarantined{node="3"}', values: '0x4 1x5' }
      - { series: 'flotilla_leaderless_partitions{node="1"}', values: '0x10' }
    alert_rule_test:
      - eval_time: 3m
        alertname: FlotillaIsolated
        exp_alerts:
          - exp_labels: { severity: warning, node: "1" }
            exp_annotations:
              summary: "A node cannot reach a majority of the nodes."
              runbook: docs/operating/alerts.md#flotillaisolated
      - eval_time: 3m
        alertname: FlotillaNoLeader
        exp_alerts: []
      - eval_time: 7m
        alertname: FlotillaNoLeader
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "Partitions have no leader and are unavailable for reads and writes."
              runbook: docs/operating/alerts.md#flotillanoleader

  - name: FlotillaLinkCut for ten minutes
    interval: 1m
    input_series:
      - { series: 'flotilla_cut_links{node="2"}', values: '1x10 0x10' }
    alert_rule_test:
      - eval_time: 7m
        alertname: FlotillaLinkCut
        exp_alerts:
          - exp_labels: { severity: warning, node: "2" }
            exp_annotations:
              summary: "Two running nodes cannot reach each other."
              runbook: docs/operating/alerts.md#flotillalinkcut
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 15m, exp_samples: [] }

  - name: FlotillaMemoryHigh for ten minutes
    interval: 1m
    input_series:
      - { series: 'process_resident_memory_bytes{node="2"}', values: '900x10 500x10' }
      - { series: 'flotilla_server_memory_limit_bytes{node="2"}', values: '1000x20' }
    alert_rule_test:
      - eval_time: 7m
        alertname: FlotillaMemoryHigh
        exp_alerts:
          - exp_labels: { severity: warning, node: "2" }
            exp_annotations:
              summary: "A node uses more than 85 % of its memory."
              runbook: docs/operating/alerts.md#flotillamemoryhigh
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 15m, exp_samples: [] }

  - name: retention waits for the controller for ten minutes
    interval: 1m
    input_series:
      - { series: 'flotilla_retention_waiting_partitions{node="2"}', values: '3x10 0x10' }
    alert_rule_test:
      - eval_time: 7m
        alertname: FlotillaRetentionWaiting
        exp_alerts:
          - exp_labels: { severity: warning, node: "2" }
            exp_annotations:
              summary: "A node deletes no records, because the controller has not confirmed the topics' settings."
              runbook: docs/operating/alerts.md#flotillaretentionwaiting
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 3m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 15m, exp_samples: [] }

  - name: a group that delays retention for twenty minutes, a trim, and a size limit that drops records
    interval: 1m
    input_series:
      - { series: 'flotilla_queue_past_retention_records{node="1",group="g",topic="t",partition="0"}', values: '5x20 stale' }
      - { series: 'flotilla_queue_dropped_records_total{node="1",cause="trim"}', values: '0x2 9x58' }
      - { series: 'flotilla_queue_dropped_records_total{node="1",cause="size"}', values: '0x30 900x30' }
    alert_rule_test:
      - eval_time: 17m
        alertname: FlotillaQueueDelaysRetention
        exp_alerts:
          - exp_labels: { severity: warning, group: g, topic: t }
            exp_annotations:
              summary: "A queue group keeps records past their retention time."
              runbook: docs/operating/alerts.md#flotillaqueuedelaysretention
      - eval_time: 33m
        alertname: FlotillaQueueRecordsDropped
        exp_alerts:
          - exp_labels: { severity: critical, node: "1", cause: size }
            exp_annotations:
              summary: "Retention has deleted queue records that were not settled."
              runbook: docs/operating/alerts.md#flotillaqueuerecordsdropped
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 5m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 55m, exp_samples: [] }

  - name: a port that refuses connections once
    interval: 1m
    input_series:
      - { series: 'flotilla_server_connections_refused_total{node="1",listener="web"}', values: '0x5 10x30' }
    alert_rule_test:
      - eval_time: 8m
        alertname: FlotillaConnectionsRefused
        exp_alerts:
          - exp_labels: { severity: warning, node: "1", listener: web }
            exp_annotations:
              summary: "A port has refused connections at its limit."
              runbook: docs/operating/alerts.md#flotillaconnectionsrefused
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 4m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 15m, exp_samples: [] }

  - name: a node that drops log lines once
    interval: 1m
    input_series:
      - { series: 'flotilla_log_lines_dropped_total{node="1"}', values: '0x5 40x30' }
    alert_rule_test:
      - eval_time: 8m
        alertname: FlotillaLogLinesDropped
        exp_alerts:
          - exp_labels: { severity: warning, node: "1" }
            exp_annotations:
              summary: "A node has dropped log lines, which may include audit lines."
              runbook: docs/operating/alerts.md#flotillaloglinesdropped
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 4m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 25m, exp_samples: [] }

  - name: a schedule that fails for two minutes, and then for ten
    interval: 1m
    input_series:
      - { series: 'flotilla_schedules_failing{node="1"}', values: '1x2 0x7 1x10 0x10' }
    alert_rule_test:
      - eval_time: 18m
        alertname: FlotillaScheduleFailing
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "A schedule cannot produce its record."
              runbook: docs/operating/alerts.md#flotillaschedulefailing
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 6m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 25m, exp_samples: [] }

  - name: a rebuild of ten minutes, one of forty, and a lost shard whose data directory returns
    interval: 1m
    input_series:
      - { series: 'flotilla_rebuilding_replicas{node="1"}', values: '9x10 0x50' }
      - { series: 'flotilla_rebuilding_replicas{node="2"}', values: '9x40 0x20' }
      - { series: 'flotilla_lost_shards{node="1"}', values: '0x4 2x10 0x45' }
      - { series: 'flotilla_lost_shards{node="2"}', values: '0x4 2x10 0x45' }
    alert_rule_test:
      - eval_time: 5m
        alertname: FlotillaShardsLost
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "Shards are unavailable because they have no majority without their lost replicas."
              runbook: docs/operating/alerts.md#flotillashardslost
      - eval_time: 31m
        alertname: FlotillaRebuildSlow
        exp_alerts:
          - exp_labels: { severity: warning, node: "2" }
            exp_annotations:
              summary: "A node has been rebuilding its replicas for 30 minutes."
              runbook: docs/operating/alerts.md#flotillarebuildslow
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 3m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 29m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 45m, exp_samples: [] }

  - name: a forced recovery that continues the shards from one node
    interval: 1m
    input_series:
      - { series: 'flotilla_forced_shards_total{node="1"}', values: '0x9 12x80' }
      - { series: 'flotilla_forced_shards_total{node="2"}', values: '0x90' }
    alert_rule_test:
      - eval_time: 11m
        alertname: FlotillaForcedRecovery
        exp_alerts:
          - exp_labels: { severity: warning, node: "1" }
            exp_annotations:
              summary: "A forced recovery may have lost acknowledged records."
              runbook: docs/operating/alerts.md#flotillaforcedrecovery
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 8m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 75m, exp_samples: [] }

  - name: a drain that is blocked for five minutes, and later for twenty across a change of the controller's leader
    interval: 1m
    input_series:
      - { series: 'flotilla_draining_nodes{node="1"}', values: '1x25 0x34' }
      - { series: 'flotilla_moving_shards{node="1"}', values: '9x25 0x34' }
      - { series: 'flotilla_blocked_moves{node="1"}', values: '3x5 0x13 3x5 0x34' }
      - { series: 'flotilla_blocked_moves{node="2"}', values: '0x25 3x14 0x19' }
    alert_rule_test:
      - eval_time: 31m
        alertname: FlotillaMovesBlocked
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "Replicas cannot move to other nodes."
              runbook: docs/operating/alerts.md#flotillamovesblocked
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 5m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 29m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 45m, exp_samples: [] }

  - name: a removed node that is stopped and then deleted from the scrape targets
    interval: 1m
    input_series:
      - { series: 'up{job="flotilla",node="1"}', values: '1x30' }
      - { series: 'up{job="flotilla",node="4"}', values: '1x9 0x4 stale' }
      - { series: 'flotilla_quarantined{node="4"}', values: '0x4 1x4 stale' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 13m
        exp_samples: [{ labels: '{alertname="FlotillaNodeDown"}', value: 1 }]
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 16m, exp_samples: [] }

  - name: an outage of the OpenID provider, with a restarted node, a running node and a node without a provider
    interval: 1m
    input_series:
      - { series: 'flotilla_server_openid_keys{node="1"}', values: '0x20 2x10' }
      - { series: 'flotilla_server_openid_keys{node="2"}', values: '2x30' }
      - { series: 'flotilla_server_openid_keys{node="3"}', values: '0x30' }
      - { series: 'flotilla_server_openid_refresh_failed{node="1"}', values: '1x20 0x10' }
      - { series: 'flotilla_server_openid_refresh_failed{node="2"}', values: '1x20 0x10' }
      - { series: 'flotilla_server_openid_refresh_failed{node="3"}', values: '0x30' }
    alert_rule_test:
      - eval_time: 18m
        alertname: FlotillaOpenidKeysMissing
        exp_alerts:
          - exp_labels: { severity: critical, node: '1' }
            exp_annotations:
              summary: "A node has no keys of the OpenID provider and rejects its tokens."
              runbook: docs/operating/alerts.md#flotillaopenidkeysmissing
      - eval_time: 18m
        alertname: FlotillaOpenidKeysStale
        exp_alerts:
          - exp_labels: { severity: warning, node: '2' }
            exp_annotations:
              summary: "A node cannot refresh the keys of the OpenID provider."
              runbook: docs/operating/alerts.md#flotillaopenidkeysstale
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 25m, exp_samples: [] }

  - name: an outage of the bucket, with a node that has a long interval and one error, and a node without an archive
    interval: 1m
    input_series:
      - { series: 'flotilla_archive_point_age_seconds{node="1"}', values: '30+60x20 30x15' }
      - { series: 'flotilla_archive_point_age_seconds{node="2"}', values: '30+60x36' }
      - { series: 'flotilla_archive_point_age_seconds{node="3"}', values: '600x36' }
      - { series: 'flotilla_archive_interval_seconds{node="1"}', values: '60x36' }
      - { series: 'flotilla_archive_interval_seconds{node="2"}', values: '3600x36' }
      - { series: 'flotilla_archive_interval_seconds{node="3"}', values: '0x36' }
      - { series: 'flotilla_archive_errors_total{node="1"}', values: '0+3x20 60x15' }
      - { series: 'flotilla_archive_errors_total{node="2"}', values: '0x2 1x33' }
      - { series: 'flotilla_archive_findings{node="1"}', values: '1x20 0x15' }
      - { series: 'flotilla_archive_findings{node="2"}', values: '1x8 0x27' }
    alert_rule_test:
      - eval_time: 18m
        alertname: FlotillaArchiveLate
        exp_alerts:
          - exp_labels: { severity: critical, node: '1' }
            exp_annotations:
              summary: "The last complete restore point is older than two intervals."
              runbook: docs/operating/alerts.md#flotillaarchivelate
      - eval_time: 18m
        alertname: FlotillaArchiveErrors
        exp_alerts:
          - exp_labels: { severity: warning, node: '1' }
            exp_annotations:
              summary: "A node's uploads, remote reads or deletions in the archive keep failing."
              runbook: docs/operating/alerts.md#flotillaarchiveerrors
      - eval_time: 18m
        alertname: FlotillaArchiveDamaged
        exp_alerts:
          - exp_labels: { severity: critical, node: '1' }
            exp_annotations:
              summary: "The archive has missing or corrupt objects that the cluster has not repaired."
              runbook: docs/operating/alerts.md#flotillaarchivedamaged
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 6m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 30m, exp_samples: [] }

  - name: any health check alerts, but not during a restart
    interval: 15s
    input_series:
      - { series: 'up{job="flotilla", node="1"}', values: '1x100' }
      - { series: 'flotilla_health_status{node="1", check="nodes", scope="cluster"}', values: '1x20 0x80' }
      - { series: 'flotilla_health_status{node="1", check="addresses", scope="cluster"}', values: '1x100' }
      - { series: 'flotilla_health_status{node="1", check="archive", scope="application"}', values: '1x100' }
      - { series: 'flotilla_health_status{node="1", check="retirement", scope="cluster"}', values: '2x100' }
    alert_rule_test:
      - eval_time: 2m
        alertname: FlotillaUnhealthy
        exp_alerts:
          - exp_labels: { severity: critical, check: retirement, scope: cluster }
            exp_annotations:
              summary: "A health check is unhealthy."
              runbook: docs/operating/alerts.md#flotillaunhealthy
      - eval_time: 11m
        alertname: FlotillaDegraded
        exp_alerts:
          - exp_labels: { severity: warning, check: addresses, scope: cluster }
            exp_annotations:
              summary: "A health check is degraded."
              runbook: docs/operating/alerts.md#flotilladegraded
          - exp_labels: { severity: warning, check: archive, scope: application }
            exp_annotations:
              summary: "A health check is degraded."
              runbook: docs/operating/alerts.md#flotilladegraded

  - name: all targets disappear, and standbys stop
    interval: 15s
    input_series:
      - { series: 'up{job="flotilla", node="1"}', values: '1x4 stale' }
      - { series: 'flotilla_standby_current{instance="late"}', values: '1x8 0x100' }
      - { series: 'flotilla_standby_current{instance="stopped"}', values: '1x100' }
      - { series: 'flotilla_standby_update_timestamp_seconds{instance="stopped"}', values: '0x100' }
      - { series: 'flotilla_standby_update_timestamp_seconds{instance="current"}', values: '0+15x100' }
    alert_rule_test:
      - eval_time: 3m
        alertname: FlotillaAbsent
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla }
            exp_annotations:
              summary: "Prometheus has no Flotilla node as a target."
              runbook: docs/operating/alerts.md#flotillaabsent
      - eval_time: 3m
        alertname: FlotillaStandbyLate
        exp_alerts:
          - exp_labels: { severity: critical, instance: late }
            exp_annotations:
              summary: "A standby has stopped advancing."
              runbook: docs/operating/alerts.md#flotillastandbylate
      - eval_time: 16m
        alertname: FlotillaStandbyLate
        exp_alerts:
          - exp_labels: { severity: critical, instance: late }
            exp_annotations:
              summary: "A standby has stopped advancing."
              runbook: docs/operating/alerts.md#flotillastandbylate
          - exp_labels: { severity: critical, instance: stopped }
            exp_annotations:
              summary: "A standby has stopped advancing."
              runbook: docs/operating/alerts.md#flotillastandbylate
