# Prometheus alert rules, each with a runbook. Validate them with `promtool check rules deploy/prometheus/alerts.yml`.
groups:
  - name: flotilla
    rules:
      - alert: FlotillaNodeDown
        expr: 'up{job="flotilla"} == 0'
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "A node is not responding to scrapes."
          runbook: docs/operating/alerts.md#flotillanodedown
      - alert: FlotillaNoLeader
        expr: 'max(flotilla_leaderless_partitions) > 0 or min(flotilla_isolated unless flotilla_quarantined > 0) > 0'
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "Partitions have no leader and are unavailable for reads and writes."
          runbook: docs/operating/alerts.md#flotillanoleader
      - alert: FlotillaIsolated
        expr: 'flotilla_isolated > 0'
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "A node cannot reach a majority of the nodes."
          runbook: docs/operating/alerts.md#flotillaisolated
      - alert: FlotillaUnderReplicated
        expr: 'sum(flotilla_under_replicated_partitions) > 0'
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: "Partitions are under-replicated: some replicas are missing or out of sync."
          runbook: docs/operating/alerts.md#flotillaunderreplicated
      - alert: FlotillaRackDependency
        expr: 'flotilla_rack_dependent_shards > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Shards would lose their majority if one rack failed."
          runbook: docs/operating/alerts.md#flotillarackdependency
      - alert: FlotillaShardBroken
        expr: 'sum(flotilla_broken_shards) > 0 or sum(flotilla_raft_shards_broken) > 0'
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "A shard has stopped permanently on a node because its state or log is inconsistent."
          runbook: docs/operating/alerts.md#flotillashardbroken
      - alert: FlotillaQuarantined
        expr: 'max by (node) (flotilla_quarantined) > 0'
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "A node is quarantined because its store may have lost data."
          runbook: docs/operating/alerts.md#flotillaquarantined
      - alert: FlotillaRebuildSlow
        expr: 'max by (node) (flotilla_rebuilding_replicas) > 0'
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "A node has been rebuilding its replicas for 30 minutes."
          runbook: docs/operating/alerts.md#flotillarebuildslow
      - alert: FlotillaShardsLost
        expr: 'max(flotilla_lost_shards) > 0'
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "Shards are unavailable because they have no majority without their lost replicas."
          runbook: docs/operating/alerts.md#flotillashardslost
      - alert: FlotillaForcedRecovery
        expr: 'increase(flotilla_forced_shards_total[1h]) > 0'
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "A forced recovery may have lost acknowledged records."
          runbook: docs/operating/alerts.md#flotillaforcedrecovery
      - alert: FlotillaMovesBlocked
        expr: 'max(flotilla_blocked_moves) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Replicas cannot move to other nodes."
          runbook: docs/operating/alerts.md#flotillamovesblocked
      - alert: FlotillaMovesSlow
        expr: 'sum(max_over_time(flotilla_copy_remaining_bytes[10m])) > 0'
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "Replicas have been copied to other nodes for six hours."
          runbook: docs/operating/alerts.md#flotillamovesslow
      - alert: FlotillaDamage
        expr: 'increase(flotilla_store_corrupt_rows_total[10m]) > 0 or increase(flotilla_corrupt_reads_total[10m]) > 0 or flotilla_server_damaged_shards > 0'
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "Corrupt data was read from a disk."
          runbook: docs/operating/alerts.md#flotilladamage
      - alert: FlotillaScrubOverdue
        expr: 'flotilla_scrub_overdue > 0'
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A scrub has not completed within its period."
          runbook: docs/operating/alerts.md#flotillascruboverdue
      - alert: FlotillaCompactionFailing
        expr: 'flotilla_compaction_failing_partitions > 0'
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Compaction of some partitions keeps failing."
          runbook: docs/operating/alerts.md#flotillacompactionfailing
      - alert: FlotillaSlowSync
        expr: 'histogram_quantile(0.99, sum by (le, node) (rate(flotilla_store_sync_seconds_bucket[5m]))) > 0.05'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A disk has a high fsync latency."
          runbook: docs/operating/alerts.md#flotillaslowsync
      - alert: FlotillaDiskErrors
        expr: 'max by (node) (flotilla_disk_measurement_failed) > 0 or sum by (node) (rate(flotilla_store_read_errors_total[1m])) > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A node cannot read or measure its disk."
          runbook: docs/operating/alerts.md#flotilladiskerrors
      - alert: FlotillaDiskLow
        expr: 'flotilla_disk_free_bytes / flotilla_disk_size_bytes < 0.15'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A disk is nearly full."
          runbook: docs/operating/alerts.md#flotilladisklow
      - alert: FlotillaDiskFull
        expr: 'max by (node) (flotilla_disk_state) > 0'
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "A node is rejecting records because its disk is full."
          runbook: docs/operating/alerts.md#flotilladiskfull
      - alert: FlotillaGroupBehind
        expr: 'max by (group) (flotilla_group_lag_records) > 100000'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A group has high consumer lag."
          runbook: docs/operating/alerts.md#flotillagroupbehind
      - alert: FlotillaGroupLate
        expr: 'max by (group) (flotilla_group_lag_seconds) > 300'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A group's oldest unconsumed record is more than five minutes old."
          runbook: docs/operating/alerts.md#flotillagrouplate
      - alert: FlotillaGroupUnknown
        expr: 'max by (group) (flotilla_group_lag_unknown_partitions) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A group's lag is unknown for some partitions."
          runbook: docs/operating/alerts.md#flotillagroupunknown
      - alert: FlotillaQueueLate
        expr: 'max by (group, topic) (flotilla_queue_oldest_age_seconds{group!="__dead_letters"}) > 3600'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A queue group's oldest unsettled record is more than an hour old."
          runbook: docs/operating/alerts.md#flotillaqueuelate
      - alert: FlotillaDeadLetters
        expr: 'sum by (cause) (increase(flotilla_queue_dead_letters_total[15m])) > 0'
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "Records have been dead-lettered."
          runbook: docs/operating/alerts.md#flotilladeadletters
      - alert: FlotillaDeadLettersNotStored
        expr: 'sum by (node) (increase(flotilla_queue_dead_letter_failures_total[10m])) > 20'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Dead letters cannot be stored."
          runbook: docs/operating/alerts.md#flotilladeadlettersnotstored
      - alert: FlotillaTransactionStuck
        expr: 'max(flotilla_transaction_oldest_age_seconds) > 900'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A transaction has been open for longer than the maximum timeout."
          runbook: docs/operating/alerts.md#flotillatransactionstuck
      - alert: FlotillaProduceFailing
        expr: 'sum(rate(flotilla_produce_errors_total{reason!~"NOT_LEADER|LEADER_NOT_AVAILABLE"}[5m])) > 0.05 * sum(rate(flotilla_produce_requests_total[5m]))'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "More than 5% of produced batches are failing."
          runbook: docs/operating/alerts.md#flotillaproducefailing
      - alert: FlotillaProduceSlow
        expr: 'histogram_quantile(0.99, sum by (le) (rate(flotilla_produce_stage_seconds_bucket{stage="total"}[5m]))) > 0.5'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The p99 produce latency is above 500 ms."
          runbook: docs/operating/alerts.md#flotillaproduceslow
      - alert: FlotillaElections
        # Counts minutes with such elections: a single outage of a node that leads many partitions causes many
        # elections.
        expr: 'count_over_time((sum(increase(flotilla_raft_elections_total{cause="silent"}[1m])) > 0)[10m:1m]) > 3'
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "Unresponsive leaders are causing repeated elections."
          runbook: docs/operating/alerts.md#flotillaelections
      - alert: FlotillaLogLinesDropped
        expr: 'increase(flotilla_log_lines_dropped_total[15m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A node has dropped log lines, which may include audit lines."
          runbook: docs/operating/alerts.md#flotillaloglinesdropped
      - alert: FlotillaSpansDropped
        expr: 'sum by (reason) (increase(flotilla_trace_spans_dropped_total[10m])) > 0'
        for: 10m
        labels:
          severity: info
        annotations:
          summary: "Spans are being dropped. Records are not affected."
          runbook: docs/operating/alerts.md#flotillaspansdropped
      - alert: FlotillaMetricsNotTaken
        expr: 'sum by (node) (increase(flotilla_metrics_exports_total{result="failed"}[10m])) > 5'
        for: 5m
        labels:
          severity: info
        annotations:
          summary: "Metric exports to the collector are failing. Records are not affected."
          runbook: docs/operating/alerts.md#flotillametricsnottaken
      - alert: FlotillaCertificateExpires
        expr: 'flotilla_server_certificate_expires_seconds - time() < 7 * 86400 and flotilla_server_certificate_expires_seconds > 0'
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "The certificate of a node expires within a week."
          runbook: docs/operating/alerts.md#flotillacertificateexpires
      - alert: FlotillaRestartBlocked
        expr: 'flotilla_restart_blocked > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A node could not restart with its current files."
          runbook: docs/operating/alerts.md#flotillarestartblocked
      - alert: FlotillaOpenidKeysMissing
        expr: 'flotilla_server_openid_refresh_failed == 1 and flotilla_server_openid_keys == 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A node has no keys of the OpenID provider and rejects its tokens."
          runbook: docs/operating/alerts.md#flotillaopenidkeysmissing
      - alert: FlotillaOpenidKeysStale
        expr: 'flotilla_server_openid_refresh_failed == 1 and flotilla_server_openid_keys > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A node cannot refresh the keys of the OpenID provider."
          runbook: docs/operating/alerts.md#flotillaopenidkeysstale
      - alert: FlotillaUpgradeNotFinalized
        expr: 'max(flotilla_feature_level_supported) > max(flotilla_feature_level)'
        for: 24h
        labels:
          severity: warning
        annotations:
          summary: "An upgrade has not been finalized for a day."
          runbook: docs/operating/alerts.md#flotillaupgradenotfinalized
      - alert: FlotillaNodeOutdated
        expr: 'max(flotilla_outdated_nodes) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A node is refused because its build is too old."
          runbook: docs/operating/alerts.md#flotillanodeoutdated
      - alert: FlotillaClockNotInSync
        expr: 'flotilla_clock_in_sync == 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The clock of a node does not agree with the cluster time."
          runbook: docs/operating/alerts.md#flotillaclocknotinsync
      - alert: FlotillaLogTimeAhead
        expr: 'max(flotilla_log_time_ahead_seconds) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A shard's log time is ahead of the cluster time."
          runbook: docs/operating/alerts.md#flotillalogtimeahead
      - alert: FlotillaLimitNearlyReached
        expr: 'flotilla_limit_usage_ratio >= 0.8'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A limit is used by 80 % or more."
          runbook: docs/operating/alerts.md#flotillalimitnearlyreached
      - alert: FlotillaLinkCut
        expr: 'flotilla_cut_links > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Two running nodes cannot reach each other."
          runbook: docs/operating/alerts.md#flotillalinkcut
      - alert: FlotillaMemoryHigh
        expr: 'process_resident_memory_bytes / (flotilla_server_memory_limit_bytes > 0) > 0.85'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A node uses more than 85 % of its memory."
          runbook: docs/operating/alerts.md#flotillamemoryhigh
      - alert: FlotillaRetentionWaiting
        expr: 'flotilla_retention_waiting_partitions > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A node deletes no records, because the controller has not confirmed the topics' settings."
          runbook: docs/operating/alerts.md#flotillaretentionwaiting
      - alert: FlotillaQueueDelaysRetention
        expr: 'sum by (group, topic) (flotilla_queue_past_retention_records) > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A queue group keeps records past their retention time."
          runbook: docs/operating/alerts.md#flotillaqueuedelaysretention
      - alert: FlotillaQueueRecordsDropped
        expr: 'increase(flotilla_queue_dropped_records_total{cause!="trim"}[15m]) > 0'
        labels:
          severity: critical
        annotations:
          summary: "Retention has deleted queue records that were not settled."
          runbook: docs/operating/alerts.md#flotillaqueuerecordsdropped
      - alert: FlotillaScheduleFailing
        expr: 'max(flotilla_schedules_failing) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A schedule cannot produce its record."
          runbook: docs/operating/alerts.md#flotillaschedulefailing
      - alert: FlotillaArchiveLate
        expr: 'flotilla_archive_point_age_seconds > 2 * (flotilla_archive_interval_seconds > 0) + 30'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The last complete restore point is older than two intervals."
          runbook: docs/operating/alerts.md#flotillaarchivelate
      - alert: FlotillaArchiveErrors
        expr: 'increase(flotilla_archive_errors_total[5m]) > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A node's uploads, remote reads or deletions in the archive keep failing."
          runbook: docs/operating/alerts.md#flotillaarchiveerrors
      - alert: FlotillaArchiveDamaged
        expr: 'flotilla_archive_findings > 0'
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "The archive has missing or corrupt objects that the cluster has not repaired."
          runbook: docs/operating/alerts.md#flotillaarchivedamaged
